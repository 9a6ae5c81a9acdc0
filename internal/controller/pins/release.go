// Package pins keeps the pins that belong to no StatefulSet and no virtual machine. It removes the pins of
// single pods that have ended (release.go), and pins the addresses that IPAMClaims name (ipamclaims.go).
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

	"github.com/holdfast-ipam/holdfast/internal/clock"
	"github.com/holdfast-ipam/holdfast/internal/controller/reconcile"
	"github.com/holdfast-ipam/holdfast/internal/holder"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/ipamclaim"
	"github.com/holdfast-ipam/holdfast/internal/kube/watch"
	"github.com/holdfast-ipam/holdfast/internal/survey"
	"github.com/holdfast-ipam/holdfast/lease"
)

// lookPeriod is how often the controller looks for pods that have ended, while addresses
// are pinned to single pods. A pin goes when two looks have not found its pod with the
// address: if a pod was deleted by force, its kubelet needs that time to end the containers.
const lookPeriod = 30 * time.Second

// Run removes the pins of pods that have ended until ctx ends. It makes no request while
// there is no such pin.
func Run(ctx context.Context, c *cluster.Client, caches *reconcile.Caches, log *slog.Logger) {
	if !watch.Synced(ctx, caches.Blocks) {
		return
	}
	missed := map[lease.Pin]bool{}
	for ctx.Err() == nil {
		next, err := look(ctx, c, pinsOf(caches), missed, log)
		if err != nil && ctx.Err() == nil {
			log.Warn("look for the end of pods that had an address before their pool's first use", "err", err)
		} else {
			missed = next
		}
		clock.Sleep(ctx, lookPeriod, nil)
	}
}

// pinsOf returns the cached pins of single pods, and those of external hosts and of
// nodes that no lessee removes any more.
func pinsOf(caches *reconcile.Caches) (pins []lease.Pin) {
	for _, b := range caches.Blocks.All() {
		for _, p := range b.Block.Pins {
			_, leased := b.Block.LesseeOf(p.Addr)
			if !ipamclaim.IsHolder(p.Identity) && (p.Identity.Kind == lease.KindPod || !p.Identity.Lasts() && !leased) {
				pins = append(pins, p)
			}
		}
	}
	return pins
}

// look compares pins with the pods that exist. It returns the pins that were missed now, and
// removes those that were missed the last time too.
func look(ctx context.Context, c *cluster.Client, pins []lease.Pin, missed map[lease.Pin]bool, log *slog.Logger) (map[lease.Pin]bool, error) {
	if len(pins) == 0 {
		return nil, nil
	}
	alive, err := listCrowded(ctx, c, pins)
	if err != nil {
		return nil, err
	}
	next, due := map[lease.Pin]bool{}, map[netip.Prefix]bool{}
	for _, p := range pins {
		name := p.Identity.Namespace + "/" + p.Identity.Pod
		has := alive[name+" "+p.Addr.String()]
		if !has && p.Identity.Kind == lease.KindPod {
			if has, err = hasAddress(ctx, c, p); err != nil {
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
		released, err := Release(ctx, c, prefix)
		for _, p := range released {
			log.Info("gave an address back", "block", lease.Name(prefix), "addr", p.Addr, "pod", p.Identity.Namespace+"/"+p.Identity.Pod, "interface", p.Identity.Interface)
		}
		errs = append(errs, err)
	}
	return next, errors.Join(errs...)
}

// maxReads is up to how many pins in one namespace the pods are read one by one.
const maxReads = 64

// listCrowded lists the pods of namespaces with more than maxReads pins. It returns each pod with each of its addresses,
// as "namespace/name address".
func listCrowded(ctx context.Context, c *cluster.Client, pins []lease.Pin) (map[string]bool, error) {
	count, alive := map[string]int{}, map[string]bool{}
	for _, pin := range pins {
		if count[pin.Identity.Namespace]++; count[pin.Identity.Namespace] != maxReads+1 {
			continue
		}
		pods, err := survey.ListPods(ctx, c, pin.Identity.Namespace)
		if err != nil {
			return nil, err
		}
		for _, p := range pods {
			for _, a := range p.Addresses {
				alive[p.Namespace+"/"+p.Name+" "+a.Addr.String()] = true
			}
		}
	}
	return alive, nil
}

// Release removes the pins of a block whose pods do not have the address any more, by quorum
// reads of the block and then of the pods. It returns these pins.
func Release(ctx context.Context, c *cluster.Client, prefix netip.Prefix) (released []lease.Pin, err error) {
	var unknown error
	err = cluster.UpdateBlock(ctx, c, prefix, func(b *lease.Block) (changed bool) {
		released, unknown = nil, nil
		for _, p := range slices.Clone(b.Pins) {
			if p.Identity.Lasts() || ipamclaim.IsHolder(p.Identity) {
				continue
			}
			_, has := b.LesseeOf(p.Addr) // which removes the pins of external hosts and of itself
			var err error
			if p.Identity.Kind == lease.KindPod {
				has, err = hasAddress(ctx, c, p)
			}
			var heir *holder.Claim
			if err == nil && !has && p.Identity.Interface == survey.SeveralPods {
				heir, err = survey.NextPod(ctx, c, p.Addr)
			}
			if err == nil && !has {
				changed, err = true, b.Drop(p.Addr, p.Identity)
				if heir == nil || !survey.Pin(b, heir) {
					released = append(released, p)
				}
			}
			unknown = errors.Join(unknown, err)
		}
		return changed
	})
	return released, errors.Join(err, unknown)
}

// hasAddress reports whether the pod of a pin exists, has not finished, and may still have
// the address: its status or its endpoint names it, or its status names no address yet. A pod that the
// pin records has it until its endpoint shows another one on the interface.
func hasAddress(ctx context.Context, c *cluster.Client, p lease.Pin) (bool, error) {
	id := p.Identity
	stored, err := c.Kube().Pods(id.Namespace).Get(ctx, id.Pod, metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		return false, nil
	}
	if err != nil {
		return true, fmt.Errorf("read pod %s/%s: %w", id.Namespace, id.Pod, err)
	}
	pod, ok := holder.PodOf(stored)
	if !ok {
		return false, nil
	}
	named := func(a lease.EndpointAddress) bool { return a.Addr == p.Addr }
	if len(pod.Addresses) == 0 || slices.ContainsFunc(pod.Addresses, named) {
		return true, nil
	}
	e, err := c.Endpoint(ctx, id.Namespace, id.Pod)
	if cluster.IgnoreNotFound(err) != nil {
		return true, err
	}
	if e.PodUID != pod.UID {
		e = lease.Endpoint{}
	}
	return e.Has(p.Addr) || p.Bearers.Has(lease.Bearer{Name: pod.Name, UID: pod.UID}) && len(e.Of(id.Interface)) == 0, nil
}
