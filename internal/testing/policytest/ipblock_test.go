package policytest

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/holdfast-ipam/holdfast/crds/holdfast/v1alpha1"
	"github.com/holdfast-ipam/holdfast/internal/kube/ipblock"
	"github.com/holdfast-ipam/holdfast/lease"
)

func self() lease.Node  { return lease.Node{Name: "a", UID: "uid-a"} }
func other() lease.Node { return lease.Node{Name: "b", UID: "uid-b"} }

func web(i int) lease.Identity {
	return lease.Identity{Namespace: "default", Pod: fmt.Sprint("web-", i), Interface: "eth0"}
}

// The state of each address of the block before a write, by its offset. The others are free.
const (
	ownPinned, ownMarked, ownFree          = 1, 2, 3
	othersPinned, othersMarked, othersFree = 4, 5, 6
	pinned, ofPod                          = 7, 8
	free                                   = 9
	othersOfPod                            = 10
)

// change is a write of a block: of its state or, if that cannot say it, of the object.
type change struct {
	state  func(*lease.Block)
	object func(*v1alpha1.IPBlock)
}

func state(f func(*lease.Block)) change       { return change{state: f} }
func object(f func(*v1alpha1.IPBlock)) change { return change{object: f} }

// stored returns the block before a write.
func stored(t testing.TB, prefix string) lease.Block {
	t.Helper()
	b, err := lease.NewBlock(netip.MustParsePrefix(prefix))
	if err != nil {
		t.Fatal(err)
	}
	b.Leases = []lease.Lease{{Node: self(), Addrs: 0b1110}, {Node: other(), Addrs: 0b1110000 | 1<<othersOfPod}}
	for _, o := range []int{ownPinned, ownMarked, othersPinned, othersMarked, pinned, ofPod, othersOfPod} {
		p := lease.Pin{Addr: b.Addr(o), Identity: web(o), Releasing: o == ownMarked || o == othersMarked}
		if o == ofPod || o == othersOfPod {
			p.Identity.Kind = lease.KindPod
		}
		b.Pins = append(b.Pins, p)
	}
	return b
}

// encode returns the object of a block, as agents write it.
func encode(b *lease.Block) *v1alpha1.IPBlock {
	o := &v1alpha1.IPBlock{Name: b.Name(), Labels: map[string]string{"room.holdfast.dev/region": "x", "team": ""}, Spec: ipblock.Encode(b)}
	for _, l := range b.Leases {
		o.Labels[v1alpha1.LesseeLabelPrefix+l.Node.UID] = ""
	}
	return o
}

// write returns the write of a change by the agent of node a.
func (c change) write(t testing.TB, prefix string) Write {
	b := stored(t, prefix)
	w := Write{Account: Namespace + ":holdfast", Node: self().Name, UID: self().UID,
		Resource: schema.GroupVersionResource{Group: "holdfast.dev", Version: "v1alpha1", Resource: "ipblocks"}, Old: encode(&b)}
	if c.state != nil {
		c.state(&b)
	}
	next := encode(&b)
	next.Annotations = map[string]string{"holdfast.dev/write": "x"}
	if c.object != nil {
		c.object(next)
	}
	w.New = next
	return w
}

func chart(t testing.TB) Policies {
	t.Helper()
	p, err := Chart()
	if err != nil {
		t.Fatal(err)
	}
	return p
}

// both runs a test for a block of each family.
func both(t *testing.T, run func(t *testing.T, prefix string)) {
	for _, prefix := range []string{"10.6.168.96/28", "fd00::/124", "fd00:0:0:1::10/124"} {
		t.Run(strings.ReplaceAll(prefix, "/", "-"), func(t *testing.T) { run(t, prefix) })
	}
}

