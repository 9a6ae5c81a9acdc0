package agent

import (
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
	"github.com/holdfast-ipam/holdfast/lease/leasetest"
)

func TestFirstAddressOfAStatefulSetIsPlacedWhereThePodNamesInterfaceAndPool(t *testing.T) {
	s := startServer(t)
	s.node(t, "places")
	l := s.begin(t, "places", leasetest.NewDisk(nil))
	for _, informer := range l.requiredInformers() {
		if informer != l.pods.Informer && informer != l.pools.informer && informer != l.pools.reservedIPs {
			follow(t, informer)
		}
	}
	s.pool(t, l.Agent, "placed", v2beta1.IPPoolSpec{Subnet: "10.98.0.0/16", IPs: v2beta1.Ranges{"10.98.0.1-10.98.0.9"}})
	const both = `[{"interface":"eth0","ipv4":["placed"]},{"interface":"net1","ipv4":["placed"]}]`
	for name, test := range map[string]struct {
		sticky      bool
		annotations map[string]string
		want        int
	}{
		"names-0": {true, map[string]string{selection.PoolListAnnotation: `[{"interface":"eth0","ipv4":["placed"]}]`}, 1},
		"names-1": {true, map[string]string{selection.PoolListAnnotation: both, "k8s.v1.cni.cncf.io/networks": "lan"}, 2},
		// net1 is of no network of the pod.
		"names-2": {true, map[string]string{selection.PoolListAnnotation: both}, 1},
		// The pools are for whatever interface asks, which may be another one.
		"names-3": {true, map[string]string{selection.PoolAnnotation: `{"ipv4":["placed"]}`, "k8s.v1.cni.cncf.io/networks": "lan"}, 0},
		"names-4": {true, map[string]string{selection.PoolListAnnotation: `[{"ipv4":["placed"]}]`, "k8s.v1.cni.cncf.io/networks": "lan"}, 0},
		// The pod has no other one.
		"names-5": {true, map[string]string{selection.PoolAnnotation: `{"ipv4":["placed"]}`}, 1},
		"plain":   {false, map[string]string{selection.PoolListAnnotation: both}, 0},
	} {
		pod := l.podOf(name, test.sticky)
		pod.Annotations = test.annotations
		pod = l.create(t, pod)
		placed := func() (n int) {
			for _, e := range l.lessee.Entries() {
				if e.Owner.PodUID == string(pod.UID) && e.Prepared() {
					n++
				}
			}
			return n
		}
		l.prepareAddressesForPod(t.Context(), pod)
		if got := placed(); got != test.want {
			t.Errorf("%s: %d addresses are placed ahead, want %d", name, got, test.want)
		}
		l.status(t, pod, corev1.PodFailed)
		eventually(t, func() bool { return placed() == 0 }, "%s will not ask, and gives its addresses up", name)
	}
}

// A round of the lease loop may come before the ADD.
func TestAddressThatWasPlacedIsWhatTheAddGets(t *testing.T) {
	s := startServer(t)
	a := s.readyAgent(t, "placed-ahead")
	s.pool(t, a, "ahead", v2beta1.IPPoolSpec{Subnet: "10.99.0.0/16", IPs: v2beta1.Ranges{"10.99.0.1-10.99.0.9"}})
	pod := s.firstOfASet(t, a, "ahead")
	a.prepareAddressesForPod(t.Context(), pod)
	placed := a.lessee.Entries()
	if len(placed) != 1 || !placed[0].Ahead {
		t.Fatalf("the journal has %+v, want an address placed ahead", placed)
	}
	if err := a.leaseLoop.reconcile(t.Context()); err != nil {
		t.Fatal(err)
	}
	got, err := attempt(t.Context(), a, pod, "sandbox", "eth0")
	if err != nil || got["eth0"].Addresses[0].Prefix.Addr() != placed[0].Addr {
		t.Errorf("the ADD got %+v, %v, want %s", got, err, placed[0].Addr)
	}
	if now := a.lessee.Entries(); len(now) != 1 || now[0].Ahead {
		t.Errorf("the journal has %+v, want the address for good", now)
	}
}

// One file often has a pool and its StatefulSet. No controller runs here, so the agent surveys the pool itself.
func TestFirstAddressIsPlacedOnceANewPoolIsSurveyed(t *testing.T) {
	s := startServer(t)
	a := s.readyAgent(t, "new-pool")
	pool := &v2beta1.SpiderIPPool{
		Name: "brand-new",
		Spec: v2beta1.IPPoolSpec{Subnet: "10.178.0.0/16", IPs: v2beta1.Ranges{"10.178.0.1-10.178.0.9"}},
	}
	if _, err := a.Kinds.IPPools().Create(t.Context(), pool, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	eventually(t, func() bool { _, ok := a.pools.Get(pool.Name); return ok }, "the agent sees the pool")
	a.prepareAddressesForPod(t.Context(), s.firstOfASet(t, a, pool.Name))
	if placed := a.lessee.Entries(); len(placed) != 1 || !placed[0].Ahead {
		t.Errorf("the journal has %+v, want an address placed ahead", placed)
	}
}

// firstOfASet creates the first pod of a StatefulSet that has the name of its pool, on the agent's node.
func (s *realServer) firstOfASet(t *testing.T, a *Agent, pool string) *corev1.Pod {
	t.Helper()
	controller := true
	pod, err := s.kube.CoreV1().Pods("default").Create(t.Context(), &corev1.Pod{
		Name: pool + "-0", Annotations: map[string]string{selection.PoolListAnnotation: `[{"interface":"eth0","ipv4":["` + pool + `"]}]`},
		OwnerReferences: []metav1.OwnerReference{{APIVersion: "apps/v1", Kind: "StatefulSet", Name: pool, UID: "set", Controller: &controller}},
		Spec:            corev1.PodSpec{NodeName: a.node.Name, Containers: []corev1.Container{{Name: "c", Image: "nginx"}}},
	}, metav1.CreateOptions{})
	if err != nil {
		t.Fatal(err)
	}
	eventually(t, func() bool { _, ok := a.pods.Cached(pod.Namespace, pod.Name); return ok }, "the agent sees the pod")
	return pod
}
