package agent

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/rest"

	"github.com/holdfast-ipam/holdfast/cni"
	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/controller/gc"
	"github.com/holdfast-ipam/holdfast/internal/feature/machines"
	"github.com/holdfast-ipam/holdfast/internal/ipam/keep"
	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
	"github.com/holdfast-ipam/holdfast/lease"
	"github.com/holdfast-ipam/holdfast/lease/leasetest"
	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

// life is an agent on a node of its own, with the watches that tell it of pods
// and endpoints, and the clock that it goes by.
type life struct {
	*Agent
	s     *realServer
	clock *testTime
	disk  *leasetest.Disk
	end   func()
}

// begin starts the agent of a node.
func (s *realServer) begin(t *testing.T, node string, disk *leasetest.Disk) *life {
	t.Helper()
	l := &life{s: s, clock: newTestTime(), disk: disk}
	l.Agent = s.agentWith(t, node, l.clock, disk)
	learn(t, l.Agent)
	beat(t, l.Agent)
	follow(t, l.pods.Informer)
	follow(t, l.pools.informer)
	follow(t, l.pools.reservedIPs)
	follow(t, l.namespaces)
	ctx, cancel := context.WithCancel(t.Context())
	if err := errors.Join(l.watchPods(ctx), l.endpoints.RefillCacheFromList(ctx)); err != nil {
		t.Fatal(err)
	}
	var running sync.WaitGroup
	running.Go(func() { l.endpoints.Run(ctx) })
	l.end = sync.OnceFunc(func() { cancel(); running.Wait() })
	t.Cleanup(l.end)
	for _, e := range l.lessee.Entries() {
		l.endpoints.Enqueue(e.Namespace, e.Pod)
	}
	return l
}

// writeEndpoint returns when the agent has written an endpoint. Its own worker may write the same one meanwhile.
func (l *life) writeEndpoint(t *testing.T, name string) {
	t.Helper()
	within(t, func() string {
		switch err := l.endpoints.Write(t.Context(), "default/"+name); {
		case errors.Is(err, lease.ErrConflict):
			return err.Error()
		case err != nil:
			t.Fatal(err)
		}
		return ""
	})
}

// bear creates a pod on the agent's node: one of the StatefulSet of the
// name's first part, or of nothing, with forty seconds to end in.
func (l *life) bear(t *testing.T, name string, sticky bool) *corev1.Pod {
	t.Helper()
	return l.create(t, l.podOf(name, sticky))
}

// podOf returns the pod that bear creates.
func (l *life) podOf(name string, sticky bool) *corev1.Pod {
	grace, controller := int64(40), true
	pod := &corev1.Pod{
		Name: name,
		Spec: corev1.PodSpec{
			NodeName: l.node.Name, Containers: []corev1.Container{{Name: "c", Image: "nginx"}},
			TerminationGracePeriodSeconds: &grace, RestartPolicy: corev1.RestartPolicyNever,
		},
	}
	if set, _, ok := identity.SplitStatefulSetPodName(name); ok && sticky {
		pod.OwnerReferences = []metav1.OwnerReference{{
			APIVersion: appsv1.SchemeGroupVersion.String(), Kind: "StatefulSet", Name: set, UID: "set", Controller: &controller,
		}}
	}
	return pod
}

// create creates a pod and waits for the watch.
func (l *life) create(t *testing.T, pod *corev1.Pod) *corev1.Pod {
	t.Helper()
	pod, err := l.s.kube.CoreV1().Pods("default").Create(t.Context(), pod, metav1.CreateOptions{})
	if err != nil {
		t.Fatal(err)
	}
	within(t, func() string {
		if _, ok := l.pods.Cached("default", pod.Name); !ok {
			return "the watch does not show " + pod.Name
		}
		return ""
	})
	return pod
}

func (l *life) sandbox(pod *corev1.Pod) cni.Attachment {
	return cni.Attachment{
		ContainerID: "sandbox-of-" + pod.Name, Interface: "eth0",
		Pod: cni.Pod{Namespace: pod.Namespace, Name: pod.Name, UID: string(pod.UID)},
	}
}

