package agent

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/holdfast-ipam/holdfast/agent/journal"
	"github.com/holdfast-ipam/holdfast/cni"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/daemon"
	"github.com/holdfast-ipam/holdfast/lease"
	"github.com/holdfast-ipam/holdfast/lease/leasetest"
	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

// claim leases three addresses of a block to the agent's node, and returns the
// stored block.
func claim(t *testing.T, a *Agent, cidr string) lease.Block {
	t.Helper()
	b, err := lease.NewBlock(netip.MustParsePrefix(cidr))
	if err != nil {
		t.Fatal(err)
	}
	b.Claim(a.node, 0b1110)
	if b, err = a.Cluster.PutBlock(t.Context(), b); err != nil {
		t.Fatal(err)
	}
	return b
}

// endLease ends the node's lease in a block, as the fencer does.
func endLease(ctx context.Context, a *Agent, b lease.Block) error {
	b.Fence(a.node.UID, nil)
	_, err := a.Cluster.PutBlock(ctx, b)
	return err
}

func TestNodeThatIsTrustedAgainOutrunsWhatWasJudgedBefore(t *testing.T) {
	s := startServer(t)
	s.node(t, "outruns")
	clock := newTestTime()
	a := s.agent(t, "outruns", clock)
	block := claim(t, a, "10.1.0.0/28")
	for _, when := range []string{"when it starts", "when it was cut off for long"} {
		judged, err := a.Cluster.Block(t.Context(), block.Name())
		if err != nil {
			t.Fatal(err)
		}
		learn(t, a)
		beat(t, a)
		if err := a.lessee.Ready(); err != nil {
			t.Fatalf("%s, a node in order is not ready: %v", when, err)
		}
		if err := endLease(t.Context(), a, judged); !errors.Is(err, lease.ErrConflict) {
			t.Errorf("%s, the end of a lease judged before lands afterwards (%v)", when, err)
		}
		if got := len(a.lessee.Free()); got != 3 {
			t.Errorf("%s, %d addresses are free here, want 3", when, got)
		}
		clock.pass(a.config.HoldDown.Duration)
	}
}

func TestNodeThatIsTrustedAgainKnowsWhatItLost(t *testing.T) {
	s := startServer(t)
	s.node(t, "relearns")
	clock := newTestTime()
	a := s.agent(t, "relearns", clock)
	claim(t, a, "10.2.0.0/28")
	learn(t, a)
	beat(t, a)
	clock.pass(a.config.HoldDown.Duration)
	// Its watch does not tell.
	b, err := a.Cluster.Block(t.Context(), lease.Name(netip.MustParsePrefix("10.2.0.0/28")))
	if err == nil {
		err = endLease(t.Context(), a, b)
	}
	if err != nil {
		t.Fatal(err)
	}
	if err := a.lessee.Ready(); !errors.Is(err, lessee.ErrCutOff) {
		t.Errorf("after a hold-down without a heartbeat: %v", err)
	}
	beat(t, a)
	if free := a.lessee.Free(); len(free) > 0 || a.lessee.Ready() != nil {
		t.Errorf("ready (%v) with addresses that are leased to nobody: %v", a.lessee.Ready(), free)
	}
}

func TestNodeIsNotTrustedBeforeItHasLearnedItsLeases(t *testing.T) {
	s := startServer(t)
	s.node(t, "learning")
	a := s.agent(t, "learning", newTestTime())
	pause, err := a.heartbeat.beat(t.Context())
	if until := a.lessee.TrustedUntil(); !until.IsZero() || err != nil || pause != heartbeatRetryPause {
		t.Errorf("trusted until %s, next beat in %s, %v", until, pause, err)
	}
	learn(t, a)
	beat(t, a)
	if err := a.lessee.Ready(); err != nil {
		t.Error(err)
	}
}

func TestNodeOutOfServiceIsNotTrusted(t *testing.T) {
	s := startServer(t)
	node := s.node(t, "lost")
	node.Spec.Taints = []corev1.Taint{{Key: corev1.TaintNodeOutOfService, Effect: corev1.TaintEffectNoExecute}}
	if _, err := s.kube.CoreV1().Nodes().Update(t.Context(), node, metav1.UpdateOptions{}); err != nil {
		t.Fatal(err)
	}
	a := s.agent(t, "lost", newTestTime())
	learn(t, a)
	beat(t, a)
	if until := a.lessee.TrustedUntil(); !until.IsZero() {
		t.Errorf("trusted until %s", until)
	}
}