// allowedBlocks are the writes of blocks that the agent of node a has to make.
func allowedBlocks() map[string]change {
	return map[string]change{
		"nothing":              state(func(*lease.Block) {}),
		"claim":                state(func(b *lease.Block) { b.Claim(self(), 0b11<<free) }),
		"claim and pin":        state(func(b *lease.Block) { b.Claim(self(), 1<<free); _ = b.Pin(self().UID, b.Addr(free), web(free)) }),
		"yield":                state(func(b *lease.Block) { b.Yield(self().UID, 1<<ownFree) }),
		"lose a pinned one":    state(func(b *lease.Block) { b.Fence(self().UID, nil) }),
		"take over":            state(func(b *lease.Block) { _ = b.TakeOver(self(), b.Addr(othersPinned), web(othersPinned)) }),
		"take over and unmark": state(func(b *lease.Block) { _ = b.TakeOver(self(), b.Addr(othersMarked), web(othersMarked)) }),
		"take over from none":  state(func(b *lease.Block) { _ = b.TakeOver(self(), b.Addr(pinned), web(pinned)) }),
		"pin":                  state(func(b *lease.Block) { _ = b.Pin(self().UID, b.Addr(ownFree), web(ownFree)) }),
		"mark":                 state(func(b *lease.Block) { _ = b.MarkReleasing(b.Addr(ownPinned), web(ownPinned)) }),
		"unmark":               state(func(b *lease.Block) { _ = b.Unmark(b.Addr(ownMarked), web(ownMarked)) }),
		"unpin":                state(func(b *lease.Block) { _ = b.Unpin(b.Addr(ownMarked), web(ownMarked)) }),
		"ask for a leased address": state(func(b *lease.Block) {
			b.Choose(self(), b.Addr(othersFree), lease.Identity{Namespace: "default", Pod: "new", Interface: "eth0", Kind: lease.KindPod}, true)
		}),
		"tell its address":                  object(func(o *v1alpha1.IPBlock) { o.Labels[v1alpha1.LesseeLabelPrefix+self().UID] = "192.0.2.1" }),
		"route its own and free addresses":  object(func(o *v1alpha1.IPBlock) { o.Labels[v1alpha1.RoutedLabel] = "1239" }),
		"get an address that was asked for": state(func(b *lease.Block) { b.Choose(self(), b.Addr(ofPod), b.Pins[5].Identity, true) }),
		"hold": state(func(b *lease.Block) {
			b.Hold(b.Addr(free), lease.Identity{Namespace: "default", Pod: "old", Interface: "eth0", Kind: lease.KindPod})
		}),
	}
}

func TestAgentMayWriteTheLeasesOfItsNode(t *testing.T) {
	policies := chart(t)
	both(t, func(t *testing.T, prefix string) {
		for name, c := range allowedBlocks() {
			if err := policies.Judge(t.Context(), c.write(t, prefix)); err != nil {
				t.Errorf("%s: %v", name, err)
			}
		}
		create := state(func(b *lease.Block) { b.Leases, b.Pins = b.Leases[:1], nil }).write(t, prefix)
		create.Old = nil
		delete(create.New.(*v1alpha1.IPBlock).Labels, "team")
		if err := policies.Judge(t.Context(), create); err != nil {
			t.Errorf("create: %v", err)
		}
	})
}

// forbidden is a write with a part of the message of the rule that refuses it.
type forbidden struct {
	change
	rule string
}

