package subnetdemand

import (
	"errors"
	"slices"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
	"github.com/holdfast-ipam/holdfast/internal/kube/application"
)

type poolList []*v2beta1.SpiderIPPool

func (l poolList) List() []*v2beta1.SpiderIPPool  { return l }
func (poolList) Default() []*v2beta1.SpiderIPPool { return nil }

func (l poolList) Get(name string) (*v2beta1.SpiderIPPool, bool) {
	if i := slices.IndexFunc(l, func(p *v2beta1.SpiderIPPool) bool { return p.Name == name }); i >= 0 {
		return l[i], true
	}
	return nil, false
}

// automatic returns the pool of a StatefulSet, as Spiderpool writes it: without spec.namespaceName.
func automatic(name, cidr, namespace, set, subnet, ifname string) *v2beta1.SpiderIPPool {
	p := NewPool(&Workload{
		APIVersion: "apps/v1", Kind: "StatefulSet", Namespace: namespace, Name: set,
	}, application.Use{Subnet: subnet, Interface: ifname})
	p.Name, p.Spec = name, v2beta1.IPPoolSpec{Subnet: cidr, PodAffinity: p.Spec.PodAffinity}
	return p
}

// inputWithSubnets is eth0 of a pod of the StatefulSet web, in a cluster with the pools of several applications.
func inputWithSubnets(annotation string) selection.Input {
	const v4, v6 = "10.6.0.0/16", "fd00:6::/112"
	deleted := automatic("deleted", v4, "shop", "web", "lan", "eth0")
	deleted.DeletionTimestamp = &metav1.Time{}
	return selection.Input{
		Pod: &corev1.Pod{
			Namespace: "shop", Name: "web-0", Annotations: map[string]string{application.SubnetListAnnotation: annotation},
			OwnerReferences: []metav1.OwnerReference{{APIVersion: "apps/v1", Kind: "StatefulSet", Name: "web", Controller: new(true)}}},
		Namespace: &metav1.PartialObjectMetadata{}, Interface: "eth0", EnableIPv4: true, EnableIPv6: true,
		Sources: []selection.Source{AutomaticPools},
		Pools: poolList{
			{Name: "a", Spec: v2beta1.IPPoolSpec{Subnet: v4}}, deleted,
			automatic("web", v4, "shop", "web", "lan", "eth0"), automatic("web6", v6, "shop", "web", "lan6", "eth0"),
			automatic("storage", v4, "shop", "web", "san", "net1"),
			automatic("api", v4, "shop", "api", "lan", "eth0"), automatic("office", v4, "office", "web", "lan", "eth0"),
		},
	}
}

// checkNames compares the names of the selected pools, those of IPv4 first.
func checkNames(t *testing.T, in selection.Input, want string) {
	t.Helper()
	s, err := selection.Select(in)
	var names []string
	for _, p := range slices.Concat(s.IPv4, s.IPv6) {
		names = append(names, p.Name)
	}
	if got := strings.Join(names, " "); err != nil || got != want {
		t.Errorf("chosen are %q (%v), want %q", got, err, want)
	}
}

func TestEachInterfaceGetsItsApplicationsPools(t *testing.T) {
	in := inputWithSubnets(`[{"interface":"eth0","ipv4":["lan"],"ipv6":["lan6"]},{"interface":"net1","ipv4":["san"]}]`)
	in.Pod.Annotations[selection.PoolAnnotation] = `{"ipv4":["a"]}`
	checkNames(t, in, "web web6")
	for ifname, want := range map[string]string{"net1": "storage", "net2": "a"} {
		in.Interface = ifname
		checkNames(t, in, want)
	}
}

func TestPodWaitsForAllItsAutomaticPoolsOfEnabledIPVersions(t *testing.T) {
	in := inputWithSubnets(`[{"ipv4":["lan"],"ipv6":["missing"]}]`)
	in.DefaultIPv4 = []string{"a"}
	_, err := selection.Select(in)
	if _, ok := errors.AsType[*AwaitedPoolError](err); !ok || !strings.Contains(err.Error(), "StatefulSet shop/web an IPv6 pool from SpiderSubnet missing") {
		t.Errorf("the error is %v", err)
	}
	in.EnableIPv6 = false
	checkNames(t, in, "web")
}

func TestNoOtherApplicationGetsAnAutomaticPoolByItsName(t *testing.T) {
	for _, name := range []string{"api", "office"} {
		in := inputWithSubnets("")
		pool, _ := in.Pools.Get(name)
		in.Pod.Labels, in.Pod.Annotations = pool.Spec.PodAffinity.MatchLabels, map[string]string{selection.PoolAnnotation: `{"ipv4":["` + name + `"]}`}
		if _, err := selection.Select(in); err == nil || !strings.Contains(err.Error(), "is the automatic pool of StatefulSet") {
			t.Errorf("pool %s: the error is %v", name, err)
		}
	}
}

func TestPodThatCannotGetAnAutomaticPoolIsToldWhy(t *testing.T) {
	for says, change := range map[string]func(*selection.Input){
		"the list has 0 elements":     func(in *selection.Input) { in.Pod.Annotations[application.SubnetListAnnotation] = "[]" },
		"a bare pod":                  func(in *selection.Input) { in.Pod.OwnerReferences = nil },
		`write "interface": "net1"`:   func(in *selection.Input) { in.Interface = "net1" },
		"ippool-ip-number of the pod": func(in *selection.Input) { in.Pod.Annotations[application.SizeAnnotation] = "many" },
		"it's invalid to use 'ipam.spidernet.io/subnets' or 'ipam.spidernet.io/subnet' annotation when Auto-Pool feature is disabled": func(in *selection.Input) {
			in.NoAutomaticPools = true
		},
	} {
		in := inputWithSubnets(`[{"ipv4":["lan"]}]`)
		change(&in)
		if _, err := selection.Select(in); err == nil || !strings.Contains(err.Error(), says) {
			t.Errorf("the error is %v, want %q", err, says)
		}
	}
}
