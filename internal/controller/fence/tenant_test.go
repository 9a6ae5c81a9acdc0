package fence

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/base/bounded"
	"github.com/holdfast-ipam/holdfast/internal/ipam/holder"
	"github.com/holdfast-ipam/holdfast/lease"
	"github.com/holdfast-ipam/holdfast/lease/leasetest"
)

// The node leases 10.6.0.0 to 10.6.0.3. The last two are in a pool for the namespace bank.
const (
	forAll  lease.Set = 0b0011
	forBank lease.Set = 0b1100
)

// goneAt is when the node is first seen gone.
const goneAt = 5000

// fenceWith fences a node to which a pod is bound, and returns the addresses that stay leased. node is its Node, nil for
// none. unread is the error of a look at the pools.
func fenceWith(t *testing.T, pod *corev1.Pod, node *corev1.Node, unread error) (lease.Set, error) {
	t.Helper()
	c, gone := leasetest.NewCluster(nil), lease.Node{Name: "a", UID: "a"}
	b, err := lease.NewBlock(netip.MustParsePrefix("10.6.0.0/28"))
	if err == nil {
		b.Claim(gone, forAll|forBank)
		_, err = c.PutBlock(t.Context(), b)
	}
	if err != nil {
		t.Fatal(err)
	}
	pools := []*v2beta1.SpiderIPPool{{Spec: v2beta1.IPPoolSpec{Subnet: "10.6.0.0/16", IPs: v2beta1.Ranges{"10.6.0.2-10.6.0.3"}, NamespaceName: []string{"bank"}}}}
	now := time.Unix(goneAt, 0)
	f := Fencer{
		Cluster: c, HoldDown: time.Minute, Now: func() time.Time { return now },
		Node: func(context.Context, string) (*corev1.Node, error) {
			if node == nil {
				return nil, lease.ErrNotFound
			}
			return node, nil
		},
		Pods: func(context.Context, string) ([]corev1.Pod, error) { return []corev1.Pod{*pod}, nil },
		Access: func() NamespaceMayUseFunc {
			return func(_ context.Context, namespace string, addr netip.Addr) (bool, error) {
				return holder.NamespaceMayUse(pools, namespace, nil, addr), unread
			}
		},
	}
	f.ObserveNode(gone, node)
	now = now.Add(f.HoldDown)
	_, err = f.Fence(t.Context(), gone, []string{b.Name()})
	return c.Blocks()[0].LeasedTo(gone.UID), err
}

func tenantsPod() *corev1.Pod {
	return &corev1.Pod{Namespace: "shop", Name: "front", UID: "u", CreationTimestamp: metav1.Unix(goneAt-1, 0)}
}

func TestPodOfANodeThatIsGoneHoldsOnlyAddressesThatItMayUse(t *testing.T) {
	runs := func(p *corev1.Pod) {
		p.Status = corev1.PodStatus{Phase: corev1.PodRunning, PodIPs: []corev1.PodIP{{IP: "10.6.0.2"}}}
	}
	deleted := func(grace int64, finalizers ...string) func(*corev1.Pod) {
		return func(p *corev1.Pod) {
			runs(p)
			p.DeletionTimestamp, p.DeletionGracePeriodSeconds, p.Finalizers = new(metav1.Unix(goneAt, 0)), &grace, finalizers
		}
	}
	late := func(p *corev1.Pod) { p.CreationTimestamp = metav1.Unix(goneAt+1, 0) }
	annotated := func(ip string) func(*corev1.Pod) {
		return func(p *corev1.Pod) {
			p.Annotations = map[string]string{"k8s.v1.cni.cncf.io/network-status": `[{"interface":"eth0","ips":["` + ip + `"]}]`}
		}
	}
	outOfService := nodeOf("a", corev1.TaintNodeOutOfService)
	for name, test := range map[string]struct {
		change  func(*corev1.Pod)
		node    *corev1.Node
		held    lease.Set
		unknown bool
	}{
		"its kubelet's word counts in a closed pool": {change: runs, held: 0b0100},
		"its annotation counts in an open pool":      {change: annotated("10.6.0.1"), held: 0b0010},
		"its annotation names a closed pool":         {change: annotated("10.6.0.2")},
		"only a finalizer holds it":                  {change: deleted(0, "example.com/hold")},
		"it has a finalizer and a grace period":      {change: deleted(30, "example.com/hold"), held: 0b0100},
		"it was created after the node had gone":     {change: late},
		"it was created then, and runs":              {change: func(p *corev1.Pod) { late(p); runs(p) }, held: 0b0100},
		"its addresses are not known":                {change: func(*corev1.Pod) {}, held: forAll, unknown: true},
		"they are not known, and all pools are open": {change: func(p *corev1.Pod) { p.Namespace = "bank" }, held: forAll | forBank, unknown: true},
		"it never ran on a node that is shut down":   {change: func(*corev1.Pod) {}, node: outOfService},
		"it reports more addresses than are read": {held: forAll, unknown: true, change: func(p *corev1.Pod) {
			var ips string
			for i := range bounded.ReportedPerInterface {
				ips += fmt.Sprintf(`10.9.0.%d","`, i)
			}
			annotated(ips + "10.6.0.1")(p)
		}},
		"it ran there with unknown addresses": {
			change: func(p *corev1.Pod) { p.Status.Phase = corev1.PodRunning }, node: outOfService, held: forAll, unknown: true,
		},
	} {
		pod := tenantsPod()
		test.change(pod)
		held, err := fenceWith(t, pod, test.node, nil)
		if held != test.held || (err != nil) != test.unknown || errors.Is(err, errPodAddressesUnknown) != test.unknown {
			t.Errorf("%s: %s stay leased, %v; want %s, unknown: %t", name, held, err, test.held, test.unknown)
		}
	}
}

func TestNoLeaseEndsWhileThePoolsOfAPodCannotBeRead(t *testing.T) {
	unread := errors.New("no answer")
	if held, err := fenceWith(t, tenantsPod(), nil, unread); held != forAll|forBank || !errors.Is(err, unread) {
		t.Errorf("%s stay leased, %v", held, err)
	}
}
