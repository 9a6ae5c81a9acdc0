package integration

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"sync"

	nadv1 "github.com/k8snetworkplumbingwg/network-attachment-definition-client/pkg/apis/k8s.cni.cncf.io/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/holdfast-ipam/holdfast/crds/holdfast/v1alpha1"
	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/base/bounded"
	"github.com/holdfast-ipam/holdfast/internal/controller/admission"
	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
	"github.com/holdfast-ipam/holdfast/internal/kube/daemon"
	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
	"github.com/holdfast-ipam/holdfast/lease"
)

// keepingPlays show that an identity keeps an address as long as it needs it, and no longer.
func keepingPlays() []play {
	return []play{
		{"StatefulSetGivesBackItsOnlyNetwork", (*scene).lostNetwork},
		{"SecondPodWithoutANetworkGivesItBack", (*scene).lostNetworkTwice},
		{"StatefulSetGivesBackACardThatItLoses", (*scene).lostNIC},
		{"ClaimKeepsItsAddressWhileItsPodWaitsForTheOtherFamily", (*scene).otherFamily},
		{"PodKeepsItsAddressInADeletedPoolWithSwitch", (*scene).deletedPoolWithSwitch},
		{"PodKeepsItsAddressWithAnnotationsBeyondALimit", (*scene).unreadAnnotations},
		{"DeletionIsTakenBackBesideAnotherFinalizer", (*scene).anotherFinalizer},
	}
}

// endedWithNet1 runs and ends the pod db-0 of a StatefulSet, and returns the address that it had on net1.
func (r *scene) endedWithNet1(one *sceneNode) netip.Addr {
	pool := r.pool("p", r.addr(0, 1), 9)
	r.set(r.victim, "db", 1)
	pod := r.pod(one, r.victim, "db-0", annotations{nadv1.NetworkAttachmentAnnot: "lan"}, ofSet)
	had := r.gets(one, pod, "net1", pool)
	r.runs(pod, r.ofAnotherIPAM())
	r.ends(one, pod, "net1")
	return had
}

func (r *scene) unreadAnnotations() {
	one := r.node("one")
	had := r.endedWithNet1(one)
	next := r.pod(one, r.victim, "db-0", annotations{nadv1.NetworkAttachmentAnnot: "lan" + strings.Repeat(",other", bounded.Interfaces)}, ofSet)
	if got := r.gets(one, next, "net1", "p"); got != had {
		r.Errorf("the pod has %s instead of %s", got, had)
	}
}

// eth0 is from another IPAM, so the second pod sends no ADD.
func (r *scene) lostNetwork() {
	one := r.node("one")
	had := r.endedWithNet1(one)
	r.wantPin(had, "db-0")
	r.runs(r.pod(one, r.victim, "db-0", nil, ofSet), r.ofAnotherIPAM())
	r.awaitPin(had, "")
}

// The first pod without the network has emptied the endpoint, and has ended before the collector judged the pin.
func (r *scene) lostNetworkTwice() {
	one := r.node("one")
	had := r.endedWithNet1(one)
	next := r.pod(one, r.victim, "db-0", nil, ofSet)
	r.await("the endpoint is emptied", func() bool {
		e, err := r.store.Endpoint(r.Context(), r.victim, "db-0")
		if err == nil {
			e.PodUID, e.Node, e.Addresses = "between", "elsewhere", nil
			_, err = r.store.PutEndpoint(r.Context(), e)
		}
		return err == nil
	})
	r.runs(next, r.ofAnotherIPAM())
	r.awaitPin(had, "")
}

// dranet repeats a request of DRANET until it succeeds.
func (r *scene) dranet(on *sceneNode, path, body string) {
	r.Helper()
	client := http.Client{Transport: &http.Transport{DisableKeepAlives: true, DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return (&net.Dialer{}).DialContext(ctx, "unix", on.options.DRANET)
	}}}
	r.await(path+" succeeds", func() bool {
		got, err := client.Post("http://agent"+path, "application/json", strings.NewReader(body))
		return err == nil && got.Body.Close() == nil && got.StatusCode == http.StatusOK
	})
}

func (r *scene) lostNIC() {
	one := r.node("one")
	stays, goes := r.addr(0, 1), r.addr(0, 2)
	both := []string{r.pool("stays", stays, 1), r.pool("goes", goes, 1)}
	r.set(r.victim, "worker", 1)
	run := func(pools []string) *corev1.Pod {
		pod := r.pod(one, r.victim, "worker-0", nil, ofSet, func(p *corev1.Pod) {
			p.Spec.ResourceClaims = []corev1.PodResourceClaim{{Name: "cards", ResourceClaimTemplateName: new("cards")}}
		})
		for _, pool := range pools {
			r.dranet(one, "/GetProfileConfig", apitest.CardRequest(pod, "nic-"+pool, pool))
		}
		r.runs(pod, r.ofAnotherIPAM())
		return pod
	}
	pod := run(both)
	for _, pool := range both {
		r.dranet(one, "/ReleaseProfileConfig", fmt.Sprintf(`{"device": {"name": "nic-%s"}, "claim_uid": "claim-%s"}`, pool, pod.UID))
	}
	r.ends(one, pod)
	r.wantPin(goes, "worker-0")
	run(both[:1])
	r.awaitPin(goes, "")
	r.wantPin(stays, "worker-0")
}

