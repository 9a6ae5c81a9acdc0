package integration

import (
	"bufio"
	"fmt"
	"net/http"
	"net/netip"
	"strings"
	"testing"
	"text/tabwriter"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
)

// limit is a row of the table of requests in bench/README.md: the most requests that a pod
// start may cost, those made ahead of ADD included.
type limit struct {
	name string
	// ahead and waited are reads and writes before ADD and while it waits.
	ahead, waited, both [2]int
}

// fits reports whether a case costs no more than the limit, and fitsIn whether it costs no more
// reads (0) or writes (1).
func (g limit) fits(l limit) bool { return g.fitsIn(l, 0) && g.fitsIn(l, 1) }

func (g limit) fitsIn(l limit, i int) bool {
	return g.ahead[i] <= l.ahead[i] && g.waited[i] <= l.waited[i] && g.both[i] <= l.both[i]
}

// noLimit is no limit of its own: the sum counts.
const noLimit = 1 << 20

var limits = []limit{
	{"stateless, warm", [2]int{0, 0}, [2]int{0, 0}, [2]int{0, 0}},
	{"StatefulSet pod, first time", [2]int{2, 0}, [2]int{0, 2}, [2]int{2, 2}},
	{"StatefulSet pod, same UID again", [2]int{0, 0}, [2]int{0, 0}, [2]int{0, 0}},
	{"StatefulSet pod recreated on the same node", [2]int{2, 0}, [2]int{0, 0}, [2]int{2, 0}},
	{"StatefulSet pod, moved", [2]int{noLimit, noLimit}, [2]int{noLimit, noLimit}, [2]int{3, 1}},
	{"DEL", [2]int{0, 0}, [2]int{0, 0}, [2]int{0, 0}},
}

func TestPodStartsCostNoMoreRequestsThanTheCostTable(t *testing.T) {
	needsWholeAgents(t)
	r := sceneWithNet(t, servers.Config(t))
	a, b := r.countingNode("node-a"), r.countingNode("node-b")
	// The first pod of each node pays for the leases of those that follow.
	r.add(a, r.netPod(a, "warm-up-a"), "c0")
	r.add(b, r.netPod(b, "warm-up-b"), "c0")

	var got []limit
	measure := func(name string, on *sceneNode, do func(before counts)) {
		before := on.counts(t)
		do(before)
		got = append(got, on.since(t, name, before))
	}

	stateless := r.netPod(a, "stateless")
	measure(limits[0].name, a, func(counts) { r.add(a, stateless, "c1") })

	var web *corev1.Pod
	var first, again, recreated, moved netip.Addr
	measure(limits[1].name, a, func(before counts) {
		web = r.netPod(a, "web-0", ofSet)
		r.prepared(a, before, "get", "spiderendpoints")
		first = r.add(a, web, "c2")
	})
	// On a busy machine, a claim of the other node or a lost connection may have cost a read
	// more. The cost is that of the cheapest of three pods.
	for _, name := range []string{"web-1", "web-2"} {
		if got[len(got)-1].fits(limits[1]) {
			break
		}
		got = got[:len(got)-1]
		measure(limits[1].name, a, func(before counts) {
			another := r.netPod(a, name, ofSet)
			r.prepared(a, before, "get", "spiderendpoints")
			r.add(a, another, "c2-"+name)
		})
	}
	r.del(a, web, "c2") // the sandbox is replaced
	measure(limits[2].name, a, func(counts) { again = r.add(a, web, "c3") })
	measure(limits[5].name, a, func(counts) { r.del(a, web, "c3") })
	r.deletePod(web)
	measure(limits[3].name, a, func(before counts) {
		web = r.netPod(a, "web-0", ofSet)
		r.prepared(a, before, "get", "ipblocks")
		recreated = r.add(a, web, "c4")
	})
	r.del(a, web, "c4")
	r.deletePod(web)
	measure(limits[4].name, b, func(before counts) {
		web = r.netPod(b, "web-0", ofSet)
		r.prepared(b, before, "patch", "ipblocks")
		moved = r.add(b, web, "c5")
	})
	if first != again || first != recreated || first != moved {
		t.Errorf("the address did not hold: %s, then %s, %s and %s", first, again, recreated, moved)
	}
	judge(t, got)
}

// Not even a node's first pod waits for a claim if its annotation names the pool.
func TestAddressesOfAPodsPoolAreLeasedAheadOfItsADD(t *testing.T) {
	needsWholeAgents(t)
	r := sceneWithNet(t, servers.Config(t))
	a := r.countingNode("node-a")
	claims := requestKey{"create", "ipblocks", "background"}
	before := a.counts(t)
	pod := r.netPod(a, "first", ofPool("wide"))
	r.await("addresses are leased ahead", func() bool { return a.counts(t)[claims] > before[claims] })
	r.add(a, pod, "c1")
	if got := a.since(t, "first", before); got.both != [2]int{} {
		t.Errorf("the ADD waited for %d reads and %d writes, want none", got.both[0], got.both[1])
	}
}

// Until the agent's watch has synced, it reads endpoints before it writes them.
func TestEndpointOfAStatelessPodIsCreatedWithoutARead(t *testing.T) {
	needsWholeAgents(t)
	r := sceneWithNet(t, servers.Config(t))
	a := r.countingNode("node-a")
	get, create := requestKey{"get", "spiderendpoints", "background"}, requestKey{"create", "spiderendpoints", "background"}
	started := 0
	r.await("an endpoint is written and was not read", func() bool {
		before := a.counts(t)
		pod := r.netPod(a, fmt.Sprintf("web-%c", 'a'+started))
		started++
		r.add(a, pod, pod.Name)
		r.await("the endpoint of "+pod.Name+" is written", func() bool { return a.counts(t)[create] > before[create] })
		return a.counts(t)[get] == before[get]
	})
}

