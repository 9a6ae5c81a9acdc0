package why

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/ipam/forecast"
	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
)

// keptInFullRacks returns a StatefulSet whose pod may run on the nodes a, b and c. Each node has a pool of its name, of
// which no address is free. The pod keeps an address in each of the pools in kept.
func keptInFullRacks(annotations map[string]string, kept ...string) (*PoolChoiceInputs, *Workload) {
	annotations[selection.PoolAnnotation] = `{"ipv4": ["a", "b", "c"]}`
	w := &Workload{Kind: "StatefulSet", Namespace: "shop", Name: "db", Replicas: 1, Existing: map[string][]CurrentAddress{}}
	w.SetPodsFromTemplate("apps/v1", &corev1.PodTemplateSpec{Annotations: annotations})
	c := &PoolChoiceInputs{
		Settings: forecast.DefaultSettings(), Keeping: identity.NewRules(true, true, nil),
		Pools: forecast.PoolsByName{}, Free: map[string]int64{}, Resources: map[*corev1.Pod]PodNICsAndIPAMClaims{},
	}
	addrs := map[string]netip.Addr{}
	for i, name := range []string{"a", "b", "c"} {
		addrs[name] = netip.MustParseAddr(fmt.Sprintf("10.%d.0.1", i))
		c.Nodes = append(c.Nodes, corev1.Node{Name: name})
		c.Pools[name] = &v2beta1.SpiderIPPool{
			Name:   name,
			Spec:   v2beta1.IPPoolSpec{Subnet: fmt.Sprintf("10.%d.0.0/24", i), IPs: v2beta1.Ranges{addrs[name].String()}, NodeName: []string{name}},
			Status: v2beta1.IPPoolStatus{Conditions: []metav1.Condition{{Type: v2beta1.ConditionExhausted, Status: metav1.ConditionTrue}}},
		}
	}
	for _, pool := range kept {
		k := &selection.KeptAddress{Addr: addrs[pool], Interface: "eth0", Pool: pool, Standing: selection.Kept, Network: selection.NetworkConfig{Name: "lan"}}
		w.Existing["db-0"] = append(w.Existing["db-0"], CurrentAddress{Interface: "eth0", Pool: pool, Addr: k.Addr, Kept: k, lastNode: pool})
	}
	return c, w
}

// explainOn returns the explanation for the workload's pod, which waits on a node.
func explainOn(t *testing.T, node string, c *PoolChoiceInputs, w *Workload) InterfacePoolChoice {
	t.Helper()
	w.Pods[0].Spec.NodeName = node
	choices, err := c.ExplainPoolChoices(w.Pods[0])
	if err != nil {
		t.Fatal(err)
	}
	choices[0].AddKeptAddresses(w.Existing["db-0"])
	choices[0].SetErrorIfAddressUnavailable(c.Pools, nil)
	return choices[0]
}

func TestPodThatOptsOutOfKeepingFreesAnAddressOfItsFullPool(t *testing.T) {
	c, w := keptInFullRacks(map[string]string{identity.KeepAnnotation: "false"}, "a")
	if got := explainOn(t, "a", c, w); got.Error != "" || len(got.Has) > 0 || len(got.Loses) != 1 {
		t.Errorf("on the node of that pool: %+v", got)
	}
	if got := explainOn(t, "b", c, w); !strings.Contains(got.Error, "exhausted") {
		t.Errorf("on the node of another full pool: %+v", got)
	}
	c.Pools["a"].Spec.IPs = v2beta1.Ranges{"10.0.0.2"}
	if got := explainOn(t, "a", c, w); !strings.Contains(got.Error, "exhausted") {
		t.Errorf("after the address has left its pool: %+v", got)
	}
}

func TestRequiredAddressStopsNoPodThatKeepsAnotherForItsNode(t *testing.T) {
	c, w := keptInFullRacks(map[string]string{selection.NodeAffinityAnnotation: selection.AffinityRequired}, "a", "b")
	if got := explainOn(t, "b", c, w); got.Error != "" || len(got.Has) != 1 || got.Has[0].Pool != "b" {
		t.Errorf("on the node of its second address: %+v", got)
	}
	if got := explainOn(t, "c", c, w); !strings.Contains(got.Error, selection.NodeAffinityAnnotation) || len(got.Has) > 0 {
		t.Errorf("on the node of neither address: %+v", got)
	}
}

func TestKeptAddressCountsIfItWorksOnOneOfSeveralNodesWithTheSamePools(t *testing.T) {
	c, w := keptInFullRacks(map[string]string{}, "c")
	w.Pods[0].Annotations[selection.PoolAnnotation] = `{"ipv4": ["a"]}`
	c.Pools["a"].Spec.NodeName = nil
	if got := explainOn(t, "", c, w); got.Error != "" || len(got.Has) != 1 {
		t.Errorf("without a node: %+v", got)
	}
	if got := explainOn(t, "a", c, w); got.Error == "" || len(got.Loses) != 1 {
		t.Errorf("on a node where the address does not work: %+v", got)
	}
}
