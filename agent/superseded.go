package agent

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/cenkalti/backoff/v4"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/client-go/tools/record"

	"github.com/holdfast-ipam/holdfast/cni"
	"github.com/holdfast-ipam/holdfast/internal/agentapi"
	"github.com/holdfast-ipam/holdfast/internal/base/clock"
	"github.com/holdfast-ipam/holdfast/internal/base/metrics"
	"github.com/holdfast-ipam/holdfast/internal/kube"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/network/nodenet"
	"github.com/holdfast-ipam/holdfast/lease"
	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

// supersededCheckPeriod is how often the agent looks for superseded sandboxes, unless a pod or a block changes.
const supersededCheckPeriod = 30 * time.Second

// addressWithdrawer takes an address from the sandbox of a pod that is gone, as soon as another pod gets that address.
// [lessee.Lessee.IsSuperseded] decides, and the container node-network does it. Without that container the old sandbox
// goes on answering, and the probe makes its successor wait.
type addressWithdrawer struct {
	node     lease.Node
	lessee   *lessee.Lessee
	pods     *agentapi.Pods
	netns    netnsDir
	releases releaseReporter
	events   record.EventRecorder
	log      *slog.Logger
	// withdraw is nil without the container node-network.
	withdraw func(context.Context, nodenet.Attachment) error

	wake chan struct{}
}

func (w *addressWithdrawer) trigger() { clock.Wake(w.wake) }

func (w *addressWithdrawer) run(ctx context.Context) error {
	retries := backoff.NewExponentialBackOff(backoff.WithInitialInterval(200*time.Millisecond),
		backoff.WithMaxInterval(supersededCheckPeriod), backoff.WithMaxElapsedTime(0))
	for pause := time.Duration(0); clock.Sleep(ctx, pause, w.wake); {
		if err := w.check(ctx); err == nil {
			retries.Reset()
			pause = supersededCheckPeriod
		} else if ctx.Err() == nil {
			w.log.Warn("take an address from a sandbox without a pod", "outcome", "retry", "err", err)
			pause = retries.NextBackOff()
		}
	}
	return nil
}

// check withdraws the addresses of all superseded sandboxes. A pod that the cache shows costs no request.
func (w *addressWithdrawer) check(ctx context.Context) error {
	return w.withdrawWhere(ctx, func(u lessee.OldUse) bool {
		pod, ok := w.pods.CachedWithUID(cni.Pod{Namespace: u.Namespace, Name: u.Pod, UID: u.PodUID})
		return !ok || cluster.AllContainersFinished(pod)
	})
}

// makeWayFor withdraws the addresses of an ADD from earlier pods on this node. The ADD waits for that, because a main
// plugin may leave the node's old route in place, or be refused an address or MAC address that the node has twice.
func (w *addressWithdrawer) makeWayFor(ctx context.Context, entries []lessee.Entry) {
	if !slices.ContainsFunc(entries, func(e lessee.Entry) bool { return len(e.Earlier) > 0 }) {
		return
	}
	isInTheWay := func(u lessee.OldUse) bool {
		return slices.ContainsFunc(entries, func(e lessee.Entry) bool { return e.Addr == u.Addr })
	}
	if w.withdrawWhere(ctx, isInTheWay) != nil {
		w.trigger() // The loop reports the failure, and the probe finds the old sandbox meanwhile.
	}
}

func (w *addressWithdrawer) withdrawWhere(ctx context.Context, isSuspect func(lessee.OldUse) bool) (err error) {
	if w.withdraw == nil {
		return nil
	}
	for _, u := range w.lessee.OldUses() {
		if isSuspect(u) && w.netns.existenceOfSandbox(u.Netns) == sandboxPresent {
			err = errors.Join(err, w.withdrawIfSuperseded(ctx, u))
		}
	}
	return err
}

func (w *addressWithdrawer) withdrawIfSuperseded(ctx context.Context, u lessee.OldUse) error {
	if isSuperseded, err := w.lessee.IsSuperseded(ctx, u); !isSuperseded || err != nil {
		return err
	}
	pod := u.Namespace + "/" + u.Pod
	if err := w.withdraw(ctx, nodenet.Attachment{Netns: nodenet.NetnsName(u.Netns), Interface: u.Interface, Addr: u.Addr}); err != nil {
		return fmt.Errorf("take %s from sandbox %s of pod %s: %w", u.Addr, u.Container, pod, err)
	}
	w.log.Info("address taken from a sandbox without a pod", "address", u.Addr, "pod", pod, "podUID", u.PodUID, "container", u.Container)
	w.events.Eventf(kube.NodeReference(w.node.Name, w.node.UID), corev1.EventTypeNormal, "AddressWithdrawn",
		"%s has gone to another pod, so %s of the deleted pod %s, whose sandbox still ran, is down", u.Addr, u.Interface, pod)
	w.releases.report(metrics.ReleasedWithoutDel, w.lessee.EndUse(u))
	return nil
}