func TestRecreatedNodeEndsTheAgentOfTheNodeBefore(t *testing.T) {
	s := startServer(t)
	s.node(t, "recreated")
	a := s.agent(t, "recreated", newTestTime())
	learn(t, a)
	beat(t, a)
	until := a.lessee.TrustedUntil()
	follow(t, a.ownNode.Informer)
	again := giveAddress(t, a, "10.40.0.1-10.40.0.9")
	if _, err := a.handleCNIAdd(t.Context(), again); err != nil {
		t.Fatal(err)
	}
	if err := s.kube.CoreV1().Nodes().Delete(t.Context(), "recreated", metav1.DeleteOptions{}); err != nil {
		t.Fatal(err)
	}
	if _, err := a.heartbeat.beat(t.Context()); err == nil {
		t.Error("the agent of a node without object goes on")
	}
	s.node(t, "recreated")
	if _, err := a.heartbeat.beat(t.Context()); err == nil || !a.lessee.TrustedUntil().Equal(until) {
		t.Errorf("the agent of a node that was made anew goes on: %v, trusted until %s and then %s", err, until, a.lessee.TrustedUntil())
	}
	within(t, func() string {
		if node := a.ownNode.Cached(); node == nil || string(node.UID) == a.node.UID {
			return "the agent has not heard of the new node"
		}
		return ""
	})
	// Until it ends, it answers no pod, not even one that its journal knows.
	if got, err := a.handleCNIAdd(t.Context(), again); err == nil {
		t.Errorf("a pod is answered with %+v", got)
	}
}

// giveAddress gives an address to a pod, and returns what the pod's ADD asks then.
func giveAddress(t *testing.T, a *Agent, ranges string) *cni.AddRequest {
	t.Helper()
	p := detailed(t, ranges)
	q := &cni.AddRequest{Network: "net",
		ContainerID: "c", Interface: "eth0", Pod: cni.Pod{Namespace: "default", Name: "holds", UID: "u"}}
	_, err := leasetest.Ask{
		Owner: sandboxOf(q.Attachment).Owner, Container: q.ContainerID, Network: q.Network,
		Namespace: q.Pod.Namespace, Pod: q.Pod.Name, Families: [][]lessee.Pool{{p}},
	}.Of(t.Context(), a.lessee)
	if err != nil {
		t.Fatal(err)
	}
	return q
}

// onLog is a log of which only is known when it was written to.
type onLog func()

func (f onLog) Write(line []byte) (int, error) { f(); return len(line), nil }

func TestNodeWithoutObjectDoesNotGoByItsJournal(t *testing.T) {
	s := startServer(t)
	// The agent says what it does after its first look: then that is enough.
	ctx, cancel := context.WithCancel(t.Context())
	d := connected(t, s.config, daemon.Options{NodeName: "deleted"}, time.Now)
	d.Log = slog.New(slog.NewTextHandler(onLog(cancel), nil))
	a := New(d, Options{Options: d.Options, Journal: filepath.Join(t.TempDir(), "journal.db")}, daemon.DefaultConfig())
	disk, _, err := journal.Open(a.options.Journal, "uid-of-the-deleted")
	if err != nil {
		t.Fatal(err)
	}
	if err := disk.Close(); err != nil {
		t.Fatal(err)
	}
	if err := a.resolveNodeUID(ctx); err == nil {
		t.Errorf("went by the journal of a node that is deleted: %+v", a.node)
	}
	s.node(t, "deleted")
	if err := a.resolveNodeUID(t.Context()); err != nil || a.node.UID == "uid-of-the-deleted" {
		t.Errorf("the node that was made anew is taken for %+v, %v", a.node, err)
	}
}

// acquire has the agent assign an address of the range to a pod's interface.
func acquire(t *testing.T, a *Agent, pod *corev1.Pod, ranges string) netip.Addr {
	t.Helper()
	p := detailed(t, ranges)
	entries, err := leasetest.Ask{
		Owner:     lessee.Owner{PodUID: string(pod.UID), Interface: "eth0"},
		Container: "sandbox-of-" + pod.Name, Namespace: pod.Namespace, Pod: pod.Name,
		Families: [][]lessee.Pool{{p}},
	}.Of(t.Context(), a.lessee)
	if err != nil {
		t.Fatal(err)
	}
	return entries[0].Addr
}

// has reports whether the agent knows the address as the pod's.
func has(a *Agent, pod *corev1.Pod, addr netip.Addr) bool {
	return a.lessee.Has(lessee.Sandbox{
		Owner: lessee.Owner{PodUID: string(pod.UID), Interface: "eth0"}, Container: "sandbox-of-" + pod.Name,
	}, addr)
}

