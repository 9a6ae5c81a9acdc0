package audit

import (
	"slices"
	"testing"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/feature/subnets/subnetdemand"
	"github.com/holdfast-ipam/holdfast/internal/feature/subnets/subnetview"
	"github.com/holdfast-ipam/holdfast/internal/kube/application"
)

func TestAddressOutsideItsAutomaticPoolIsFoundWhileItIsLeased(t *testing.T) {
	pool := &v2beta1.SpiderIPPool{
		Name: "auto", Labels: map[string]string{application.LabelName: "web"},
		Spec: v2beta1.IPPoolSpec{Subnet: "10.6.0.0/16", IPs: v2beta1.Ranges{"10.6.0.1"}},
	}
	s := good() // Its block leases the addresses up to 10.6.0.4.
	s.Subnets, s.Endpoints = &subnetview.Cluster{Pools: map[string]*v2beta1.SpiderIPPool{"pool": pool}}, nil
	for name, prefix := range map[string]string{"inside": "10.6.0.1/16", "dropped": "10.6.0.2/16", "released": "10.6.0.5/16"} {
		s.Endpoints = append(s.Endpoints, endpoint(name, name, "a", "Deployment", prefix))
	}
	found := slices.DeleteFunc(s.violations(), func(v Violation) bool { return v.Rule != "a pod is in its automatic pool" })
	if len(found) != 1 || found[0].Detail != "ns/dropped has 10.6.0.2, which is no longer in its automatic pool auto" {
		t.Errorf("found %v", found)
	}
}

// addSubnet makes the pool of a good snapshot an automatic pool of the subnet lan.
func addSubnet(s *stored) *subnetview.Cluster {
	web := &subnetdemand.Workload{APIVersion: "apps/v1", Kind: "StatefulSet", Namespace: "ns", Name: "web"}
	pool := subnetdemand.NewPool(web, application.Use{Subnet: "lan", Interface: "eth0", IPVersion: 4})
	pool.Name, pool.Spec.Subnet, pool.Spec.IPs = "pool", "10.6.0.0/16", v2beta1.Ranges{"10.6.0.1-10.6.0.10"}
	s.Subnets = &subnetview.Cluster{
		Settings: application.Settings{EnableSubnets: true, EnableAutomaticPools: true}, Pools: map[string]*v2beta1.SpiderIPPool{"pool": pool},
		Subnets: map[string]*v2beta1.SpiderSubnet{"lan": {Spec: v2beta1.SubnetSpec{Subnet: pool.Spec.Subnet, IPs: pool.Spec.IPs}}},
	}
	return s.Subnets
}

func TestKeptPoolWithoutItsApplicationIsNoViolation(t *testing.T) {
	s := good()
	v := addSubnet(s)
	v.Listed = map[subnetview.Listing]bool{{Kind: application.KeyOfPool(v.Pools["pool"]).Application.GroupKind()}: true}
	v.Pools["pool"].Labels[application.LabelUID], v.Pools["pool"].Labels[application.LabelReclaim] = "1", "false"
	if found := s.violations(); len(found) > 0 {
		t.Errorf("found %v", found)
	}
}