// give has the agent assign an address of the range to the pod, and waits for
// the endpoint.
func (l *life) give(t *testing.T, pod *corev1.Pod, ranges string, changes ...func(*leasetest.Ask)) netip.Addr {
	t.Helper()
	p := detailed(t, ranges)
	beat(t, l.Agent) // the clock may have been put forward
	r := leasetest.Ask{Request: withAddressOwnerFromPod(newLeaseRequest(&cni.AddRequest{Attachment: l.sandbox(pod), Network: "net"}), l.decodePod(pod))}
	r.Families = [][]lessee.Pool{{p}}
	for _, change := range changes {
		change(&r)
	}
	entries, err := r.Of(t.Context(), l.lessee)
	if err != nil {
		t.Fatal(err)
	}
	l.endpoints.Enqueue(pod.Namespace, pod.Name)
	l.hasEndpoint(t, pod, entries[0].Addr)
	return entries[0].Addr
}

// hasEndpoint waits for the endpoint of a pod to say what it has.
func (l *life) hasEndpoint(t *testing.T, pod *corev1.Pod, addr netip.Addr) {
	t.Helper()
	within(t, func() string {
		e, err := l.Cluster.Endpoint(t.Context(), pod.Namespace, l.addressOwnerOfPod(pod).Name)
		if err != nil {
			return err.Error()
		}
		names := slices.ContainsFunc(e.Of("eth0"), func(a lease.EndpointAddress) bool { return a.Addr == addr })
		if !names || e.PodUID != string(pod.UID) || e.Node != l.node.Name || e.Sticky != l.addressOwnerOfPod(pod).Sticky {
			return fmt.Sprintf("the endpoint says %+v, want %s of %s", e, addr, pod.UID)
		}
		return ""
	})
}

func (l *life) hasNoEndpoint(t *testing.T, name string) {
	t.Helper()
	within(t, func() string {
		e, err := l.Cluster.Endpoint(t.Context(), "default", name)
		if !errors.Is(err, lease.ErrNotFound) {
			return fmt.Sprintf("there is an endpoint: %+v, %v", e, err)
		}
		return ""
	})
}

// misses has the agent list its endpoints until the cache that is asked has heard
// of a deletion, and the endpoint is there again.
func (l *life) misses(t *testing.T, pod *corev1.Pod, addr netip.Addr) {
	t.Helper()
	within(t, func() string {
		if err := l.endpoints.RefillCacheFromList(t.Context()); err != nil {
			return err.Error()
		}
		if _, err := l.Cluster.Endpoint(t.Context(), pod.Namespace, pod.Name); err != nil {
			return err.Error()
		}
		return ""
	})
	l.hasEndpoint(t, pod, addr)
}

// deleteEndpoint deletes an endpoint, as a user may.
func (s *realServer) deleteEndpoint(t *testing.T, a *Agent, name string) {
	t.Helper()
	if err := a.Kinds.Endpoints("default").Delete(t.Context(), name, metav1.DeleteOptions{}); err != nil {
		t.Fatal(err)
	}
}

// state returns what the journal says of an address.
func (l *life) state(addr netip.Addr) lessee.State {
	for _, e := range l.lessee.Entries() {
		if e.Addr == addr {
			return e.State
		}
	}
	return ""
}

// collector judges as the controller does, by a StatefulSet of one replica.
func (l *life) collector() *gc.Collector {
	return &gc.Collector{
		Cluster: l.Cluster,
		StatefulSet: func(context.Context, string, string) (keep.StatefulSet, error) {
			return keep.StatefulSet{Replicas: 1}, nil
		},
		Kinds: []gc.OwnerKind{machines.OwnerKind(l.Kube.REST(), true, nil)},
	}
}

// keepsPin has every pin of an address's block judged, and fails if the
// address is not pinned afterwards.
func (l *life) keepsPin(t *testing.T, addr netip.Addr) {
	t.Helper()
	name := lease.Name(lease.BlockOf(addr))
	if _, err := l.collector().RemoveUnneededPins(t.Context(), name, nil); err != nil {
		t.Fatal(err)
	}
	b, err := l.Cluster.Block(t.Context(), name)
	if err != nil {
		t.Fatal(err)
	}
	if _, ok := b.PinAt(addr); !ok {
		t.Errorf("%s is not pinned any more", addr)
	}
}