// forbiddenBlocks are writes of blocks that harm other nodes.
func forbiddenBlocks() map[string]forbidden {
	const (
		lease1, one, unpin, pin = "changes no lease of another node", "one pinned address at a time", "removes pins only of addresses", "pins no address that another node"
		form, label, metadata   = "in a lease twice", "have to name the lessees", "adds no finalizer"
	)
	const pod = "pinned to a single pod while another node"
	return map[string]forbidden{
		"end another node's lease": {state(func(b *lease.Block) { b.Fence(other().UID, nil) }), lease1},
		"lease to another node":    {state(func(b *lease.Block) { b.Claim(other(), 1<<free) }), lease1},
		"give an address away":     {state(func(b *lease.Block) { b.Yield(self().UID, 1<<ownFree); b.Claim(other(), 1<<ownFree) }), lease1},
		"rename another node":      {state(func(b *lease.Block) { b.Leases[1].Node.Name = "gone" }), lease1},
		"lease under another name": {state(func(b *lease.Block) { b.Leases[0].Node.Name = "gone" }), lease1},
		"claim a leased address":   {state(func(b *lease.Block) { b.Leases[0].Addrs |= 1 << othersFree; b.Leases[1].Addrs &^= 1 << othersFree }), lease1},
		"take over two": {state(func(b *lease.Block) {
			_ = b.TakeOver(self(), b.Addr(othersPinned), web(othersPinned))
			_ = b.TakeOver(self(), b.Addr(pinned), web(pinned))
		}), one},
		"take over for another identity": {state(func(b *lease.Block) {
			_ = b.TakeOver(self(), b.Addr(othersPinned), web(othersPinned))
			b.Pins[2].Identity = web(0)
		}), unpin},
		"take over and mark": {state(func(b *lease.Block) {
			_ = b.TakeOver(self(), b.Addr(othersPinned), web(othersPinned))
			b.Pins[2].Releasing = true
		}), unpin},
		"take over and unpin": {state(func(b *lease.Block) {
			_ = b.TakeOver(self(), b.Addr(othersPinned), web(othersPinned))
			b.Pins = append(b.Pins[:2:2], b.Pins[3:]...)
		}), unpin},
		"take over what a single pod waits for": {state(func(b *lease.Block) { _ = b.TakeOver(self(), b.Addr(othersOfPod), b.Pins[6].Identity) }), pod},
		"unpin in one step":                     {state(func(b *lease.Block) { b.Pins = b.Pins[1:] }), unpin},
		"pin to another identity":               {state(func(b *lease.Block) { b.Pins[1].Identity = web(0) }), unpin},
		"mark another node's pin":               {state(func(b *lease.Block) { b.Pins[2].Releasing = true }), unpin},
		"unmark another node's pin":             {state(func(b *lease.Block) { b.Pins[3].Releasing = false }), unpin},
		"unpin another node's address": {state(func(b *lease.Block) {
			_ = b.Unpin(b.Addr(othersMarked), web(othersMarked))
		}), unpin},
		"unpin an address without lessee": {state(func(b *lease.Block) { _ = b.Drop(b.Addr(ofPod), b.Pins[5].Identity) }), unpin},
		"pin another node's address":      {state(func(b *lease.Block) { b.Hold(b.Addr(othersFree), web(0)) }), pin},
		"pin with a mark":                 {state(func(b *lease.Block) { b.Hold(b.Addr(free), web(0)); b.Pins[6].Releasing = true }), pin},
		"lease an address twice": {object(func(o *v1alpha1.IPBlock) {
			o.Spec.Leases[0].Addresses = append(o.Spec.Leases[0].Addresses, o.Spec.Pins[0].Address)
		}), form},
		"lease another node's address twice": {object(func(o *v1alpha1.IPBlock) {
			o.Spec.Leases[1].Addresses = append(o.Spec.Leases[1].Addresses, o.Spec.Pins[2].Address)
		}), lease1},
		"lease a range from its end": {object(func(o *v1alpha1.IPBlock) {
			o.Spec.Leases[0].Addresses = []string{o.Spec.Pins[1].Address + "-" + o.Spec.Pins[0].Address}
		}), "invalid substring range"},
		"pin for no namespace": {state(func(b *lease.Block) {
			b.Pins = append(b.Pins, lease.Pin{Addr: b.Addr(free), Identity: lease.Identity{Pod: "x", Interface: "eth0"}})
		}), form},
		"pin for no interface": {state(func(b *lease.Block) {
			b.Pins = append(b.Pins, lease.Pin{Addr: b.Addr(free), Identity: lease.Identity{Namespace: "default", Pod: "x"}})
		}), form},
		"hide a block":                 {object(func(o *v1alpha1.IPBlock) { delete(o.Labels, v1alpha1.LesseeLabelPrefix+other().UID) }), label},
		"show a block":                 {object(func(o *v1alpha1.IPBlock) { o.Labels[v1alpha1.LesseeLabelPrefix+"uid-c"] = "" }), label},
		"route another node's address": {object(func(o *v1alpha1.IPBlock) { o.Labels[v1alpha1.RoutedLabel] = "36" }), "has to stay as it is"},
		"reach another node elsewhere": {object(func(o *v1alpha1.IPBlock) { o.Labels[v1alpha1.LesseeLabelPrefix+other().UID] = "192.0.2.1" }), "tells only of its own node"},
		"label a block":                {object(func(o *v1alpha1.IPBlock) { o.Labels["app.kubernetes.io/instance"] = "pruned" }), metadata},
		"annotate a block":             {object(func(o *v1alpha1.IPBlock) { o.Annotations["x"] = "y" }), metadata},
		"remove a label of a block":    {object(func(o *v1alpha1.IPBlock) { delete(o.Labels, "team") }), metadata},
		"change a label of a block":    {object(func(o *v1alpha1.IPBlock) { o.Labels["team"] = "other" }), metadata},
		"hold a block":                 {object(func(o *v1alpha1.IPBlock) { o.Finalizers = []string{"x/y"} }), metadata},
		"have a block collected": {object(func(o *v1alpha1.IPBlock) {
			o.OwnerReferences = []metav1.OwnerReference{{APIVersion: "v1", Kind: "Pod", Name: "gone", UID: "gone"}}
		}), "has no owner"},
	}
}