func (r *scene) otherFamily() {
	one := r.node("one")
	addr := r.addr(0, 1)
	four, six := r.pool("four", addr, 2), r.pool("six", netip.MustParseAddr("fd00::1"), 1)
	inTheWay := r.pod(one, r.tenant, "has-six", annotations{selection.PoolAnnotation: fmt.Sprintf(`{"ipv6":[%q]}`, six)})
	r.gets(one, inTheWay, "eth0")
	r.set(r.tenant, "db", 1)
	r.claim(r.victim, "erp", "lan", addr)
	r.awaitPin(addr, "erp")
	versions, err := r.store.Kinds().IPBlocks().Watch(r.Context(), metav1.SingleObject(metav1.ObjectMeta{Name: lease.Name(lease.BlockOf(addr)), ResourceVersion: r.block(addr).Version}))
	r.must(err)
	defer versions.Stop()

	q := inLAN(r.pod(one, r.victim, "launcher", withClaim("erp"), ofMachine("erp")), "net1", four)
	q.DefaultIPv6Pools = []string{six}
	var waiting sync.WaitGroup
	r.Cleanup(waiting.Wait)
	waiting.Go(func() { _, _ = one.Add(r.Context(), q) }) // the next ADD gets the answer
	r.awaitLessee(addr, one)
	if got := r.gets(one, r.pod(one, r.tenant, "db-0", nil, ofSet), "eth0", four); got == addr {
		r.Fatalf("db-0 gets %s, which the claim has", got)
	}
	for event := range versions.ResultChan() {
		b, ok := event.Object.(*v1alpha1.IPBlock)
		pins := func(name string) bool {
			return ok && slices.ContainsFunc(b.Spec.Pins, func(p v1alpha1.Pin) bool { return p.Pod == name })
		}
		if !pins(r.victim + "/erp") {
			r.Fatalf("the block was without the claim's pin: %+v", event.Object)
		}
		if pins(r.tenant + "/db-0") {
			break
		}
	}
	r.ends(one, inTheWay, "eth0")
	waiting.Wait()
	if got := r.answer(one, q); got != addr {
		r.Errorf("the machine gets %s, and its claim has %s", got, addr)
	}
}

// deleteUsed deletes a pool when it has its finalizer.
func (r *scene) deleteUsed(pool string) {
	r.Helper()
	r.awaitPool(pool, "has its finalizer", func(p *v2beta1.SpiderIPPool) bool { return slices.Contains(p.Finalizers, v2beta1.Finalizer) })
	r.must(r.store.Kinds().IPPools().Delete(r.Context(), pool, metav1.DeleteOptions{}))
}

func (r *scene) deletedPoolWithSwitch() {
	r.settings.StatefulSetPoolChange = daemon.PoolChangeSwitchesAddress
	one := r.node("one")
	first, second := r.pool("first", r.addr(0, 1), 4), r.pool("second", r.addr(0, 5), 4)
	asks := map[string]annotations{
		"one-pool":  {selection.PoolAnnotation: fmt.Sprintf(`{"ipv4":[%q]}`, first)},
		"two-pools": {selection.PoolAnnotation: fmt.Sprintf(`{"ipv4":[%q,%q]}`, first, second)},
	}
	had := map[string]netip.Addr{}
	for set, with := range asks {
		r.set(r.victim, set, 1)
		pod := r.pod(one, r.victim, set+"-0", with, ofSet)
		had[set] = r.gets(one, pod, "eth0")
		r.ends(one, pod, "eth0")
	}
	r.deleteUsed(first)
	r.catchUp(one)
	for set, with := range asks {
		got, err := one.Add(r.Context(), inLAN(r.pod(one, r.victim, set+"-0", with, ofSet), "eth0"))
		if err != nil || got.Addresses[0].Prefix.Addr() != had[set] {
			r.Errorf("%s-0 had %s, its annotation is the same, and it gets %+v, %v", set, had[set], got, err)
		}
	}
}

func (r *scene) anotherFinalizer() {
	one := r.node("one")
	pool := r.pool("web", r.addr(0, 1), 9)
	r.patchPool(pool, types.MergePatchType, `{"metadata":{"finalizers":["example.com/inventory"]}}`)
	r.gets(one, r.pod(one, r.victim, "web", nil), "eth0", pool)
	r.deleteUsed(pool)
	r.patchPool(pool, types.MergePatchType, fmt.Sprintf(`{"metadata":{"annotations":{%q:"true"}}}`, admission.AnnotationKeepPool))
	// The status of a pool is written once in a second at most, so the second survey of a later pool ends after this pool's turn.
	r.resurvey(r.pool("control", r.addr(1, 1), 1), r.addr(1, 2))
	r.patchPool(pool, types.JSONPatchType, `[{"op":"test","path":"/metadata/finalizers/0","value":"example.com/inventory"},{"op":"remove","path":"/metadata/finalizers/0"}]`)
	r.awaitPool(pool, "is back", func(p *v2beta1.SpiderIPPool) bool { return p.DeletionTimestamp == nil })
}