func TestPodThatTheWatchHasLostKeepsItsAddress(t *testing.T) {
	s := startServer(t)
	s.node(t, "forgetful")
	clock := newTestTime()
	a := s.agent(t, "forgetful", clock)
	learn(t, a)
	beat(t, a)
	pod := s.pod(t, "lives-on", "forgetful")
	follow(t, a.pods.Informer)
	addr := acquire(t, a, pod, "10.3.0.1-10.3.0.3")
	clock.pass(minLeakedAddressAge + time.Second)
	if err := a.pods.Informer.GetStore().Delete(pod); err != nil {
		t.Fatal(err)
	}
	if err := a.leaks.check(t.Context()); err != nil {
		t.Fatal(err)
	}
	clock.pass(defaultGracePeriod + podTearDownTimeMargin)
	if err := a.leaks.check(t.Context()); err != nil || !has(a, pod, addr) {
		t.Errorf("a pod that lives lost %s to a watch that lost the pod, %v", addr, err)
	}
	s.deletePod(t, "lives-on")
	// On its way out the pod may show in the watch once more.
	for deadline := time.Now().Add(time.Minute); has(a, pod, addr); <-time.After(10 * time.Millisecond) {
		clock.pass(time.Second)
		if err := a.leaks.check(t.Context()); err != nil || time.Now().After(deadline) {
			t.Fatalf("a pod that is gone keeps %s, %v", addr, err)
		}
	}
}

func TestBlockThatTheWatchReportsGoneIsReadBeforeItIsForgotten(t *testing.T) {
	s := startServer(t)
	s.node(t, "unlabelled")
	a := s.agent(t, "unlabelled", newTestTime())
	block := claim(t, a, "10.4.0.0/28")
	learn(t, a)
	beat(t, a)
	pod := s.pod(t, "holder", "unlabelled")
	addr := acquire(t, a, pod, "10.4.0.1-10.4.0.3")
	follow(t, a.blocks.informer)
	if err := a.blocks.watch(t.Context()); err != nil {
		t.Fatal(err)
	}
	handled := func() { // the agent kicks itself after each event
		t.Helper()
		select {
		case <-a.leaseLoop.wake:
		case <-time.After(time.Minute):
			t.Fatal("the watch does not tell")
		}
	}
	handled()
	// Removing the label makes the block vanish from the watch.
	unlabel := fmt.Sprintf(`{"metadata":{"labels":{%q:null}}}`, cluster.BlockSelectorForNode(a.node.UID))
	if _, err := a.Kinds.IPBlocks().Patch(t.Context(), block.Name(), types.MergePatchType, []byte(unlabel), metav1.PatchOptions{}); err != nil {
		t.Fatal(err)
	}
	handled()
	if leasing := a.lessee.Leasing(); !slices.Contains(leasing, block.Prefix()) || !has(a, pod, addr) {
		t.Errorf("leasing %v, has %s: %t", leasing, addr, has(a, pod, addr))
	}
}

func TestEarlierPodsAgentLeavesTheEndpointToTheLaterPod(t *testing.T) {
	s := startServer(t)
	s.node(t, "earlier")
	s.node(t, "later")
	old, young := s.agent(t, "earlier", newTestTime()), s.agent(t, "later", newTestTime())
	for _, a := range []*Agent{old, young} {
		learn(t, a)
		beat(t, a)
	}
	earlier := s.pod(t, "moves", "earlier")
	acquire(t, old, earlier, "10.5.0.1-10.5.0.3")
	s.deletePod(t, "moves")
	later := s.pod(t, "moves", "later")
	addr := acquire(t, young, later, "10.5.1.1-10.5.1.3")
	for _, put := range []struct {
		*Agent
		*corev1.Pod
	}{{old, earlier}, {young, later}} {
		// Each agent's watch shows its own pod.
		if err := put.pods.Informer.GetStore().Add(put.Pod); err != nil {
			t.Fatal(err)
		}
	}
	for _, a := range []*Agent{young, old} {
		if err := a.endpoints.Write(t.Context(), "default/moves"); err != nil {
			t.Fatal(err)
		}
	}
	e, err := old.Cluster.Endpoint(t.Context(), "default", "moves")
	if err != nil || e.PodUID != string(later.UID) || len(e.Addresses) != 1 || e.Addresses[0].Addr != addr {
		t.Errorf("the endpoint says %+v, %v, want what the later pod has, %s", e, err, addr)
	}
}

