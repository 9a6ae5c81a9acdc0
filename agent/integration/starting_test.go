package integration

import (
	"fmt"
	"net/netip"
	"strings"
	"sync"
	"time"

	nadv1 "github.com/k8snetworkplumbingwg/network-attachment-definition-client/pkg/apis/k8s.cni.cncf.io/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

// longInterface has one character more than the name of a link, and than a pin has room for.
const longInterface = "storage-backend0"

// startingPlays show that a pod gets an address if there is one for it, whatever another namespace does.
func startingPlays() []play {
	return []play{
		{"LongInterfaceNameCostsNoAddress", (*scene).longInterface},
		{"JournalWithEntriesThatNoBlockCanStoreHeals", (*scene).stuckJournal},
		{"LongInterfaceNameInAnAnnotationDoesNotStopTheSurvey", (*scene).longInterfaceInSurvey},
		{"AnnotationPinsNothingInAClosedPool", (*scene).annotationInClosedPool},
		{"ClaimPinsNothingInAClosedPool", (*scene).claimInClosedPool},
		{"WorkersSwapOnReplacedNodes", (*scene).replacedNodes},
		{"NodesWithOneNumberShareTheirPart", (*scene).sharedPart},
		{"MachinesWithClaimsInOneBlockStartTogether", (*scene).claimsTogether},
		{"PodThatNeverRanKeepsNoLeaseOfADeletedNode", (*scene).pendingOnDeletedNode},
	}
}

func (r *scene) longInterface() {
	one := r.node("one")
	pool := r.pool("shared", r.addr(0, 1), 1)
	r.catchUp(one)
	r.set(r.tenant, "db", 1)
	pod := r.pod(one, r.tenant, "db-0", annotations{
		nadv1.NetworkAttachmentAnnot: "lan@" + longInterface,
		selection.PoolListAnnotation: fmt.Sprintf(`[{"interface":%q,"ipv4":[%q]}]`, longInterface, pool),
	}, ofSet)
	r.await("the agent has tried to place the address ahead", func() bool { return one.log.Has("prepare ahead of ADD") })
	r.ends(one, pod) // Multus refuses the name, so there is neither ADD nor DEL
	r.gets(one, r.pod(one, r.victim, "web", nil), "eth0", pool)
}

// An earlier release has tried to place both addresses of a pool ahead, and has given one of them up.
func (r *scene) stuckJournal() {
	one := r.node("one")
	pool := r.pool("shared", r.addr(0, 1), 2)
	pods := []*corev1.Pod{r.pod(one, r.tenant, "db-0", nil), r.pod(one, r.tenant, "db-1", nil)}
	for _, pod := range pods {
		r.gets(one, pod, "eth0", pool) // for the lease and the entry
	}
	one.end()
	for _, pod := range pods {
		r.ends(one, pod)
		r.must(r.store.Kinds().Endpoints(r.tenant).DeleteCollection(r.Context(), metav1.DeleteOptions{}, metav1.ListOptions{}))
	}
	r.rewriteJournal(one, func(e *lessee.Entry) {
		*e = lessee.Entry{
			Addr: e.Addr, State: lessee.Placing, Since: time.Now().Add(-time.Hour), Sticky: true, Ahead: true, Detail: e.Detail,
			Namespace: e.Namespace, Pod: e.Pod, Owner: lessee.Owner{PodUID: e.Owner.PodUID, Interface: longInterface},
		}
		if e.Pod == "db-0" {
			e.Owner.PodUID = ""
		}
	})
	r.start(one)
	for _, name := range []string{"first", "second"} {
		r.gets(one, r.pod(one, r.victim, name, nil), "eth0", pool)
	}
}

// resurvey gives a pool one more address, and waits for its survey.
func (r *scene) resurvey(pool string, more netip.Addr) {
	r.Helper()
	r.patchPool(pool, types.JSONPatchType, fmt.Sprintf(`[{"op":"add","path":"/spec/ips/-","value":%q}]`, more))
	r.surveyed(pool)
}

func (r *scene) longInterfaceInSurvey() {
	one := r.node("one")
	pool := r.pool("closed", r.addr(0, 1), 2, r.victim)
	prefix := strings.TrimSuffix(longInterface, "0")
	r.pod(nil, r.tenant, "pending", telling(prefix, r.addr(0, 1)))
	r.runs(r.pod(one, r.victim, "running", telling(prefix, r.addr(0, 2))), r.ofAnotherIPAM())
	r.resurvey(pool, r.addr(0, 3))
	r.wantPin(r.addr(0, 2), "running")
	r.gets(one, r.pod(one, r.victim, "web", nil), "eth0", pool)
}

func (r *scene) annotationInClosedPool() {
	one := r.node("one")
	all := []netip.Addr{r.addr(0, 1), r.addr(0, 2), r.addr(0, 3)}
	pool := r.pool("closed", all[0], 2, r.victim)
	r.pod(nil, r.tenant, "pending", telling("net", all...))
	r.runs(r.pod(one, r.tenant, "running", telling("net", all...)), r.ofAnotherIPAM())
	r.resurvey(pool, all[2])
	for _, addr := range all {
		r.wantPin(addr, "")
	}
	r.gets(one, r.pod(one, r.victim, "web", nil), "eth0", pool)
}

func (r *scene) claimInClosedPool() {
	one := r.node("one")
	addr, other := r.addr(0, 1), r.addr(0, 2)
	pool := r.pool("closed", addr, 2, r.victim)
	r.claim(r.tenant, "foreign", "a-network-of-another-ipam", addr)
	r.claim(r.victim, "control", "lan", other)
	r.awaitPin(other, "control") // the controller has compared the block with both claims
	r.wantPin(addr, "")
	r.gets(one, r.pod(one, r.victim, "web", nil), "eth0", pool)
}

// rail creates a pool with a part for each node of the scene.
func (r *scene) rail(length int32) string {
	r.Helper()
	return r.createPool("rail", v2beta1.IPPoolSpec{
		Subnet: r.addr(0, 0).String() + "/24", PerNode: &v2beta1.PerNode{PrefixLength: length, GatewayIndex: new(int32(1))},
		NodeAffinity: &metav1.LabelSelector{MatchLabels: map[string]string{"role": "worker"}},
	})
}

// Each part has one address. Each worker comes to the node that has the number of the other worker's last one.
func (r *scene) replacedNodes() {
	rail := r.rail(31)
	r.set(r.victim, "worker", 2)
	var had [2]netip.Addr
	for i := range had {
		old := r.node(fmt.Sprint("old", i), i)
		pod := r.pod(old, r.victim, fmt.Sprint("worker-", i), nil, ofSet)
		had[i] = r.gets(old, pod, "net1", rail)
		r.ends(old, pod, "net1")
		r.dies(old)
	}
	nodes := []*sceneNode{r.node("new0", 0), r.node("new1", 1)}
	var pods []*corev1.Pod
	for i, addr := range had {
		r.await("the lease of the old node has ended", func() bool { return !strings.HasPrefix(r.lessee(addr), "old") })
		pods = append(pods, r.pod(nodes[1-i], r.victim, fmt.Sprint("worker-", i), nil, ofSet))
	}
	for i, pod := range pods {
		if got := r.gets(nodes[1-i], pod, "net1", rail); got != had[1-i] {
			r.Errorf("%s gets %s, and its node's part has %s", pod.Name, got, had[1-i])
		}
	}
}

func (r *scene) sharedPart() {
	rail := r.rail(28)
	r.awaitLessee(r.addr(0, 2), r.node("idle", 0))
	busy := r.node("busy", 0)
	r.gets(busy, r.pod(busy, r.victim, "web", nil), "net1", rail)
}

// The chart's policy lets an agent take over one pinned address in each update.
func (r *scene) claimsTogether() {
	one := r.node("one")
	pool := r.pool("p", r.addr(0, 1), 9)
	pods := map[netip.Addr]*corev1.Pod{}
	for i := range byte(6) {
		name, addr := fmt.Sprint("vm", i), r.addr(0, i+1)
		r.claim(r.victim, name, "lan", addr)
		r.awaitPin(addr, name)
		pods[addr] = r.pod(one, r.victim, "launcher-"+name, withClaim(name), ofMachine(name))
	}
	r.catchUp(one)
	var all sync.WaitGroup
	defer all.Wait()
	for addr, pod := range pods {
		all.Go(func() {
			if got, err := one.Add(r.Context(), inLAN(pod, "net1", pool)); err != nil || got.Addresses[0].Prefix.Addr() != addr {
				r.Errorf("the first ADD of %s gets %+v, %v, want %s", pod.Name, got, err, addr)
			}
		})
	}
}

func (r *scene) pendingOnDeletedNode() {
	one := r.node("one")
	pool := r.pool("closed", r.addr(0, 1), 1, r.victim)
	pod := r.pod(one, r.victim, "web", nil)
	had := r.gets(one, pod, "eth0", pool)
	r.runs(pod, had) // which keeps the lease until the other pod is there
	r.dies(one)
	r.ends(nil, r.pod(one, r.tenant, "late", nil, func(p *corev1.Pod) { p.Finalizers = []string{"example.com/stay"} }))
	r.ends(nil, pod) // both as the garbage collector of pods does
	r.await("the lease of the deleted node has ended", func() bool { return r.lessee(had) == "" })
}
