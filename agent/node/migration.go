package node

import (
	"context"
	"errors"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/holdfast-ipam/holdfast/agent/internal/endpoints"
	"github.com/holdfast-ipam/holdfast/cni"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/lease"
)

// failedMigrationCheckPeriod is how often the source node of a live migration checks whether the virtual machine's
// target pod still exists.
const failedMigrationCheckPeriod = 5 * time.Second

// reclaimAfterFailedMigration takes back the leases of a virtual machine whose live migration failed. The
// target node has taken the leases over, but the machine still runs here. The SpiderEndpoint and the routes
// then point to this node again. No API request is made unless a virtual machine is migrating away from this
// node.
func (a *Agent) reclaimAfterFailedMigration(ctx context.Context) (err error) {
	hasMigrated := func(e *lease.Entry) bool {
		return e.Moved && e.Answered() && e.Identity().Holder().Kind == lease.HolderMachine
	}
	stays := map[*corev1.Pod]bool{}
	for _, e := range a.lessee.Where(hasMigrated) {
		pod, ok := a.pods.cachedWithUID(cni.Pod{Namespace: e.Namespace, Name: e.PodName(), UID: e.Owner.PodUID})
		if !ok || !cluster.WouldRecreateSandbox(pod) {
			continue
		}
		var failed error
		if _, known := stays[pod]; !known {
			var others []corev1.Pod
			others, failed = endpoints.OtherPodsOfVirtualMachine(ctx, a.Cluster, pod, e.Pod)
			stays[pod] = failed == nil && len(others) == 0
		}
		if stays[pod] {
			failed = a.lessee.TakeBack(ctx, &e)
			a.endpoints.InvalidateAndEnqueue(e.Namespace, e.Pod)
			a.ipamClaims.recordAddResult(a.decodePod(pod), e.Owner.Interface, nil)
		}
		err = errors.Join(err, failed)
	}
	return err
}