// status changes what the kubelet says of a pod.
func (l *life) status(t *testing.T, pod *corev1.Pod, phase corev1.PodPhase) {
	t.Helper()
	next := pod.DeepCopy()
	next.Status.Phase = phase
	if phase == corev1.PodSucceeded || phase == corev1.PodFailed {
		next.Status.ContainerStatuses = []corev1.ContainerStatus{{
			Name: "c", State: corev1.ContainerState{Terminated: &corev1.ContainerStateTerminated{}},
		}}
	}
	if _, err := l.s.kube.CoreV1().Pods("default").UpdateStatus(t.Context(), next, metav1.UpdateOptions{}); err != nil {
		t.Fatal(err)
	}
	within(t, func() string {
		if seen, ok := l.pods.Cached("default", pod.Name); !ok || seen.Status.Phase != phase {
			return fmt.Sprintf("the watch shows no pod of phase %s: %+v", phase, seen)
		}
		return ""
	})
}

// vanish deletes a pod's object at once, and waits for the watch.
func (l *life) vanish(t *testing.T, name string) {
	t.Helper()
	l.s.deletePod(t, name)
	within(t, func() string {
		if _, ok := l.pods.Cached("default", name); ok {
			return "the watch still shows " + name
		}
		return ""
	})
}

func (l *life) stop(t *testing.T, pod *corev1.Pod) {
	t.Helper()
	if _, err := l.handleCNIDel(t.Context(), &cni.DelRequest{Attachment: l.sandbox(pod)}); err != nil {
		t.Fatal(err)
	}
}

// dualStack is the status of the endpoint of a pod with addresses from two
// pools, of which one has a gateway and a route.
const dualStack = `{"current":{"uid":"UID","node":"shapes","ips":[{"interface":"eth0",` +
	`"ipv4":"10.31.0.1/16","ipv6":"fd00:31::1/64","ipv4Pool":"shape4","ipv6Pool":"shape6",NETWORK"vlan":0,` +
	`"ipv4Gateway":"10.31.255.254","cleanGateway":false,"routes":[{"dst":"10.99.0.0/16","gw":"10.31.0.254"}]}]},` +
	`"ownerControllerType":"KIND","ownerControllerName":"OWNER"}`

