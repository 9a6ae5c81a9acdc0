package poolstatus

import (
	"context"
	"log/slog"
	"net/netip"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/controller/reconcile"
	"github.com/holdfast-ipam/holdfast/internal/ipam/holder"
	"github.com/holdfast-ipam/holdfast/internal/ipam/survey"
	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
	"github.com/holdfast-ipam/holdfast/internal/kube/ipblock"
	"github.com/holdfast-ipam/holdfast/internal/kube/watch"
	"github.com/holdfast-ipam/holdfast/lease"
)

// pacedPool has a reconciler's event handlers and queue on synctest's clock. Each key that leaves the queue
// counts as a status write, unless the status is up to date.
type pacedPool struct {
	*reconciler
	t      *testing.T
	pool   *v2beta1.SpiderIPPool
	writes int
	// upToDate is set by a write, and cleared by [pacedPool.change].
	upToDate bool
}

// runPacedPool calls play with a new pool whose first status has just been written.
func runPacedPool(t *testing.T, play func(*pacedPool)) {
	synctest.Test(t, func(t *testing.T) {
		pools := watch.New[*v2beta1.SpiderIPPool, *v2beta1.SpiderIPPoolList](nil, &v2beta1.SpiderIPPool{}, watch.Options[*v2beta1.SpiderIPPool]{
			Networks: func(p *v2beta1.SpiderIPPool) []netip.Prefix { return reconcile.ParseNetwork(p.Spec.Subnet) },
		})
		p := &pacedPool{t: t, reconciler: &reconciler{
			Caches: &reconcile.Caches{Pools: pools}, Surveyor: survey.New(nil, identity.AddressKeepingRules{}),
			queue:           reconcile.NewQueue[string](t.Context(), ""),
			lastStatusWrite: map[string]time.Time{}, specSeenAt: map[string]time.Time{}, dueSurveys: map[string]dueSurvey{},
			writePacers: map[string]writePacer{}, addressesByPool: map[string]parsedPoolAddresses{},
		}}
		p.pool = &v2beta1.SpiderIPPool{
			Name: "lan", Generation: 1,
			Spec: v2beta1.IPPoolSpec{Subnet: "10.6.0.0/16", IPs: v2beta1.Ranges{"10.6.0.1-10.6.0.200"}},
		}
		if err := p.Pools.GetStore().Add(p.pool); err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithCancel(t.Context())
		var worker sync.WaitGroup
		defer worker.Wait()
		defer cancel()
		worker.Go(func() { p.queue.RunWorkers(ctx, 1, slog.New(slog.DiscardHandler), p.countWrite) })
		p.change().poolChanged(nil, p.pool)
		p.wantWrites("a new pool", reconcileBatchDelay, 1)
		play(p)
	})
}

func (p *pacedPool) countWrite(_ context.Context, name string) (again bool, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.upToDate {
		p.lastStatusWrite[name], p.upToDate = time.Now(), true
		p.writes++
	}
	return false, nil
}

// change marks the pool's status as outdated, and returns the reconciler whose handler gets the event.
func (p *pacedPool) change() *reconciler {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.upToDate = false
	return p.reconciler
}

// takeWrites advances the clock, and returns the number of writes since the last call.
func (p *pacedPool) takeWrites(after time.Duration) (writes int) {
	time.Sleep(after + time.Microsecond)
	synctest.Wait()
	p.mu.Lock()
	defer p.mu.Unlock()
	writes, p.writes = p.writes, 0
	return writes
}

func (p *pacedPool) wantWrites(change string, after time.Duration, want int) {
	p.t.Helper()
	if got := p.takeWrites(after); got != want {
		p.t.Errorf("%s: %d writes within %s, want %d", change, got, after, want)
	}
}

// endpointOfPod returns the endpoint of a pod with two addresses of the pool.
func endpointOfPod(uid string) *holder.Endpoint {
	return &holder.Endpoint{Evidence: []holder.Evidence{
		{Addr: netip.MustParseAddr("10.6.0.1"), Pool: "lan", PodUID: uid}, {Addr: netip.MustParseAddr("10.6.0.2"), Pool: "lan", PodUID: uid},
	}}
}

