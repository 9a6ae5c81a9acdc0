package fence

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/controller/reconcile"
	"github.com/holdfast-ipam/holdfast/internal/kube/ipblock"
	"github.com/holdfast-ipam/holdfast/lease"
)

func TestReleaseOnALostNodeNamesThePodThatIsDeletedByThen(t *testing.T) {
	w := newWard(t)
	var log bytes.Buffer
	requests := 0
	r := &reconciler{
		Caches: emptyCaches(t), Log: slog.New(slog.NewTextHandler(&log, nil)),
		queue: reconcile.NewQueue[lease.Node](t.Context(), "test"),
		fencer: Fencer{HoldDown: holdDown, Now: w.Now, Pods: func(context.Context, string) ([]corev1.Pod, error) {
			requests++
			return []corev1.Pod{{
				Namespace: "shop", Name: "front", UID: "u",
				Status: corev1.PodStatus{PodIPs: []corev1.PodIP{{IP: "10.6.168.97"}}},
			}}, nil
		}},
	}
	defer r.queue.ShutDown()
	before, err := w.cluster.Block(t.Context(), w.block)
	if err == nil {
		pool := &v2beta1.SpiderIPPool{
			Name: "lan", Spec: v2beta1.IPPoolSpec{Subnet: "10.6.0.0/16", IPs: v2beta1.Ranges{"10.6.168.1-10.6.168.254"}},
		}
		err = errors.Join(r.Pools.GetStore().Add(pool), r.Blocks.GetStore().Add(&ipblock.Object{Name: w.block, Block: before}))
	}
	if err != nil {
		t.Fatal(err)
	}
	r.observeLessee(w.lessee, nil)
	for range 2 {
		if _, err := r.reconcile(t.Context(), w.lessee); err != nil {
			t.Fatal(err)
		}
	}
	after := before.Clone()
	after.Fence(w.lessee.UID, nil)
	r.logReleasesOfLostNodes(&before, &after)
	r.logReleasesOfLostNodes(&before, &after)
	const want = `event=released address=10.6.168.97 pool=lan namespace=shop pod=front podUID=u owner=Pod/front interface=eth0 node=a reason=node-lost`
	if strings.Count(log.String(), "pool=lan") != 3 || !strings.Contains(log.String(), want) {
		t.Errorf("the log is\n%s", &log)
	}
	if requests != 1 || len(r.lost.byNodeUID) > 0 {
		t.Errorf("the node cost %d requests, and %v stays in memory", requests, r.lost.byNodeUID)
	}
}