func TestEndpointLooksAsSpiderpoolsDoes(t *testing.T) {
	s := startServer(t)
	s.node(t, "shapes")
	l := s.begin(t, "shapes", leasetest.NewDisk(nil))
	four := &v2beta1.SpiderIPPool{Name: "shape4", Spec: v2beta1.IPPoolSpec{
		Subnet: "10.31.0.0/16", IPs: []string{"10.31.0.1"}, Gateway: "10.31.255.254",
		Routes: []v2beta1.Route{{Dst: "10.99.0.0/16", Gw: "10.31.0.254"}},
	}}
	six := &v2beta1.SpiderIPPool{Name: "shape6", Spec: v2beta1.IPPoolSpec{
		Subnet: "fd00:31::/64", IPs: []string{"fd00:31::1"},
	}}
	apitest.SetSurveyed(four)
	apitest.SetSurveyed(six)
	families, err := l.demand.poolsByFamily(selection.SelectedPools{IPv4: []*v2beta1.SpiderIPPool{four}, IPv6: []*v2beta1.SpiderIPPool{six}}, cluster.AddressUse{})
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct{ name, kind, owner string }{{"shapes-plain", "Pod", "shapes-plain"}, {"shapes-0", "StatefulSet", "shapes"}} {
		sticky := c.kind == "StatefulSet"
		pod := l.bear(t, c.name, sticky)
		r := leasetest.Ask{Request: withAddressOwnerFromPod(newLeaseRequest(&cni.AddRequest{Attachment: l.sandbox(pod), Network: "net"}), l.decodePod(pod))}
		r.Families = families
		if _, err := r.Of(t.Context(), l.lessee); err != nil {
			t.Fatal(err)
		}
		l.endpoints.Enqueue("default", c.name)
		l.hasEndpoint(t, pod, netip.MustParseAddr("10.31.0.1"))
		network := map[bool]string{true: `"network":"net",`}[sticky] // which only an identity needs
		want := strings.NewReplacer("NETWORK", network, "UID", string(pod.UID), "KIND", c.kind, "OWNER", c.owner).Replace(dualStack)
		var e *v2beta1.SpiderEndpoint
		within(t, func() string { // the placement writes an identity's endpoint first, and the writer completes it
			if e, err = l.Kinds.Endpoints("default").Get(t.Context(), c.name, metav1.GetOptions{}); err != nil {
				return err.Error()
			}
			if diff := cmp.Diff(want, string(apitest.Must[[]byte](t)(json.Marshal(e.Status)))); diff != "" {
				return fmt.Sprintf("status of %s (-want +got):\n%s", c.name, diff)
			}
			return ""
		})
		var owners []metav1.OwnerReference
		if !sticky {
			owners = []metav1.OwnerReference{{APIVersion: "v1", Kind: "Pod", Name: c.name, UID: pod.UID}}
		}
		if diff := cmp.Diff(owners, e.OwnerReferences, cmpopts.EquateEmpty()); diff != "" {
			t.Errorf("owners of %s (-want +got):\n%s", c.name, diff)
		}
		l.stop(t, pod)
		l.clock.pass(time.Minute)
		if err := l.lessee.Tidy(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	var table metav1.Table
	raw, err := s.kube.Discovery().RESTClient().Get().SetHeader("Accept", "application/json;as=Table;v=v1;g=meta.k8s.io").
		AbsPath("/apis/spiderpool.spidernet.io/v2beta1/namespaces/default/spiderendpoints/shapes-0").DoRaw(t.Context())
	if err == nil {
		err = json.Unmarshal(raw, &table)
	}
	if err != nil {
		t.Fatal(err)
	}
	printed := map[string]any{}
	for i, c := range table.ColumnDefinitions {
		if c.Priority == 0 { // others are shown with -o wide
			printed[strings.ToUpper(c.Name)] = table.Rows[0].Cells[i]
		}
	}
	if diff := cmp.Diff(map[string]any{
		"NAME": "shapes-0", "INTERFACE": "eth0", "IPV4POOL": "shape4", "IPV4": "10.31.0.1/16",
		"IPV6POOL": "shape6", "IPV6": "fd00:31::1/64", "NODE": "shapes", "OTHER-INTERFACES": nil, "OTHER-ADDRESSES": nil,
	}, printed); diff != "" {
		t.Errorf("columns (-want +got):\n%s", diff)
	}
}

func TestEndpointDeletedByHandIsWrittenAnewWhenItIsMissed(t *testing.T) {
	s := startServer(t)
	s.node(t, "mends")
	l := s.begin(t, "mends", leasetest.NewDisk(nil))
	for name, sticky := range map[string]bool{"mends-0": true, "mends-plain": false} {
		pod := l.bear(t, name, sticky)
		addr := l.give(t, pod, "10.20.0.1-10.20.0.9")
		for range 2 {
			s.deleteEndpoint(t, l.Agent, name)
			l.misses(t, pod, addr)
		}
		if sticky {
			l.keepsPin(t, addr)
		}
	}
}

// As when the CRDs are deleted: the API server may also refuse the block for longer than an update is repeated.
func TestBlockAndEndpointThatAreDeletedTogetherComeBack(t *testing.T) {
	s := startServer(t)
	s.node(t, "wiped")
	var refuse atomic.Pointer[context.CancelFunc]
	s.config = rest.CopyConfig(s.config)
	s.config.Wrap(func(next http.RoundTripper) http.RoundTripper {
		return apitest.Transport(func(r *http.Request) (*http.Response, error) {
			if giveUp := refuse.Load(); giveUp != nil && r.Method == http.MethodPost && strings.HasSuffix(r.URL.Path, "/ipblocks") {
				(*giveUp)()
				return nil, context.Canceled
			}
			return next.RoundTrip(r)
		})
	})
	l := s.begin(t, "wiped", leasetest.NewDisk(nil))
	pod := l.bear(t, "wiped-0", true)
	addr := l.give(t, pod, "10.219.0.1-10.219.0.9")
	// In the first round, the write that the ADD has queued may bring the endpoint back.
	for _, refused := range []bool{false, false, true} {
		s.deleteEndpoint(t, l.Agent, pod.Name)
		if err := l.Kinds.IPBlocks().Delete(t.Context(), lease.Name(lease.BlockOf(addr)), metav1.DeleteOptions{}); err != nil {
			t.Fatal(err)
		}
		if refused {
			ctx, giveUp := context.WithCancel(t.Context())
			refuse.Store(&giveUp)
			if err := l.resyncBlocks(ctx); err == nil {
				t.Fatal("a block that was refused counts as written")
			}
			refuse.Store(nil)
		}
		within(t, func() string { // the API server's cache may still list the endpoint
			err := l.resyncBlocks(t.Context())
			if _, missing := l.Cluster.Endpoint(t.Context(), pod.Namespace, pod.Name); err != nil || missing != nil {
				return fmt.Sprintf("refused at first, %t: %v", refused, errors.Join(err, missing))
			}
			return ""
		})
		l.hasEndpoint(t, pod, addr)
		l.keepsPin(t, addr)
	}
}

// The update may land behind a read that shows the endpoint to be right.
func TestEndpointWhoseUpdateHadNoAnswerIsWrittenAgain(t *testing.T) {
	s := startServer(t)
	s.node(t, "unanswered")
	l := s.begin(t, "unanswered", leasetest.NewDisk(nil))
	// Only the endpoint of a stateless pod is also rewritten by the search for lost addresses.
	for _, pod := range []*corev1.Pod{l.bear(t, "unanswered", false), l.bear(t, "unanswered-0", true)} {
		addr := l.give(t, pod, "10.19.0.1-10.19.0.9")
		l.writeEndpoint(t, pod.Name) // The ADD of a StatefulSet's pod leaves the rest of the endpoint to the worker.
		for _, lost := range []bool{false, true, false} {
			was, err := l.Cluster.Endpoint(t.Context(), "default", pod.Name)
			if err != nil {
				t.Fatal(err)
			}
			if lost {
				late, cancel := context.WithCancel(t.Context())
				cancel()
				if _, err := l.endpointView.PutEndpoint(late, was); err == nil {
					t.Fatal("an update is answered after its time")
				}
			}
			l.writeEndpoint(t, pod.Name)
			is, err := l.Cluster.Endpoint(t.Context(), "default", pod.Name)
			if err != nil || (is.Version != was.Version) != lost {
				t.Errorf("%s, an update without an answer, %t: the endpoint had version %s and has %s, %v", pod.Name, lost, was.Version, is.Version, err)
			}
		}
		l.hasEndpoint(t, pod, addr)
	}
}

func TestEndpointDeletedByHandWhileItsAgentIsAwayLosesNothing(t *testing.T) {
	s := startServer(t)
	s.node(t, "away")
	disk := leasetest.NewDisk(nil)
	l := s.begin(t, "away", disk)
	pod := l.bear(t, "away-0", true)
	addr := l.give(t, pod, "10.21.0.1-10.21.0.9")
	l.end()
	disk.Crash()
	s.deleteEndpoint(t, l.Agent, "away-0")
	l.keepsPin(t, addr) // the controller sees a pin without endpoint
	l = s.begin(t, "away", disk)
	l.hasEndpoint(t, pod, addr)
	l.keepsPin(t, addr)
}

func TestEndpointDeletedByHandBetweenTwoPodsLosesNothing(t *testing.T) {
	s := startServer(t)
	s.node(t, "between")
	l := s.begin(t, "between", leasetest.NewDisk(nil))
	pod := l.bear(t, "between-0", true)
	addr := l.give(t, pod, "10.22.0.1-10.22.0.9")
	l.stop(t, pod)
	l.vanish(t, "between-0")
	s.deleteEndpoint(t, l.Agent, "between-0")
	l.misses(t, pod, addr)
	l.keepsPin(t, addr)
	if e, err := l.Kinds.Endpoints("default").Get(t.Context(), "between-0", metav1.GetOptions{}); err != nil ||
		e.Status.OwnerControllerType != "StatefulSet" || e.Status.OwnerControllerName != "between" {
		t.Errorf("the endpoint written anew says %+v, %v", e, err)
	}
}

func TestEndpointWithoutItsPinIsNotWrittenAnew(t *testing.T) {
	s := startServer(t)
	s.node(t, "unpinned")
	l := s.begin(t, "unpinned", leasetest.NewDisk(nil))
	pod := l.bear(t, "unpinned-1", true) // of a StatefulSet that wants one
	addr := l.give(t, pod, "10.23.0.1-10.23.0.9")
	l.stop(t, pod)
	l.vanish(t, "unpinned-1")
	if _, err := l.collector().RemoveUnneededPins(t.Context(), lease.Name(lease.BlockOf(addr)), nil); err != nil {
		t.Fatal(err)
	}
	if _, err := l.collector().CleanUpEndpoint(t.Context(), "default", "unpinned-1"); err != nil {
		t.Fatal(err)
	}
	if l.state(addr) != lessee.Retained {
		t.Fatalf("the journal says %q: nothing tempts the agent", l.state(addr))
	}
	l.writeEndpoint(t, "unpinned-1")
	l.hasNoEndpoint(t, "unpinned-1")
}

func TestEndpointOfAFinishedPodGoesWithItsAddress(t *testing.T) {
	s := startServer(t)
	s.node(t, "finishes")
	l := s.begin(t, "finishes", leasetest.NewDisk(nil))
	for _, phase := range []corev1.PodPhase{corev1.PodSucceeded, corev1.PodFailed} {
		for name, order := range map[string][]func(*corev1.Pod){
			"first-del":   {func(p *corev1.Pod) { l.stop(t, p) }, func(p *corev1.Pod) { l.status(t, p, phase) }},
			"first-phase": {func(p *corev1.Pod) { l.status(t, p, phase) }, func(p *corev1.Pod) { l.stop(t, p) }},
		} {
			pod := l.bear(t, fmt.Sprintf("%s-%d", name, len(phase)), false)
			addr := l.give(t, pod, "10.24.0.1-10.24.0.9")
			for _, step := range order {
				step(pod)
			}
			l.hasNoEndpoint(t, pod.Name)
			if got := l.state(addr); got != lessee.Cooling {
				t.Errorf("%s, %s: the journal says %q, want the address back", name, phase, got)
			}
			if _, err := l.s.kube.CoreV1().Pods("default").Get(t.Context(), pod.Name, metav1.GetOptions{}); err != nil {
				t.Errorf("the pod is gone, so this shows nothing: %v", err)
			}
		}
	}
}

func TestEndpointOfAFinishedStatefulSetPodStays(t *testing.T) {
	s := startServer(t)
	s.node(t, "evicts")
	l := s.begin(t, "evicts", leasetest.NewDisk(nil))
	pod := l.bear(t, "evicts-0", true)
	addr := l.give(t, pod, "10.25.0.1-10.25.0.9")
	l.stop(t, pod)
	l.status(t, pod, corev1.PodFailed)
	l.writeEndpoint(t, "evicts-0")
	l.hasEndpoint(t, pod, addr)
	l.keepsPin(t, addr)
}

func TestPodOfAnEarlierNodeOfTheNameGetsAnEndpoint(t *testing.T) {
	s := startServer(t)
	s.node(t, "reborn")
	l := s.begin(t, "reborn", leasetest.NewDisk(nil))
	if _, err := l.Kinds.IPPools().Create(t.Context(), &v2beta1.SpiderIPPool{
		Name: "reborn",
		Spec: v2beta1.IPPoolSpec{Subnet: "10.26.0.0/16", IPs: []string{"10.26.0.1-10.26.0.9"}},
	}, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	pod := l.bear(t, "lives-through", false)
	addr := l.give(t, pod, "10.26.0.1-10.26.0.9")
	stranger := l.podOf("stranger", false)
	stranger.Annotations = map[string]string{"k8s.v1.cni.cncf.io/network-status": fmt.Sprintf(`[{"name":"lan","interface":"net1","ips":[%q]}]`, addr)}
	stranger = l.create(t, stranger)
	for p, ip := range map[*corev1.Pod]string{pod: addr.String(), stranger: "10.26.0.9"} {
		p.Status.PodIPs, p.Status.PodIP = []corev1.PodIP{{IP: ip}}, ip
		if _, err := s.kube.CoreV1().Pods("default").UpdateStatus(t.Context(), p, metav1.UpdateOptions{}); err != nil {
			t.Fatal(err)
		}
	}
	l.end()
	s.deleteEndpoint(t, l.Agent, pod.Name) // as if it had not been written
	if err := s.kube.CoreV1().Nodes().Delete(t.Context(), "reborn", metav1.DeleteOptions{}); err != nil {
		t.Fatal(err)
	}
	s.node(t, "reborn")
	l = s.begin(t, "reborn", leasetest.NewDisk(nil))
	within(t, func() string {
		if _, ok := l.pools.Get("reborn"); !ok {
			return "the watch does not show the pool"
		}
		return ""
	})
	l.endpoints.EnqueueOutdated()
	l.hasEndpoint(t, pod, addr)
	// Its address is in the pool, and no node leases it. Its annotation names the other pod's address.
	l.writeEndpoint(t, "stranger")
	l.hasNoEndpoint(t, "stranger")
}

func TestPodDeletedByForceKeepsItsAddressForItsGracePeriod(t *testing.T) {
	s := startServer(t)
	s.node(t, "forced")
	l := s.begin(t, "forced", leasetest.NewDisk(nil))
	ready := func(is corev1.ConditionStatus) {
		t.Helper()
		node, err := s.kube.CoreV1().Nodes().Get(t.Context(), "forced", metav1.GetOptions{})
		if err == nil {
			node.Status.Conditions = []corev1.NodeCondition{{Type: corev1.NodeReady, Status: is}}
			_, err = s.kube.CoreV1().Nodes().UpdateStatus(t.Context(), node, metav1.UpdateOptions{})
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	for name, want := range map[string]lessee.State{"forced-plain": lessee.Cooling, "forced-0": lessee.Retained} {
		pod := l.bear(t, name, want == lessee.Retained)
		addr := l.give(t, pod, "10.27.0.1-10.27.0.9")
		l.clock.pass(time.Hour)
		l.vanish(t, name)
		ready(corev1.ConditionUnknown)
		for range 3 {
			l.clock.pass(time.Hour)
			if err := l.leaks.check(t.Context()); err != nil || l.state(addr) != lessee.Assigned {
				t.Errorf("%s: %s on a node whose kubelet does not answer, %v", name, l.state(addr), err)
			}
		}
		ready(corev1.ConditionTrue)
		began := l.clock.now()
		for l.state(addr) == lessee.Assigned {
			l.clock.pass(time.Second)
			if err := l.leaks.check(t.Context()); err != nil {
				t.Fatal(err)
			}
			if l.clock.now().Sub(began) > 10*time.Minute {
				t.Fatalf("%s keeps %s for good", name, addr)
			}
		}
		took := l.clock.now().Sub(began)
		if got := l.state(addr); got != want || took < 40*time.Second {
			t.Errorf("%s: %s after %s, want %s, and not before the containers had the time to end", name, got, took, want)
		}
		if want == lessee.Retained {
			l.keepsPin(t, addr)
		}
	}
}

func TestFinishedPodWithoutDELKeepsItsAddress(t *testing.T) {
	s := startServer(t)
	s.node(t, "no-del")
	l := s.begin(t, "no-del", leasetest.NewDisk(nil))
	pod := l.bear(t, "no-del", false)
	addr := l.give(t, pod, "10.28.0.1-10.28.0.9")
	l.status(t, pod, corev1.PodSucceeded)
	for range 3 {
		l.clock.pass(time.Hour)
		if err := l.leaks.check(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	if got := l.state(addr); got != lessee.Assigned {
		t.Errorf("%s is %s although a sandbox may have it", addr, got)
	}
	l.hasEndpoint(t, pod, addr)
	l.vanish(t, "no-del") // as its owner's clean-up does
	// The watch tells of the end soon after it has stopped to show the pod.
	within(t, func() string {
		if err := l.leaks.check(t.Context()); err != nil || l.state(addr) != lessee.Cooling {
			return fmt.Sprintf("%s is %s after the pod is gone that had finished, %v", addr, l.state(addr), err)
		}
		return ""
	})
}

func TestFinishedPodWithoutDELLosesItsAddressWhereAsked(t *testing.T) {
	s := startServer(t)
	s.node(t, "zombies")
	l := s.begin(t, "zombies", leasetest.NewDisk(nil))
	l.config.GC.ZombieOnReadyNode = true
	runs, ends := l.bear(t, "zombie-runs", false), l.bear(t, "zombie-ends", false)
	alive, addr := l.give(t, runs, "10.29.0.1-10.29.0.9"), l.give(t, ends, "10.29.0.1-10.29.0.9")
	l.status(t, runs, corev1.PodRunning)
	l.status(t, ends, corev1.PodSucceeded)
	l.clock.pass(time.Hour)
	began := l.clock.now()
	for l.state(addr) == lessee.Assigned && l.clock.now().Sub(began) < time.Hour {
		if err := l.leaks.check(t.Context()); err != nil {
			t.Fatal(err)
		}
		l.clock.pass(time.Second)
	}
	if took := l.clock.now().Sub(began); l.state(addr) != lessee.Cooling || took < 40*time.Second {
		t.Errorf("%s is %s after %s, want it back after the grace period of 40s", addr, l.state(addr), took)
	}
	l.hasNoEndpoint(t, "zombie-ends")
	if got := l.state(alive); got != lessee.Assigned {
		t.Errorf("%s of a pod that runs is %s", alive, got)
	}
}

// control makes a StatefulSet the owner of a pod, or nothing if set is empty, and waits for
// the watch.
func (l *life) control(t *testing.T, pod *corev1.Pod, set string) *corev1.Pod {
	t.Helper()
	owners, controller := []metav1.OwnerReference{}, true
	if set != "" {
		owners = append(owners, metav1.OwnerReference{
			APIVersion: appsv1.SchemeGroupVersion.String(), Kind: "StatefulSet", Name: set, UID: "set", Controller: &controller,
		})
	}
	patch, err := json.Marshal(map[string]any{"metadata": map[string]any{"ownerReferences": owners}})
	if err != nil {
		t.Fatal(err)
	}
	pod, err = l.s.kube.CoreV1().Pods(pod.Namespace).Patch(t.Context(), pod.Name, types.MergePatchType, patch, metav1.PatchOptions{})
	if err != nil {
		t.Fatal(err)
	}
	within(t, func() string {
		if seen, ok := l.pods.Cached(pod.Namespace, pod.Name); !ok || len(seen.OwnerReferences) != len(owners) {
			return "the watch shows other owners of " + pod.Name
		}
		return ""
	})
	return pod
}

// A backup restores the pods first, and the StatefulSet adopts them.
func TestPodThatAStatefulSetAdoptsKeepsItsAddress(t *testing.T) {
	s := startServer(t)
	s.node(t, "adopts")
	disk := leasetest.NewDisk(nil)
	l := s.begin(t, "adopts", disk)
	const ranges = "10.57.0.1-10.57.0.9"
	watched, missed := l.bear(t, "adopts-0", false), l.bear(t, "adopts-1", false)
	addrs := map[string]netip.Addr{watched.Name: l.give(t, watched, ranges), missed.Name: l.give(t, missed, ranges)}
	watched = l.control(t, watched, "adopts")
	l.hasEndpoint(t, watched, addrs[watched.Name])
	l.keepsPin(t, addrs[watched.Name])

	// The agent is away while the second one is adopted.
	l.end()
	missed = l.control(t, missed, "adopts")
	disk.Crash()
	l = s.begin(t, "adopts", disk)
	l.hasEndpoint(t, missed, addrs[missed.Name])

	for _, pod := range []*corev1.Pod{watched, missed} {
		l.stop(t, pod)
		l.vanish(t, pod.Name)
		if got := l.give(t, l.bear(t, pod.Name, true), ranges); got != addrs[pod.Name] {
			t.Errorf("%s had %s when it was adopted, and its next pod gets %s", pod.Name, addrs[pod.Name], got)
		}
	}
}

// The StatefulSet is deleted with --cascade=orphan, and another one adopts its pods.
func TestPodThatItsStatefulSetLeavesBehindLosesNothing(t *testing.T) {
	s := startServer(t)
	s.node(t, "orphans")
	l := s.begin(t, "orphans", leasetest.NewDisk(nil))
	const ranges = "10.58.0.1-10.58.0.9"
	pod := l.bear(t, "orphans-0", true)
	addr := l.give(t, pod, ranges)
	pod = l.control(t, pod, "")
	l.endpoints.Enqueue(pod.Namespace, pod.Name)
	again, err := l.lessee.Recall(t.Context(), newLeaseRequest(&cni.AddRequest{Attachment: l.sandbox(pod), Network: "net"}), nil)
	if err != nil || len(again) != 1 || again[0].Addr != addr || !again[0].Sticky {
		t.Errorf("the pod had %s, and is answered with %+v, %v", addr, again, err)
	}
	l.keepsPin(t, addr)
	pod = l.control(t, pod, "orphans")
	l.hasEndpoint(t, pod, addr)
	l.stop(t, pod)
	l.vanish(t, pod.Name)
	if got := l.give(t, l.bear(t, pod.Name, true), ranges); got != addr {
		t.Errorf("the pod had %s, and its next pod gets %s", addr, got)
	}
}
