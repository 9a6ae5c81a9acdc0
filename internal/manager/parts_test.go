package manager

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
	"github.com/holdfast-ipam/holdfast/lease"
)

func numberedNodes(t *testing.T, s *server) {
	nodes := s.kube.CoreV1().Nodes()
	add := func(name string, labels map[string]string) {
		apitest.Must[*corev1.Node](t)(nodes.Create(t.Context(), &corev1.Node{Name: name, Labels: labels}, metav1.CreateOptions{}))
	}
	become := func(want string) {
		t.Helper()
		apitest.Eventually(t, func() string {
			got := ""
			for _, n := range apitest.Must[*corev1.NodeList](t)(nodes.List(t.Context(), metav1.ListOptions{LabelSelector: v2beta1.LabelNodeNumber})).Items {
				got += n.Name + "=" + n.Labels[v2beta1.LabelNodeNumber] + " "
			}
			pool := apitest.Must[*v2beta1.SpiderIPPool](t)(s.kinds.IPPools().Get(t.Context(), "rail", metav1.GetOptions{}))
			if total := pool.Status.TotalIPCount; got != want || total == nil || *total != 65536 {
				return fmt.Sprintf("the nodes are %s, want %s, and the pool says %+v", got, want, pool.Status)
			}
			return ""
		})
	}
	add("gpu-b", nil)
	add("gpu-c", nil)
	add("gpu-d", map[string]string{v2beta1.LabelNodeNumber: "1"})
	s.pool(t, "rail", v2beta1.IPPoolSpec{
		Subnet: "10.128.0.0/15", PerNode: &v2beta1.PerNode{PrefixLength: 31, GatewayIndex: new(int32)}, NodeName: []string{"gpu-a", "gpu-b", "gpu-c", "gpu-d"},
	})
	become("gpu-b=0 gpu-c=2 gpu-d=1 ")
	add("gpu-a", nil)
	become("gpu-a=3 gpu-b=0 gpu-c=2 gpu-d=1 ")
	for spec, want := range map[string]string{
		`"perNode": null`: "cannot be changed", `"perNode": {"gatewayIndex": 1}`: "cannot be changed", `"subnet": "10.0.0.0/8"`: "cannot be changed",
		`"ips": ["10.128.0.1"]`: "leave ips and gateway out", `"routes": [{"dst": "10.0.0.0/8", "gw": "10.128.0.0"}]`: "leave gw out", `"subnet": "10.128.0.0/14"`: "<nil>",
	} {
		_, err := s.kinds.IPPools().Patch(t.Context(), "rail", types.MergePatchType, []byte(`{"spec": {`+spec+`}}`), metav1.PatchOptions{DryRun: []string{metav1.DryRunAll}})
		if !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: %v, want %s", spec, err, want)
		}
	}
}

// rail is a set of Nodes with the label rail=NAME. The names of its Nodes and pools begin with NAME-.
type rail struct {
	*server
	t    *testing.T
	name string
}

// addPool creates a pool whose parts have the prefix length 24.
func (r *rail) addPool(name, subnet string) {
	r.pool(r.t, r.name+"-"+name, v2beta1.IPPoolSpec{
		Subnet: subnet, PerNode: &v2beta1.PerNode{PrefixLength: 24},
		NodeAffinity: &metav1.LabelSelector{MatchLabels: map[string]string{"rail": r.name}},
	})
}

// addNode creates a Node with further labels, given as key and value.
func (r *rail) addNode(name string, more ...string) lease.Node {
	node := &corev1.Node{Name: r.name + "-" + name, Labels: map[string]string{"rail": r.name}}
	for i := 0; i < len(more); i += 2 {
		node.Labels[more[i]] = more[i+1]
	}
	node = apitest.Must[*corev1.Node](r.t)(r.kube.CoreV1().Nodes().Create(r.t.Context(), node, metav1.CreateOptions{}))
	return lease.Node{Name: node.Name, UID: string(node.UID)}
}

func (r *rail) removeNode(name string) { r.delete(r.t, "/api/v1/nodes", r.name+"-"+name) }

func (r *rail) removeNumber(name string) {
	patch := fmt.Appendf(nil, `{"metadata":{"labels":{%q:null}}}`, v2beta1.LabelNodeNumber)
	apitest.Must[*corev1.Node](r.t)(r.kube.CoreV1().Nodes().Patch(r.t.Context(), r.name+"-"+name, types.MergePatchType, patch, metav1.PatchOptions{}))
}

func (r *rail) awaitNumber(name, want string) {
	r.t.Helper()
	apitest.Eventually(r.t, func() string {
		node := apitest.Must[*corev1.Node](r.t)(r.kube.CoreV1().Nodes().Get(r.t.Context(), r.name+"-"+name, metav1.GetOptions{}))
		if got := node.Labels[v2beta1.LabelNodeNumber]; got != want {
			return fmt.Sprintf("node %s has number %q, want %s", node.Name, got, want)
		}
		return ""
	})
}

