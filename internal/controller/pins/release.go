// Package pins removes the pins of single pods that have ended.
package pins

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/internal/base/panics"
	"github.com/holdfast-ipam/holdfast/internal/controller/reconcile"
	"github.com/holdfast-ipam/holdfast/internal/ipam/assignment"
	"github.com/holdfast-ipam/holdfast/internal/ipam/holder"
	"github.com/holdfast-ipam/holdfast/internal/ipam/survey"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/watch"
	"github.com/holdfast-ipam/holdfast/lease"
)

// DefaultCheckPeriod is how often the controller checks whether the pods that addresses are pinned to have
// ended. A pin is removed only after two checks in a row have not found its pod with the address: the kubelet
// needs that time to stop the containers of a force-deleted pod. The pin of a pod that its kubelet reports as finished
// goes at once (finished.go).
const DefaultCheckPeriod = 30 * time.Second

// Config holds the settings of the duty.
type Config struct{ CheckPeriod time.Duration }

// Duty periodically removes the pins that last only as long as one pod, once that pod has ended. It makes no
// request while there is no such pin.
func (c Config) Duty(ctx context.Context, t reconcile.Term) reconcile.Duty {
	finished := newFinishedPods(ctx, t)
	missed := map[lease.Pin]bool{}
	check := func(ctx context.Context) {
		next, err := releasePinsOfEndedPods(ctx, t.Cluster, pinsThatMayExpire(t.Caches), missed, t.PoolOf, t.Log)
		if err != nil && ctx.Err() == nil {
			t.Log.Warn("look for the end of pods that had an address before their pool's first use", "err", err)
		} else {
			missed = next
		}
	}
	return reconcile.Duty{
		Needs: []watch.Cache{t.Blocks}, Begin: finished.begin,
		Work: append(finished.queue.Workers(1, t.Log, finished.release), finished.follow, reconcile.Every(c.CheckPeriod, "pins", check)),
	}
}

// pinsThatMayExpire returns the cached pins that last only as long as one pod. It also returns the pins for
// external hosts and nodes if no node leases their address. Normally the leasing node removes those pins.
func pinsThatMayExpire(caches *reconcile.Caches) (pins []lease.Pin) {
	for _, b := range caches.Blocks.All() {
		for _, p := range b.Block.Pins {
			_, leased := b.Block.LesseeOf(p.Addr)
			orphaned := p.Holder().EndsWithLease() && !leased
			if p.Holder().EndsWithPod() || orphaned {
				pins = append(pins, p)
			}
		}
	}
	return pins
}

// releasePinsOfEndedPods returns the pins whose pod is gone or no longer has the address. missed is the result of
// the previous call. A pin that is in both results is removed.
func releasePinsOfEndedPods(ctx context.Context, c *cluster.Client, pins []lease.Pin, missed map[lease.Pin]bool,
	poolOf func(netip.Addr) string, log *slog.Logger) (map[lease.Pin]bool, error) {
	if len(pins) == 0 {
		return nil, nil
	}
	alive, err := listPodsWhereManyPins(ctx, c, pins)
	if err != nil {
		return nil, err
	}
	next, due := map[lease.Pin]bool{}, map[netip.Prefix]bool{}
	for _, p := range pins {
		h := p.Holder()
		has := slices.ContainsFunc(alive.RankedHolders(p.Addr), func(e holder.Evidence) bool { return e.HolderName() == h.Key() })
		if !has && h.EndsWithPod() {
			if has, err = podMayHaveAddress(ctx, c, p); err != nil {
				return nil, err
			}
		}
		if has {
			continue
		}
		next[p] = true
		if missed[p] {
			due[lease.BlockOf(p.Addr)] = true
		}
	}
	var errs []error
	for prefix := range due {
		released, err := ReleaseUnusedInBlock(ctx, c, prefix)
		for _, p := range released {
			assignment.LogRemovedPin(log, p, nil, poolOf)
		}
		errs = append(errs, err)
	}
	return next, errors.Join(errs...)
}

// maxPodGetsPerNamespace is the most pods of one namespace that are fetched one by one, with one request for each
// pin. If the namespace has more pins to check, its pods are listed instead.
const maxPodGetsPerNamespace = 64