func TestAgentMayNotWriteTheLeasesOfAnotherNode(t *testing.T) {
	policies := chart(t)
	both(t, func(t *testing.T, prefix string) {
		for name, f := range forbiddenBlocks() {
			refusedBy(t, name, policies.Judge(t.Context(), f.write(t, prefix)), f.rule)
		}
	})
}

// An administrator may have written the addresses of a lease one by one.
func TestAgentMayWriteRangesInTheirUsualForm(t *testing.T) {
	policies := chart(t)
	w := state(func(b *lease.Block) { b.Claim(self(), 1<<free) }).write(t, "10.6.168.96/28")
	w.Old.(*v1alpha1.IPBlock).Spec.Leases[1].Addresses = []string{"10.6.168.102", "10.6.168.100", "10.6.168.106", "10.6.168.101"}
	if err := policies.Judge(t.Context(), w); err != nil {
		t.Error(err)
	}
}

// refusedBy fails unless a write was refused by the rule.
func refusedBy(t *testing.T, name string, err error, rule string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), rule) {
		t.Errorf("%s: %v, want a refusal with %q", name, err, rule)
	}
}

func TestTokenWithoutItsNodeMayWriteNothing(t *testing.T) {
	policies := chart(t)
	c := state(func(b *lease.Block) { b.Claim(self(), 1<<free) })
	w := c.write(t, "10.6.168.96/28")
	w.Node = ""
	if err := policies.Judge(t.Context(), w); err == nil || !strings.Contains(err.Error(), "names no node") {
		t.Errorf("a token of no pod: %v", err)
	}
	w = c.write(t, "10.6.168.96/28")
	w.UID = "uid-of-an-earlier-node"
	refusedBy(t, "a token of an earlier Node", policies.Judge(t.Context(), w), "changes no lease of another node")
	w.Account = Namespace + ":holdfast-controller"
	if err := policies.Judge(t.Context(), w); err != nil {
		t.Errorf("the controller: %v", err)
	}
}

// fullest returns a take-over in a block whose addresses are all pinned, and leased to as many nodes.
func fullest(t testing.TB) Write {
	b, err := lease.NewBlock(netip.MustParsePrefix("fd00::/124"))
	if err != nil {
		t.Fatal(err)
	}
	for o := range lease.Size {
		b.Claim(lease.Node{Name: fmt.Sprint("node-", o), UID: fmt.Sprintf("7d3f0c5e-0000-4000-8000-%012d", o)}, 1<<o)
		b.Hold(b.Addr(o), web(o))
	}
	w := state(func(*lease.Block) {}).write(t, "fd00::/124")
	w.Old = encode(&b)
	if err := b.TakeOver(self(), b.Addr(3), web(3)); err != nil {
		t.Fatal(err)
	}
	w.New = encode(&b)
	return w
}

// The schema refuses such a block too, but the policy finds pins by their address and must not rely on that.
func TestAgentMayNotPinAnAddressTwice(t *testing.T) {
	twice := object(func(o *v1alpha1.IPBlock) {
		second := o.Spec.Pins[2]
		second.Pod = "default/other"
		o.Spec.Pins = append(o.Spec.Pins, second)
	})
	refusedBy(t, "a second pin", chart(t).Judge(t.Context(), twice.write(t, "10.6.168.96/28")), "has two pins")
}

func TestPoliciesAffordTheFullestBlock(t *testing.T) {
	if err := chart(t).Judge(t.Context(), fullest(t)); err != nil {
		t.Error(err)
	}
}

// BenchmarkIPBlock is what the policy adds to a write of a block.
func BenchmarkIPBlock(b *testing.B) {
	policies := chart(b)
	for name, w := range map[string]Write{
		"claim":                          state(func(b *lease.Block) { b.Claim(self(), 1<<free) }).write(b, "10.6.168.96/28"),
		"take-over-in-the-fullest-block": fullest(b),
	} {
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				if err := policies.Judge(b.Context(), w); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
