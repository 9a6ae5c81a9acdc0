package selection

import (
	"errors"
	"strings"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/feature/subnets/application"
)

// automatic makes a pool the one of a StatefulSet, as Spiderpool writes it: without spec.namespaceName.
func automatic(namespace, name string, use application.Use) func(*v2beta1.SpiderIPPool) {
	return func(p *v2beta1.SpiderIPPool) {
		made := application.NewPool(&application.Workload{
			TypeMeta: metav1.TypeMeta{APIVersion: "apps/v1", Kind: "StatefulSet"}, ObjectMeta: metav1.ObjectMeta{Namespace: namespace, Name: name},
		}, use)
		p.Labels, p.Spec.PodAffinity = made.Labels, made.Spec.PodAffinity
	}
}

// inputWithSubnets is eth0 of a pod of the StatefulSet web, in a cluster with the pools of several applications.
func inputWithSubnets(t *testing.T, annotation string) Input {
	lan := application.Use{Subnet: "lan", Interface: "eth0"}
	in := newInput(t,
		pool4("web", automatic("shop", "web", lan)), pool6("web6", automatic("shop", "web", application.Use{Subnet: "lan6", Interface: "eth0"})),
		pool4("deleted", automatic("shop", "web", lan), func(p *v2beta1.SpiderIPPool) { p.DeletionTimestamp = &metav1.Time{} }),
		pool4("storage", automatic("shop", "web", application.Use{Subnet: "san", Interface: "net1"})),
		pool4("api", automatic("shop", "api", lan)), pool4("office", automatic("office", "web", lan)))
	in.Pod.OwnerReferences = []metav1.OwnerReference{{APIVersion: "apps/v1", Kind: "StatefulSet", Name: "web", Controller: new(true)}}
	in.Pod.Annotations[application.SubnetListAnnotation] = annotation
	return in
}

func TestEachInterfaceGetsItsApplicationsPools(t *testing.T) {
	in := inputWithSubnets(t, `[{"interface":"eth0","ipv4":["lan"],"ipv6":["lan6"]},{"interface":"net1","ipv4":["san"]}]`)
	in.Pod.Annotations[PoolAnnotation] = `{"ipv4":["a"]}`
	checkNames(t, in, "web/web6")
	for ifname, want := range map[string]string{"net1": "storage/", "net2": "a/"} {
		in.Interface = ifname
		checkNames(t, in, want)
	}
}

func TestPodWaitsForAllItsAutomaticPoolsOfEnabledIPVersions(t *testing.T) {
	in := inputWithSubnets(t, `[{"ipv4":["lan"],"ipv6":["missing"]}]`)
	in.DefaultIPv4 = []string{"a"}
	_, err := Select(in)
	if _, ok := errors.AsType[*AwaitedPoolError](err); !ok || !strings.Contains(err.Error(), "StatefulSet shop/web an IPv6 pool from SpiderSubnet missing") {
		t.Errorf("the error is %v", err)
	}
	in.EnableIPv6 = false
	checkNames(t, in, "web/")
}

func TestNoOtherApplicationGetsAnAutomaticPoolByItsName(t *testing.T) {
	for _, name := range []string{"api", "office"} {
		in := inputWithSubnets(t, "")
		pool, _ := in.Pools.Get(name)
		in.Pod.Labels, in.Pod.Annotations = pool.Spec.PodAffinity.MatchLabels, map[string]string{PoolAnnotation: `{"ipv4":["` + name + `"]}`}
		if _, err := Select(in); err == nil || !strings.Contains(err.Error(), "is the automatic pool of StatefulSet") {
			t.Errorf("pool %s: the error is %v", name, err)
		}
	}
}

func TestPodThatCannotGetAnAutomaticPoolIsToldWhy(t *testing.T) {
	for says, change := range map[string]func(*Input){
		"a bare pod":                  func(in *Input) { in.Pod.OwnerReferences = nil },
		`write "interface": "net1"`:   func(in *Input) { in.Interface = "net1" },
		"ippool-ip-number of the pod": func(in *Input) { in.Pod.Annotations[application.SizeAnnotation] = "many" },
		"it's invalid to use 'ipam.spidernet.io/subnets' or 'ipam.spidernet.io/subnet' annotation when Auto-Pool feature is disabled": func(in *Input) {
			in.NoAutomaticPools = true
		},
	} {
		in := inputWithSubnets(t, `[{"ipv4":["lan"]}]`)
		change(&in)
		if _, err := Select(in); err == nil || !strings.Contains(err.Error(), says) {
			t.Errorf("the error is %v, want %q", err, says)
		}
	}
}