// listPodsWhereManyPins lists the pods of each namespace that has more than [maxPodGetsPerNamespace] pins. It
// returns the addresses of these pods.
func listPodsWhereManyPins(ctx context.Context, c *cluster.Client, pins []lease.Pin) (*holder.EvidenceByAddress, error) {
	count, records := map[string]int{}, holder.ClusterObjects{}
	for _, pin := range pins {
		h := pin.Holder()
		if !h.EndsWithPod() {
			continue
		}
		if count[h.Namespace]++; count[h.Namespace] != maxPodGetsPerNamespace+1 {
			continue
		}
		var pods []holder.Pod // After a panic, the pods are fetched one by one.
		var err error
		panics.Run(ctx, "pins", h.Namespace, func() { pods, err = survey.ListPods(ctx, c, h.Namespace) })
		if err != nil {
			return nil, err
		}
		records.Pods = append(records.Pods, pods...)
	}
	return holder.Find(records, holder.PolicyForPodAddressesInUse()), nil
}

// ReleaseUnusedInBlock removes the pins of a block whose pods no longer have the address, and returns the
// removed pins. It reads the block first and then the pods, by quorum reads.
func ReleaseUnusedInBlock(ctx context.Context, c *cluster.Client, prefix netip.Prefix) ([]lease.Pin, error) {
	return releaseUnused(ctx, c, prefix, func(lease.Holder) bool { return true })
}

// releaseUnused is [ReleaseUnusedInBlock] for the pins of some holders.
func releaseUnused(ctx context.Context, c *cluster.Client, prefix netip.Prefix, isMeant func(lease.Holder) bool) (released []lease.Pin, err error) {
	var unknown error
	err = cluster.UpdateBlock(ctx, c, prefix, func(b *lease.Block) (changed bool) {
		released, unknown = nil, nil
		for _, p := range slices.Clone(b.Pins) {
			h := p.Holder()
			if !h.EndsWithPod() && !h.EndsWithLease() || !isMeant(h) {
				continue
			}
			_, has := b.LesseeOf(p.Addr) // A lessee removes its own pins and the pins of external hosts itself.
			var err error
			if h.EndsWithPod() {
				has, err = podMayHaveAddress(ctx, c, p)
			}
			var heir *holder.Evidence
			if err == nil && !has && h.Kind == lease.HolderSeveralPods {
				heir, err = survey.FindRemainingPodWithAddress(ctx, c, p.Addr)
			}
			if err == nil && !has {
				changed, err = true, b.Drop(p.Addr, p.Identity)
				if heir == nil || !b.Grant(survey.RequestOfEvidence(heir)) {
					released = append(released, p)
				}
			}
			unknown = errors.Join(unknown, err)
		}
		return changed
	})
	return released, errors.Join(err, unknown)
}

// podMayHaveAddress reports whether the pod of a pin exists, has not finished, and may still have the
// address. The pod may have the address if its status or SpiderEndpoint lists it, or if its status lists no
// address yet. If the pin records the pod's name and UID, the pod counts until its endpoint shows another
// address on the interface. A pod that causes a panic may have the address too.
func podMayHaveAddress(ctx context.Context, c *cluster.Client, p lease.Pin) (has bool, err error) {
	has = true
	panics.Run(ctx, "pins", p.Identity, func() { has, err = lookForAddressInPod(ctx, c, p) })
	return has, err
}

func lookForAddressInPod(ctx context.Context, c *cluster.Client, p lease.Pin) (bool, error) {
	h := p.Holder()
	stored, err := c.Kube().Pods(h.Namespace).Get(ctx, h.Name, metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		return false, nil
	}
	if err != nil {
		return true, fmt.Errorf("read pod %s/%s: %w", h.Namespace, h.Name, err)
	}
	pod, ok := holder.PodOf(stored)
	if !ok {
		return false, nil
	}
	isListed := func(endpoints ...*holder.Endpoint) bool {
		_, found := holder.Find(holder.ClusterObjects{Pods: []holder.Pod{pod}, Endpoints: endpoints}, holder.PolicyForPodAddressesInUse()).Holder(p.Addr)
		return found
	}
	if len(pod.Addresses) == 0 || isListed() || cluster.ReportsTooManyAddresses(stored) {
		return true, nil
	}
	e, err := c.Endpoint(ctx, h.Namespace, h.Name)
	if cluster.IgnoreNotFound(err) != nil {
		return true, err
	}
	if e.PodUID != pod.UID {
		e = lease.Endpoint{}
	}
	bearerWithoutOtherAddress := p.Bearers.Has(lease.Bearer{Name: pod.Name, UID: pod.UID}) && len(e.Of(h.Interface)) == 0
	return isListed(holder.EndpointFromRecord(e)) || bearerWithoutOtherAddress, nil
}
