package manager

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/controller/admission"
	"github.com/holdfast-ipam/holdfast/internal/kube/application"
	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
)

const spiderpoolAPI = "/apis/spiderpool.spidernet.io/v2beta1"

func (s *server) spiderSubnet(t *testing.T, name string, spec v2beta1.SubnetSpec, finalizers ...string) *v2beta1.SpiderSubnet {
	t.Helper()
	return apitest.Must[*v2beta1.SpiderSubnet](t)(s.kinds.Subnets().Create(t.Context(),
		&v2beta1.SpiderSubnet{Name: name, Finalizers: finalizers, Spec: spec}, metav1.CreateOptions{}))
}

// valueOr returns the value of an optional field, or absent if the field is not set.
func valueOr[T any](field *T, absent T) T {
	if field == nil {
		return absent
	}
	return *field
}

// awaitSubnet waits until a SpiderSubnet is as wanted.
func (s *server) awaitSubnet(t *testing.T, name string, isWanted func(*v2beta1.SpiderSubnet) bool) {
	t.Helper()
	apitest.Eventually(t, func() string {
		got, err := s.kinds.Subnets().Get(t.Context(), name, metav1.GetOptions{})
		if err != nil || !isWanted(got) {
			return fmt.Sprintf("the subnet is %+v with the pools %s (%v)", got, valueOr(got.Status.ControlledIPPools, "absent"), err)
		}
		return ""
	})
}

// awaitFramedPool waits until a pool is as wanted.
func (s *server) awaitFramedPool(t *testing.T, name string, isWanted func(*v2beta1.SpiderIPPool) bool) {
	t.Helper()
	apitest.Eventually(t, func() string {
		got, err := s.kinds.IPPools().Get(t.Context(), name, metav1.GetOptions{})
		if err != nil || !isWanted(got) {
			return fmt.Sprintf("the pool is %+v (%v)", got, err)
		}
		return ""
	})
}

// conflictHas reports whether the condition Conflicting is true and has the text. An empty text stands for no
// conflict.
func conflictHas(conditions []metav1.Condition, text string) bool {
	if !meta.IsStatusConditionTrue(conditions, v2beta1.ConditionConflicting) {
		return text == ""
	}
	return text != "" && strings.Contains(meta.FindStatusCondition(conditions, v2beta1.ConditionConflicting).Message, text)
}

func subnetStatus(t *testing.T, s *server) {
	says := func(allocated int64, pools string) {
		t.Helper()
		s.awaitSubnet(t, "divided", func(got *v2beta1.SpiderSubnet) bool {
			status := got.Status
			return valueOr(status.TotalIPCount, -1) == 19 && valueOr(status.AllocatedIPCount, -1) == allocated && valueOr(status.ControlledIPPools, "absent") == pools
		})
	}
	s.spiderSubnet(t, "divided", v2beta1.SubnetSpec{Subnet: "172.20.0.0/24", IPs: []string{"172.20.0.1-172.20.0.20"}, ExcludeIPs: []string{"172.20.0.20"}})
	says(0, "absent")
	s.pool(t, "slice", v2beta1.IPPoolSpec{Subnet: "172.20.0.0/24", IPs: []string{"172.20.0.1-172.20.0.4"}, ExcludeIPs: []string{"172.20.0.2"}})
	says(3, `{"slice":{"ips":["172.20.0.1","172.20.0.3-172.20.0.4"]}}`)
	s.delete(t, spiderpoolAPI+"/spiderippools", "slice")
	says(0, "absent")
	falseEntry := []byte(`{"status":{"allocatedIPCount":1,"controlledIPPools":"{\"nobody\":{\"ips\":[\"172.20.0.1\"]}}"}}`)
	apitest.Must[*v2beta1.SpiderSubnet](t)(s.kinds.Subnets().Patch(t.Context(), "divided", types.MergePatchType, falseEntry, metav1.PatchOptions{}, "status"))
	says(0, "absent")
}

// subnetMembership runs without a webhook, so the controller does all the work.
func subnetMembership(t *testing.T, s *server) {
	const network, gateway = "172.21.0.0/24", "172.21.0.1"
	routes := []v2beta1.Route{{Dst: "10.9.0.0/16", Gw: "172.21.0.2"}}
	s.pool(t, "older", v2beta1.IPPoolSpec{Subnet: network, IPs: []string{"172.21.0.10"}})
	s.pool(t, "routeless", v2beta1.IPPoolSpec{Subnet: network, IPs: []string{"172.21.0.11"}, Routes: []v2beta1.Route{}})
	s.poolSays(t, "older", 1, 0, "")
	s.spiderSubnet(t, "frame", v2beta1.SubnetSpec{Subnet: network, IPs: []string{"172.21.0.10-172.21.0.19"}, Gateway: gateway, Routes: routes})
	s.pool(t, "younger", v2beta1.IPPoolSpec{Subnet: network, IPs: []string{"172.21.0.12"}})
	for _, label := range []string{"frame", ""} {
		for name, routes := range map[string][]v2beta1.Route{"older": routes, "younger": routes, "routeless": nil} {
			s.awaitFramedPool(t, name, func(p *v2beta1.SpiderIPPool) bool {
				return p.Labels[application.LabelSubnet] == label && p.Spec.Gateway == gateway && slices.Equal(p.Spec.Routes, routes)
			})
		}
		s.delete(t, spiderpoolAPI+"/spidersubnets", "frame")
	}
}

func subnetConflicts(t *testing.T, s *server) {
	say := func(ofPool, ofSubnet string) {
		t.Helper()
		s.awaitFramedPool(t, "protruding", func(p *v2beta1.SpiderIPPool) bool { return conflictHas(p.Status.Conditions, ofPool) })
		s.awaitSubnet(t, "narrow", func(got *v2beta1.SpiderSubnet) bool { return conflictHas(got.Status.Conditions, ofSubnet) })
	}
	widen := func(ips string) {
		t.Helper()
		patch := fmt.Appendf(nil, `{"spec":{"ips":[%q]}}`, ips)
		apitest.Must[*v2beta1.SpiderSubnet](t)(s.kinds.Subnets().Patch(t.Context(), "narrow", types.MergePatchType, patch, metav1.PatchOptions{}))
	}
	s.pool(t, "protruding", v2beta1.IPPoolSpec{Subnet: "172.22.0.0/24", IPs: []string{"172.22.0.1-172.22.0.3"}})
	s.spiderSubnet(t, "narrow", v2beta1.SubnetSpec{Subnet: "172.22.0.0/24", IPs: []string{"172.22.0.1-172.22.0.2"}})
	say(`"172.22.0.3": not among the addresses of SpiderSubnet "narrow"`, `pool "protruding" has 172.22.0.3`)
	widen("172.22.0.1-172.22.0.3")
	say("", "")
	s.spiderSubnet(t, "twin", v2beta1.SubnetSpec{Subnet: "172.22.0.0/23"})
	say(`of SpiderSubnet "twin"`, `of SpiderSubnet "twin"`)
	s.delete(t, spiderpoolAPI+"/spidersubnets", "twin")
	say("", "")
}

func subnetOfSpiderpool(t *testing.T, s *server) {
	s.spiderSubnet(t, "adopted", v2beta1.SubnetSpec{Subnet: "172.23.0.0/24"}, "example.org/other", v2beta1.Finalizer)
	s.awaitSubnet(t, "adopted", func(got *v2beta1.SpiderSubnet) bool {
		return slices.Equal(got.Finalizers, []string{"example.org/other"}) && got.Spec.IPVersion != nil && got.Labels[admission.LabelSubnetCIDR] == "172-23-0-0-24"
	})
}
