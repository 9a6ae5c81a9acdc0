package agent

import (
	"cmp"
	"context"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/holdfast-ipam/holdfast/internal/kube"
	"github.com/holdfast-ipam/holdfast/internal/kube/daemon"
	"github.com/holdfast-ipam/holdfast/lease"
	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

// diskCheckPeriod is how often the journal's disk is tried. The kubelet asks as often whether the agent is ready.
const diskCheckPeriod = 3 * time.Second

// diskWatcher notices a disk that is full or read-only before a pod does, and has the postponed releases written when
// it works again. Beside the refused ADDs, it alone reports such a failure: once at its start, and once at its end.
type diskWatcher struct {
	*daemon.Daemon
	node      lease.Node
	lessee    *lessee.Lessee
	leaseLoop *leaseLoop
	// isReported is set between the two reports.
	isReported bool
}

// check tries the disk once. Calls must not overlap.
func (w *diskWatcher) check(context.Context) error {
	before := w.lessee.DiskError()
	now := w.lessee.CheckDisk()
	if failure := cmp.Or(now, before); failure != nil && !w.isReported {
		w.isReported = true
		w.Log.Error("pods can end on this node, but get no address until its disk has room and is writable", "err", failure)
		w.Events.Eventf(kube.NodeReference(w.node.Name, w.node.UID), corev1.EventTypeWarning, "JournalUnwritable",
			"%s. Pods can end on this node, but get no address until its disk has room and is writable", failure)
		w.leaseLoop.triggerReconcile()
	}
	if now == nil && w.isReported {
		w.isReported = false
		w.Log.Info("the journal can be written again")
		w.leaseLoop.triggerReconcile()
	}
	return nil
}
