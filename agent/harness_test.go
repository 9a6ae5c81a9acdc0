package agent

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/cache"
	"k8s.io/client-go/tools/record"

	"github.com/holdfast-ipam/holdfast/agent/internal/endpoints"
	"github.com/holdfast-ipam/holdfast/cni"
	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/agentapi"
	"github.com/holdfast-ipam/holdfast/internal/base/metrics"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/daemon"
	"github.com/holdfast-ipam/holdfast/internal/kube/watch"
	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
	"github.com/holdfast-ipam/holdfast/lease/leasetest"
)

var servers apitest.Servers

func TestMain(m *testing.M) {
	os.Exit(servers.Main(m))
}

// realServer is a real API server that one test has to itself.
type realServer struct {
	config *rest.Config
	kube   kubernetes.Interface
}

// startServer returns an API server, for a test that runs in parallel with others: most of
// its time it waits.
func startServer(t *testing.T) *realServer {
	t.Helper()
	t.Parallel()
	return serverAlone(t)
}

// serverAlone is startServer for a test that runs while no other does.
func serverAlone(t *testing.T) *realServer {
	t.Helper()
	s := &realServer{config: servers.Config(t)}
	var err error
	if s.kube, err = kubernetes.NewForConfig(cluster.NewRESTConfig(s.config, "holdfast-test")); err != nil {
		t.Fatal(err)
	}
	return s
}

// node creates a Node.
func (s *realServer) node(t *testing.T, name string) *corev1.Node {
	t.Helper()
	node, err := s.kube.CoreV1().Nodes().Create(t.Context(), &corev1.Node{
		Name:   name,
		Status: corev1.NodeStatus{Conditions: []corev1.NodeCondition{{Type: corev1.NodeReady, Status: corev1.ConditionTrue}}},
	}, metav1.CreateOptions{})
	if err != nil {
		t.Fatal(err)
	}
	return node
}

// testTime is the time of an agent under test. Its watches look at it too.
type testTime struct {
	mu sync.Mutex
	at time.Time
}

func newTestTime() *testTime { return &testTime{at: time.Now()} }

func (c *testTime) now() time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.at
}

// pass advances the time.
func (c *testTime) pass(d time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.at = c.at.Add(d)
}

// connected returns the connection of an agent to an API server.
func connected(t testing.TB, rc *rest.Config, o daemon.Options, now func() time.Time) *daemon.Daemon {
	t.Helper()
	o.History = filepath.Join(t.TempDir(), "history")
	d := &daemon.Daemon{Options: o, Log: slog.New(slog.NewTextHandler(t.Output(), nil)), Now: now, Metrics: metrics.New("", metrics.NewWorkQueues())}
	if err := d.Connect(t.Context(), rc); err != nil {
		t.Fatal(err)
	}
	return d
}

// agent returns the agent of a Node as it is before [Agent.becomeReady]: its watches do not run.
func (s *realServer) agent(t *testing.T, node string, clock *testTime) *Agent {
	t.Helper()
	return s.agentWith(t, node, clock, leasetest.NewDisk(nil))
}

// agentWith is agent with a disk.
func (s *realServer) agentWith(t *testing.T, node string, clock *testTime, disk *leasetest.Disk) *Agent {
	t.Helper()
	d := connected(t, s.config, daemon.Options{NodeName: node, Namespace: "kube-system"}, clock.now)
	a := New(d, Options{Options: d.Options, Journal: filepath.Join(t.TempDir(), "journal.db")}, daemon.DefaultConfig())
	a.markJournalRebuilt = func() error { return nil }
	a.Events = record.NewFakeRecorder(1000)
	if err := a.resolveNodeUID(t.Context()); err != nil {
		t.Fatal(err)
	}
	if err := a.initLessee(disk.Open(), endpoints.NewQueue(t.Context())); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(a.endpoints.Queue.ShutDown)
	return a
}

func beat(t *testing.T, a *Agent) {
	t.Helper()
	if _, err := a.heartbeat.beat(t.Context()); err != nil {
		t.Fatal(err)
	}
}

func learn(t *testing.T, a *Agent) {
	t.Helper()
	if err := a.loadLeases(t.Context(), false); err != nil {
		t.Fatal(err)
	}
}

// featureOf returns the feature of a type.
func featureOf[F agentapi.Feature](all []agentapi.Feature) F {
	return all[slices.IndexFunc(all, func(f agentapi.Feature) bool { _, ok := f.(F); return ok })].(F)
}

// follow runs one of the agent's watches until the test ends.
func follow(t *testing.T, informer cache.SharedIndexInformer) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() { informer.RunWithContext(ctx) })
	t.Cleanup(func() { cancel(); running.Wait() })
	if !watch.WaitForCacheSync(t.Context(), informer) {
		t.Fatal("the watch does not begin")
	}
}

// pod creates a pod that is bound to a node.
func (s *realServer) pod(t *testing.T, name, node string) *corev1.Pod {
	t.Helper()
	return s.podWith(t, node, name, nil)
}

func (s *realServer) deletePod(t *testing.T, name string) {
	t.Helper()
	if err := s.kube.CoreV1().Pods("default").Delete(t.Context(), name, *metav1.NewDeleteOptions(0)); err != nil {
		t.Fatal(err)
	}
}

// readyAgent returns an agent that answers ADDs, with a node of its own.
func (s *realServer) readyAgent(t *testing.T, node string) *Agent {
	t.Helper()
	return s.readyAgentAt(t, node, newTestTime())
}

// readyAgentAt is readyAgent with a clock.
func (s *realServer) readyAgentAt(t *testing.T, node string, clock *testTime) *Agent {
	t.Helper()
	s.node(t, node)
	a := s.agent(t, node, clock)
	for _, informer := range a.requiredInformers() {
		follow(t, informer)
	}
	learn(t, a)
	beat(t, a)
	return a
}