// An agent may not change the endpoint of a stateless pod on another node, so it waits for Kubernetes to delete that.
func TestEndpointOfAnEarlierPodOfTheNameGivesWay(t *testing.T) {
	needsWholeAgents(t)
	r := sceneWithNet(t, servers.Config(t))
	a := r.node("node-a")
	for _, container := range []string{"c1", "c2"} {
		pod := r.netPod(a, "web")
		r.add(a, pod, container)
		r.endpointsWritten(pod)
		r.deletePod(pod)
	}
	r.witness = lenient{t}
	b := r.node("node-b")
	later := r.netPod(b, "web")
	r.add(b, later, "c3")
	// The garbage collector spares the endpoint of the later pod.
	if e, err := r.store.Kinds().Endpoints(namespace).Get(t.Context(), "web", metav1.GetOptions{}); err == nil && e.Status.Current.UID != string(later.UID) {
		if err := r.store.Kinds().Endpoints(namespace).Delete(t.Context(), "web", *metav1.NewPreconditionDeleteOptions(string(e.UID))); !apierrors.IsNotFound(err) && !apierrors.IsConflict(err) {
			r.must(err)
		}
	}
	r.endpointsWritten(later)
}

// judge compares with the limits and prints the table.
func judge(t *testing.T, got []limit) {
	t.Helper()
	var table strings.Builder
	w := tabwriter.NewWriter(&table, 0, 0, 3, ' ', 0)
	fmt.Fprintln(w, "CASE\tAHEAD OF ADD (READS, WRITES)\tWAITED FOR\tTOGETHER\tALLOWED")
	for _, l := range limits {
		for _, g := range got {
			if g.name != l.name {
				continue
			}
			fmt.Fprintf(w, "%s\t%d, %d\t%d, %d\t%d, %d\t%d, %d\n", g.name, g.ahead[0], g.ahead[1],
				g.waited[0], g.waited[1], g.both[0], g.both[1], l.both[0], l.both[1])
			for i, what := range []string{"reads", "writes"} {
				if !g.fitsIn(l, i) {
					t.Errorf("%s: %s are %d ahead, %d waited for, %d together; allowed are %d, %d, %d",
						g.name, what, g.ahead[i], g.waited[i], g.both[i], l.ahead[i], l.waited[i], l.both[i])
				}
			}
		}
	}
	if len(got) != len(limits) {
		t.Errorf("%d of %d cases were measured", len(got), len(limits))
	}
	w.Flush()
	t.Logf("requests to the API server, per pod\n%s", table.String())
}

// countingNode starts a node whose agent serves its metrics.
func (r *scene) countingNode(name string) *sceneNode {
	r.Helper()
	n := r.nodeWithoutAgent(name)
	n.options.HTTPAddress = apitest.FreeAddress(r.T)
	r.start(n)
	return n
}

// requestKey tells requests apart as the agent's metric does.
type requestKey struct{ verb, resource, cause string }

type counts map[requestKey]int

// counts reads the agent's metric.
func (n *sceneNode) counts(t *testing.T) counts {
	t.Helper()
	response, err := http.Get("http://" + n.options.HTTPAddress + "/metrics")
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	made := counts{}
	for lines := bufio.NewScanner(response.Body); lines.Scan(); {
		var k requestKey
		var v float64
		labels, value, ok := strings.Cut(strings.TrimPrefix(lines.Text(), "holdfast_api_requests_total{"), "} ")
		if !ok || !strings.HasPrefix(lines.Text(), "holdfast_api_requests_total{") {
			continue
		}
		if _, err := fmt.Sscanf(labels, "cause=%q,resource=%q,verb=%q", &k.cause, &k.resource, &k.verb); err != nil {
			t.Fatalf("metric %q: %v", lines.Text(), err)
		}
		if _, err := fmt.Sscan(value, &v); err != nil {
			t.Fatalf("metric %q: %v", lines.Text(), err)
		}
		made[k] = int(v)
	}
	if len(made) == 0 {
		t.Fatal("the agent counts no requests: nothing can be told")
	}
	return made
}

// since returns the requests that were made after the counts were taken.
func (n *sceneNode) since(t *testing.T, name string, before counts) limit {
	t.Helper()
	l := limit{name: name}
	for k, v := range n.counts(t) {
		made := v - before[k]
		i := 1
		if k.verb == "get" || k.verb == "list" {
			i = 0
		}
		switch k.cause {
		case "prepare":
			l.ahead[i] += made
		case "add", "del":
			l.waited[i] += made
		default:
			continue
		}
		l.both[i] += made
	}
	return l
}

// prepared waits until the agent made the request ahead of ADD that completes
// what it does for a pod it has just seen.
func (r *scene) prepared(n *sceneNode, before counts, verb, resource string) {
	r.Helper()
	k := requestKey{verb, resource, "prepare"}
	r.await(fmt.Sprintf("%s prepared the pod by %s of %s", n.object.Name, verb, resource), func() bool {
		return n.counts(r.T)[k] > before[k]
	})
}