func TestAddOfAnEarlierPodIsRefused(t *testing.T) {
	s := startServer(t)
	s.node(t, "repeats")
	a := s.agent(t, "repeats", newTestTime())
	follow(t, a.pods.Informer)
	now := s.pod(t, "again", "repeats")
	_, err := a.pods.ForAdd(t.Context(), cni.Pod{Namespace: "default", Name: "again", UID: "of-an-earlier-pod"})
	if refusal := new(cni.Error); !errors.As(err, &refusal) {
		t.Errorf("an ADD of an earlier pod is taken for the later one's: %v", err)
	}
	found, err := a.pods.ForAdd(t.Context(), cni.Pod{Namespace: "default", Name: "again", UID: string(now.UID)})
	if err != nil || found.UID != now.UID {
		t.Errorf("found %+v, %v", found, err)
	}
}

func TestStatusOfPodsTellsWhatALostJournalKnew(t *testing.T) {
	s := startServer(t)
	s.node(t, "new-disk")
	a := s.agent(t, "new-disk", newTestTime())
	claim(t, a, "10.8.0.0/28")
	claim(t, a, "10.8.0.16/28")
	for name, ip := range map[string]string{"runs-alone": "10.8.0.1", "runs-on": "10.8.0.2", "has-ended": "10.8.0.17"} {
		pod := s.pod(t, name, "new-disk")
		pod.Status.PodIPs = []corev1.PodIP{{IP: ip}}
		pod.Status.PodIP = ip
		if name == "has-ended" {
			pod.Status.Phase = corev1.PodSucceeded
			for _, c := range pod.Spec.Containers {
				pod.Status.ContainerStatuses = append(pod.Status.ContainerStatuses, corev1.ContainerStatus{
					Name: c.Name, State: corev1.ContainerState{Terminated: &corev1.ContainerStateTerminated{}},
				})
			}
		}
		if _, err := s.kube.CoreV1().Pods("default").UpdateStatus(t.Context(), pod, metav1.UpdateOptions{}); err != nil {
			t.Fatal(err)
		}
	}
	// What pool it is of only that tells which an earlier pod of the name left:
	// there is no such pool any more.
	detail := json.RawMessage(`{"pool":"gone","prefix":"10.8.0.2/16"}`)
	if _, err := a.Cluster.PutEndpoint(t.Context(), lease.Endpoint{Namespace: "default", Pod: "runs-on", PodUID: "earlier", Node: "new-disk", Addresses: []lease.EndpointAddress{
		{Interface: "eth0", Addr: netip.MustParseAddr("10.8.0.2"), Detail: detail}, {Interface: "net1", Addr: netip.MustParseAddr("10.8.0.3"), Detail: detail},
	}}); err != nil {
		t.Fatal(err)
	}
	// It has an address that the status of one which has ended still tells of.
	heir := s.pod(t, "heir", "new-disk")
	if _, err := a.Cluster.PutEndpoint(t.Context(), lease.Endpoint{Namespace: "default", Pod: heir.Name, PodUID: string(heir.UID), Node: "new-disk", Addresses: []lease.EndpointAddress{
		{Interface: "net1", Addr: netip.MustParseAddr("10.8.0.17"), Detail: detail},
	}}); err != nil {
		t.Fatal(err)
	}
	follow(t, a.pools.informer) // and no watch shows the pods yet
	if err := a.loadLeases(t.Context(), true); err != nil {
		t.Fatal(err)
	}
	state := map[netip.Addr]lessee.State{}
	for _, e := range a.lessee.Entries() {
		state[e.Addr] = e.State
		if e.Pod == "runs-on" && e.Detail == nil {
			t.Errorf("nothing tells of what pool %s is, which an endpoint names", e.Addr)
		}
		if e.Pod == "has-ended" {
			t.Errorf("%s is for %s, which has ended, and not for %s", e.Addr, e.Pod, heir.Name)
		}
	}
	want := map[netip.Addr]lessee.State{
		netip.MustParseAddr("10.8.0.1"):  lessee.Assigned,
		netip.MustParseAddr("10.8.0.2"):  lessee.Assigned,
		netip.MustParseAddr("10.8.0.3"):  lessee.Cooling,
		netip.MustParseAddr("10.8.0.17"): lessee.Assigned,
		netip.MustParseAddr("10.8.0.18"): lessee.Cooling,
		netip.MustParseAddr("10.8.0.19"): lessee.Cooling,
	}
	if diff := cmp.Diff(want, state, cmp.Comparer(func(x, y netip.Addr) bool { return x == y })); diff != "" {
		t.Errorf("after the journal was lost (-want +got):\n%s", diff)
	}
}