// pool creates a pool and waits until the agent sees it.
func (s *realServer) pool(t *testing.T, a *Agent, name string, spec v2beta1.IPPoolSpec) {
	t.Helper()
	pool, err := apitest.CreatePool(t.Context(), a.Kinds, name, spec)
	if err != nil {
		t.Fatal(err)
	}
	s.seesSurveyed(t, a, pool)
}

// survey shows in the status of a pool that it was surveyed, as the controller does.
func (s *realServer) survey(t *testing.T, a *Agent, pool *v2beta1.SpiderIPPool) {
	t.Helper()
	apitest.SetSurveyed(pool)
	if _, err := a.Kinds.IPPools().UpdateStatus(t.Context(), pool, metav1.UpdateOptions{}); err != nil {
		t.Fatal(err)
	}
	s.seesSurveyed(t, a, pool)
}

func (s *realServer) seesSurveyed(t *testing.T, a *Agent, pool *v2beta1.SpiderIPPool) {
	t.Helper()
	eventually(t, func() bool {
		seen, ok := a.pools.Get(pool.Name)
		return ok && a.surveys.surveyor.IsSurveyed(seen) && seen.Generation == pool.Generation
	}, "the agent sees pool %s", pool.Name)
}

// eventually waits for a condition, a minute at most: machines that run tests may be busy.
func eventually(t *testing.T, is func() bool, claim string, args ...any) {
	t.Helper()
	apitest.Eventually(t, func() string {
		if is() {
			return ""
		}
		return "not yet: " + fmt.Sprintf(claim, args...)
	})
}

// podWith creates a pod of the node with annotations.
func (s *realServer) podWith(t *testing.T, node, name string, annotations map[string]string) *corev1.Pod {
	t.Helper()
	pod, err := s.kube.CoreV1().Pods("default").Create(t.Context(), &corev1.Pod{
		Name: name, Annotations: annotations,
		Spec: corev1.PodSpec{NodeName: node, Containers: []corev1.Container{{Name: "c", Image: "nginx"}}},
	}, metav1.CreateOptions{})
	if err != nil {
		t.Fatal(err)
	}
	return pod
}

// recordedEvents returns the events that the agent has recorded since the last call, each with type, reason and
// message.
func recordedEvents(a *Agent) (events []string) {
	for recorded := a.Events.(*record.FakeRecorder).Events; ; {
		select {
		case event := <-recorded:
			events = append(events, event)
		default:
			return events
		}
	}
}

// briefly sends an ADD that finds no address, with a deadline so that it does not wait for one. If the deadline ends a
// request to the API server, as on a busy machine, it sends the ADD again with more time.
func briefly[T any](t *testing.T, add func(context.Context) (T, error)) (T, error) {
	for limit := time.Second; ; limit *= 2 {
		ctx, cancel := context.WithTimeout(t.Context(), limit)
		result, err := add(ctx)
		cancel()
		if err == nil || limit > 30*time.Second || !strings.Contains(err.Error(), "context deadline") {
			return result, err
		}
	}
}

// attemptBriefly is [attempt] for a sandbox that finds no address.
func attemptBriefly(t *testing.T, a *Agent, pod *corev1.Pod, container string, interfaces ...string) (map[string]*cni.AddResult, error) {
	return briefly(t, func(ctx context.Context) (map[string]*cni.AddResult, error) {
		return attempt(ctx, a, pod, container, interfaces...)
	})
}

// attempt sends the ADDs of a sandbox's interfaces, one after the other, until one fails.
func attempt(ctx context.Context, a *Agent, pod *corev1.Pod, container string, interfaces ...string) (map[string]*cni.AddResult, error) {
	results := map[string]*cni.AddResult{}
	for _, ifname := range interfaces {
		at := cni.Attachment{ContainerID: container, Interface: ifname, Pod: cni.Pod{Namespace: pod.Namespace, Name: pod.Name, UID: string(pod.UID)}}
		result, err := a.handleCNIAdd(ctx, &cni.AddRequest{Attachment: at, Network: "lan"})
		if err != nil {
			return results, fmt.Errorf("%s: %w", ifname, err)
		}
		results[ifname] = result
	}
	return results, nil
}

// sendDELs sends the DELs of a sandbox's interfaces.
func sendDELs(t *testing.T, a *Agent, pod *corev1.Pod, container string, interfaces ...string) {
	t.Helper()
	for _, ifname := range interfaces {
		at := cni.Attachment{ContainerID: container, Interface: ifname, Pod: cni.Pod{Namespace: pod.Namespace, Name: pod.Name, UID: string(pod.UID)}}
		if _, err := a.handleCNIDel(t.Context(), &cni.DelRequest{Attachment: at}); err != nil {
			t.Fatal(err)
		}
	}
}

// within waits until check returns an empty text, and fails with the last one
// otherwise.
func within(t *testing.T, check func() string) {
	t.Helper()
	deadline := time.Now().Add(time.Minute)
	for problem := check(); problem != ""; problem = check() {
		if time.Now().After(deadline) {
			t.Fatal(problem)
		}
		<-time.After(10 * time.Millisecond)
	}
}

// filledCache is an informer that does not run, and has what a test adds.
type filledCache[T watch.Object] struct {
	watch.Informer[T]
	t *testing.T
}

func cacheOf[T watch.Object](t *testing.T) filledCache[T] {
	return filledCache[T]{watch.New(watch.Client[*metav1.List](nil), *new(T), watch.Options[T]{}), t}
}

func (c filledCache[T]) add(object T) {
	if err := c.GetStore().Add(object); err != nil {
		c.t.Fatal(err)
	}
}