// lease gives a node the lease of an address, and waits until the controller has seen it.
func (r *rail) lease(node lease.Node, pool, address string, held int64) {
	r.t.Helper()
	addr := netip.MustParseAddr(address)
	r.change(r.t, addr, func(b *lease.Block) error { b.Claim(node, 1<<lease.Offset(addr)); return nil })
	apitest.Eventually(r.t, func() string {
		status := apitest.Must[*v2beta1.SpiderIPPool](r.t)(r.kinds.IPPools().Get(r.t.Context(), r.name+"-"+pool, metav1.GetOptions{})).Status
		if status.HeldIPCount == nil || *status.HeldIPCount != held {
			return "the pool does not count the lease"
		}
		return ""
	})
}

// runPod creates a pod that reports an address, and has no endpoint.
func (r *rail) runPod(node lease.Node, address string) {
	pod := r.pod(r.t, node.Name, node.Name)
	pod.Status = corev1.PodStatus{Phase: corev1.PodRunning, PodIP: address, PodIPs: []corev1.PodIP{{IP: address}}}
	apitest.Must[*corev1.Pod](r.t)(r.kube.CoreV1().Pods("default").UpdateStatus(r.t.Context(), pod, metav1.UpdateOptions{}))
}

func surplusNode(t *testing.T, s *server) {
	r := &rail{s, t, "surge"}
	r.addPool("pool", "10.143.0.0/23")
	r.addNode("a", v2beta1.LabelNodeNumber, "0")
	r.addNode("b", v2beta1.LabelNodeNumber, "1")
	r.addNode("by-hand", v2beta1.LabelNodeNumber, "7")
	r.addNode("misspelt", v2beta1.LabelNodeNumber, "one")
	r.addNode("new")
	r.awaitNumber("new", "2")
	s.awaitEvent(t, "surge-new", "NoPart", "surge-pool")
	s.awaitEvent(t, "surge-misspelt", "NoPart", `"one"`)
	s.awaitEvent(t, "surge-pool", "NoPart", "surge-new")
	r.removeNode("b")
	r.awaitNumber("new", "1")
	r.awaitNumber("by-hand", "7")
	s.awaitEvent(t, "surge-new", "NodeNumbered", "number 1 instead of 2")
}

func busyNode(t *testing.T, s *server) {
	r := &rail{s, t, "busy"}
	r.addPool("small", "10.144.0.0/23")
	r.addPool("large", "10.145.0.0/16")
	r.addNode("a", v2beta1.LabelNodeNumber, "0")
	r.addNode("b", v2beta1.LabelNodeNumber, "1")
	busy := r.addNode("c")
	r.awaitNumber("c", "2")
	r.lease(busy, "large", "10.145.2.1", 1)
	r.runPod(busy, "10.145.2.1")
	r.lease(r.addNode("d"), "large", "10.145.3.1", 2)
	r.awaitNumber("d", "3")
	r.removeNode("a")
	r.awaitNumber("d", "0") // The node before it would have had the part first.
	r.removeNode("b")
	s.awaitEvent(t, "busy-c", "NoPart", "It gets number 1 when its pods")
	r.awaitNumber("c", "2")
	s.deletePod(t, busy.Name)
	r.awaitNumber("c", "1")
}

func unlabeledNode(t *testing.T, s *server) {
	r := &rail{s, t, "lost"}
	r.addPool("pool", "10.146.0.0/16")
	node := r.addNode("busy", v2beta1.LabelNodeNumber, "5")
	r.lease(node, "pool", "10.146.5.1", 1)
	r.runPod(node, "10.146.5.1")
	r.removeNumber("busy")
	r.awaitNumber("busy", "5")

	// The Node is registered again, without the label by which the pool selects it.
	r.removeNode("busy")
	r.addNode("busy", "rail", "")
	r.awaitNumber("busy", "5")

	// The controller has never seen this Node with a number.
	r.lease(r.addNode("leasing", "rail", ""), "pool", "10.146.9.1", 2)
	patch := []byte(`{"metadata":{"labels":{"rail":"lost"}}}`)
	apitest.Must[*corev1.Node](t)(s.kube.CoreV1().Nodes().Patch(t.Context(), "lost-leasing", types.MergePatchType, patch, metav1.PatchOptions{}))
	r.awaitNumber("leasing", "9")
}

func twinNodes(t *testing.T, s *server) {
	r := &rail{s, t, "twin"}
	r.addPool("pool", "10.147.0.0/16")
	r.addNode("a", v2beta1.LabelNodeNumber, "4")
	r.addNode("b", v2beta1.LabelNodeNumber, "4")
	for _, object := range []string{"twin-a", "twin-b", "twin-pool"} {
		s.awaitEvent(t, object, "PartShared", "twin-a, twin-b")
	}
}
