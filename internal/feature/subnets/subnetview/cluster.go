// Package subnetview explains SpiderSubnets and their automatic pools to an administrator. It makes the same plans
// as the controller, with [subnetplan.Make], from objects that were read once. It never reads a subnet's status,
// and makes no request.
package subnetview

import (
	"maps"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/diagnose/view"
	"github.com/holdfast-ipam/holdfast/internal/feature/subnets/subnetdemand"
	"github.com/holdfast-ipam/holdfast/internal/feature/subnets/subnetplan"
	"github.com/holdfast-ipam/holdfast/internal/kube/application"
)

// Cluster holds the objects that decide how subnets are divided. Its methods cache the plans, so the fields must
// be complete before the first call of a method other than [Cluster.Conflicts].
type Cluster struct {
	Settings application.Settings
	// NoIPv4 and NoIPv6 are set if the IP version is switched off in the cluster.
	NoIPv4, NoIPv6 bool
	// Subnets and Pools hold all objects of their kind, by name.
	Subnets map[string]*v2beta1.SpiderSubnet
	Pools   map[string]*v2beta1.SpiderIPPool
	// Workloads holds the workloads that were read. A workload that is missing from it does not exist only if
	// Listed has its kind.
	Workloads map[application.ID]*subnetdemand.Workload
	Listed    map[Listing]bool
	// NamespaceLabels holds the labels of the namespaces that were read.
	NamespaceLabels map[string]map[string]string
	Records         subnetplan.Records
	// NoController is set if the controller is known to have no running pod.
	NoController bool
	Now          time.Time

	members func(application.ID) []*subnetdemand.Workload
	usage   *subnetplan.Usage
	plans   map[string]*subnetplan.Plan
}

// Listing identifies a complete list of the workloads of one kind. Namespace is empty for all namespaces.
type Listing struct {
	Kind      schema.GroupKind
	Namespace string
}

func (c *Cluster) catalog() subnetdemand.Catalog {
	if c.members == nil {
		c.members = subnetdemand.IndexMembers(c.Workloads)
	}
	return subnetdemand.Catalog{MembersOf: c.members, FindWorkload: func(id application.ID) (*subnetdemand.Workload, bool) {
		w := c.Workloads[id]
		return w, w != nil || c.Listed[Listing{Kind: id.GroupKind()}] || c.Listed[Listing{id.GroupKind(), id.Namespace}]
	}}
}

// ApplicationOfPod returns the application whose pool the controller gives to a pod that has none yet.
func (c *Cluster) ApplicationOfPod(pod *corev1.Pod, use application.Use) application.ID {
	if ids := application.CandidatesOfPod(pod); len(ids) > 0 {
		if w := c.Workloads[ids[0]]; w != nil && slices.Contains(w.Request.Uses, use) {
			if parent, _ := c.catalog().Find(w.Parent); w.SharesPoolOf(parent, use) {
				return w.Parent
			}
			return w.ID()
		}
	}
	id, _ := application.OfPod(pod)
	return id
}

func (c *Cluster) addressUsage() *subnetplan.Usage {
	if c.usage == nil {
		c.usage = new(c.Records.Usage())
	}
	return c.usage
}

// plan returns the controller's next plan for a subnet, which may be missing.
func (c *Cluster) plan(subnet string) *subnetplan.Plan {
	if !c.Settings.MakesPools() {
		return &subnetplan.Plan{}
	}
	if plan, ok := c.plans[subnet]; ok {
		return plan
	}
	state := &subnetplan.State{
		Name: subnet, Subnet: c.Subnets[subnet], Pools: view.InOrder(c.Pools), Catalog: c.catalog(), Usage: *c.addressUsage(),
		SpareAddresses: c.Settings.SpareAddresses, NoIPv4: c.NoIPv4, NoIPv6: c.NoIPv6, Now: c.Now,
		NamespaceLabels: func(namespace string) (map[string]string, bool) {
			labels, ok := c.NamespaceLabels[namespace]
			return labels, ok
		},
	}
	for _, w := range c.Workloads {
		if slices.ContainsFunc(w.Request.Uses, func(use application.Use) bool { return use.Subnet == subnet }) {
			state.Workloads = append(state.Workloads, w)
		}
	}
	if c.plans == nil {
		c.plans = map[string]*subnetplan.Plan{}
	}
	c.plans[subnet] = new(subnetplan.Make(state))
	return c.plans[subnet]
}

// SubnetNames returns the names of the subnets that exist, and of those that only workloads name, in order.
func (c *Cluster) SubnetNames() []string {
	names := slices.Collect(maps.Keys(c.Subnets))
	for _, w := range c.Workloads {
		for _, use := range w.Request.Uses {
			names = append(names, use.Subnet)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// ApplyPlans changes the map Pools as the controller would change the cluster's pools, and returns the changes.
func (c *Cluster) ApplyPlans() (applied []subnetplan.Change) {
	const rounds = 10 // The addresses that one plan frees are given away by the next.
	for range rounds {
		before := len(applied)
		for _, subnet := range c.SubnetNames() {
			changes := c.plan(subnet).Changes
			for _, change := range changes {
				if change.Is == nil {
					delete(c.Pools, change.Was.Name)
					continue
				}
				if change.Was == nil {
					change.Is.CreationTimestamp = metav1.NewTime(c.Now)
				}
				c.Pools[change.Is.Name] = change.Is
			}
			if applied = append(applied, changes...); len(changes) > 0 {
				c.plans = nil
			}
		}
		if len(applied) == before {
			break
		}
	}
	return applied
}
