package crds

import (
	"net/http"

	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/gentype"
	"k8s.io/client-go/rest"

	"github.com/holdfast-ipam/holdfast/crds/holdfast/v1alpha1"
	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/crds/typed"
)

// These aliases name the typed client of each kind. The clients support every verb but apply.
type (
	IPPools       = gentype.ClientWithList[*v2beta1.SpiderIPPool, *v2beta1.SpiderIPPoolList]
	Subnets       = gentype.ClientWithList[*v2beta1.SpiderSubnet, *v2beta1.SpiderSubnetList]
	Endpoints     = gentype.ClientWithList[*v2beta1.SpiderEndpoint, *v2beta1.SpiderEndpointList]
	ReservedIPs   = gentype.ClientWithList[*v2beta1.SpiderReservedIP, *v2beta1.SpiderReservedIPList]
	MultusConfigs = gentype.ClientWithList[*v2beta1.SpiderMultusConfig, *v2beta1.SpiderMultusConfigList]
	Coordinators  = gentype.ClientWithList[*v2beta1.SpiderCoordinator, *v2beta1.SpiderCoordinatorList]
	IPBlocks      = gentype.ClientWithList[*v1alpha1.IPBlock, *v1alpha1.IPBlockList]
	AddressSets   = gentype.ClientWithList[*v1alpha1.AddressSet, *v1alpha1.AddressSetList]
	NodeReports   = gentype.ClientWithList[*v1alpha1.NodeReport, *v1alpha1.NodeReportList]
)

// Clients provides a typed client for each kind of this project.
type Clients struct {
	spiderpool, holdfast typed.Group
}

// NewClients returns clients for the API server that config describes. All clients share httpClient (see
// [typed.NewGroup]).
func NewClients(config *rest.Config, httpClient *http.Client) (*Clients, error) {
	spiderpool, err := typed.NewGroup(config, httpClient, v2beta1.GroupVersion(), v2beta1.AddToScheme)
	if err != nil {
		return nil, err
	}
	holdfast, err := typed.NewGroup(config, httpClient, v1alpha1.GroupVersion(), v1alpha1.AddToScheme)
	if err != nil {
		return nil, err
	}
	return &Clients{spiderpool: spiderpool, holdfast: holdfast}, nil
}

// AddToScheme registers every kind of this project.
func AddToScheme(scheme *runtime.Scheme) error {
	if err := v2beta1.AddToScheme(scheme); err != nil {
		return err
	}
	return v1alpha1.AddToScheme(scheme)
}

// IPPools returns the client for SpiderIPPool.
func (c *Clients) IPPools() *IPPools {
	return typed.Kind[v2beta1.SpiderIPPool, v2beta1.SpiderIPPoolList](c.spiderpool, "spiderippools", "")
}

// Subnets returns the client for SpiderSubnet.
func (c *Clients) Subnets() *Subnets {
	return typed.Kind[v2beta1.SpiderSubnet, v2beta1.SpiderSubnetList](c.spiderpool, "spidersubnets", "")
}

// Endpoints returns the client for the SpiderEndpoints of a namespace. An empty namespace selects all
// namespaces.
func (c *Clients) Endpoints(namespace string) *Endpoints {
	return typed.Kind[v2beta1.SpiderEndpoint, v2beta1.SpiderEndpointList](c.spiderpool, "spiderendpoints", namespace)
}

// ReservedIPs returns the client for SpiderReservedIP.
func (c *Clients) ReservedIPs() *ReservedIPs {
	return typed.Kind[v2beta1.SpiderReservedIP, v2beta1.SpiderReservedIPList](c.spiderpool, "spiderreservedips", "")
}

// MultusConfigs returns the client for the SpiderMultusConfigs of a namespace. An empty namespace selects all
// namespaces.
func (c *Clients) MultusConfigs(namespace string) *MultusConfigs {
	return typed.Kind[v2beta1.SpiderMultusConfig, v2beta1.SpiderMultusConfigList](c.spiderpool, "spidermultusconfigs", namespace)
}

// Coordinators returns the client for SpiderCoordinator.
func (c *Clients) Coordinators() *Coordinators {
	return typed.Kind[v2beta1.SpiderCoordinator, v2beta1.SpiderCoordinatorList](c.spiderpool, "spidercoordinators", "")
}

// IPBlocks returns the client for IPBlock.
func (c *Clients) IPBlocks() *IPBlocks {
	return typed.Kind[v1alpha1.IPBlock, v1alpha1.IPBlockList](c.holdfast, "ipblocks", "")
}

// AddressSets returns the client for AddressSet.
func (c *Clients) AddressSets() *AddressSets {
	return typed.Kind[v1alpha1.AddressSet, v1alpha1.AddressSetList](c.holdfast, "addresssets", "")
}

// NodeReports returns the client for NodeReport.
func (c *Clients) NodeReports() *NodeReports {
	return typed.Kind[v1alpha1.NodeReport, v1alpha1.NodeReportList](c.holdfast, "nodereports", "")
}