func TestFirstChangeIsWrittenAtOnceAlthoughCountsWereJustWritten(t *testing.T) {
	runPacedPool(t, func(p *pacedPool) {
		prefix := lease.BlockOf(netip.MustParseAddr("10.6.0.1"))
		name := metav1.ObjectMeta{Name: lease.Name(prefix)}
		block, err := lease.NewBlock(prefix)
		if err != nil {
			p.t.Fatal(err)
		}
		block.Claim(lease.Node{Name: "a", UID: "a"}, 0b10)
		claimed, pinned := &ipblock.Object{ObjectMeta: name, Block: block}, &ipblock.Object{ObjectMeta: name, Block: block}
		pinned.Block.Pins = []lease.Pin{{Addr: netip.MustParseAddr("10.6.0.1")}}
		p.change().blockChanged(nil, claimed)
		for range 2 * maxPromptWrites {
			p.change().endpointChanged(endpointOfPod("a"), endpointOfPod("a"))
		}
		p.wantWrites("a claim and resyncs", reconcileBatchDelay, 0)
		wantPromptWrite := func(change string) {
			p.t.Helper()
			p.wantWrites(change, reconcileBatchDelay, 1)
			p.wantWrites("a pause after "+change, burstEndGap, 0)
		}
		p.change().endpointChanged(nil, endpointOfPod("a"))
		wantPromptWrite("a pod starts")
		p.change().endpointChanged(endpointOfPod("a"), endpointOfPod("b"))
		wantPromptWrite("a pod is replaced")
		p.change().endpointChanged(endpointOfPod("b"), nil)
		wantPromptWrite("a pod goes")
		p.change().blockChanged(pinned, claimed)
		wantPromptWrite("a pin is removed")
	})
}

func TestChangedSpecIsReconciledAtOnceEvenInABurst(t *testing.T) {
	runPacedPool(t, func(p *pacedPool) {
		for range 100 {
			p.change().endpointChanged(nil, endpointOfPod("a"))
		}
		for range 2 * maxPromptWrites {
			p.wantWrites("a change", reconcileBatchDelay, 1)
			resized := p.pool.DeepCopy()
			resized.Generation++
			p.change().poolChanged(p.pool, resized)
		}
	})
}

func TestChangesAfterTheFirstAreWrittenTogetherWhenTheyEnd(t *testing.T) {
	runPacedPool(t, func(p *pacedPool) {
		p.change().endpointChanged(nil, endpointOfPod("a"))
		p.wantWrites("the first pod", reconcileBatchDelay, 1)
		for range 4 {
			p.change().endpointChanged(nil, endpointOfPod("a"))
			p.wantWrites("a further pod", burstEndGap/2, 0)
		}
		p.wantWrites("the end of the burst", burstEndGap/2+reconcileBatchDelay, 1)
	})
}

// The comparison is with changes that are all gathered for gatherInterval. Pods that trickle in with pauses of
// burstEndGap each look like a script's single pod, so a short trickle may cost the prompt writes.
func TestBurstCostsNoMoreWritesThanGatheringEverything(t *testing.T) {
	for _, burst := range []struct{ pods, perSecond, extra int }{
		{30, 1000, 0}, {100, 100, 0}, {1000, 500, 0}, {1000, 100, 0}, {5, 10, 0}, {30, 10, 0}, {300, 10, 0}, {20, 6, 0},
		{100, 5, 0}, {100, 3, 0}, {100, 2, 0}, {20, 1, 0}, {10, 3, maxPromptWrites},
	} {
		countWrites := func(podStarts func(*reconciler)) (writes int) {
			runPacedPool(t, func(p *pacedPool) {
				time.Sleep(time.Minute)
				for range burst.pods {
					podStarts(p.change())
					writes += p.takeWrites(time.Second / time.Duration(burst.perSecond))
				}
				writes += p.takeWrites(slowGatherInterval)
				p.change().endpointChanged(endpointOfPod("a"), nil)
				p.wantWrites("a pod goes after the burst", reconcileBatchDelay, 1)
			})
			return writes
		}
		gathered := countWrites(func(r *reconciler) { r.enqueue("lan") })
		got := countWrites(func(r *reconciler) { r.endpointChanged(nil, endpointOfPod("a")) })
		t.Logf("%4d pods at %4d a second: %2d writes, %2d if all are gathered", burst.pods, burst.perSecond, got, gathered)
		if got > gathered+burst.extra {
			t.Errorf("%d pods at %d a second cost %d writes, want at most %d", burst.pods, burst.perSecond, got, gathered+burst.extra)
		}
	}
}
