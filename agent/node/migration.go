package node

import (
	"context"
	"errors"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/holdfast-ipam/holdfast/agent/internal/endpoints"
	"github.com/holdfast-ipam/holdfast/cni"
	"github.com/holdfast-ipam/holdfast/internal/identity"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/lease"
)

// migrationPeriod is how often the node that a virtual machine is leaving looks for the machine's other pod.
const migrationPeriod = 5 * time.Second

// takeBack takes the leases of a virtual machine back after a failed migration: the other node has taken
// them over, and the machine runs on here. Endpoint and routes follow the lease. It makes no request unless
// a machine is leaving this node.
func (a *Agent) takeBack(ctx context.Context) (err error) {
	stays := map[*corev1.Pod]bool{}
	for _, e := range a.lessee.Where(func(e *lease.Entry) bool { return e.Kind == identity.KindMachine && e.Moved && e.Answered() }) {
		pod, ok := a.pods.cachedUID(cni.Pod{Namespace: e.Namespace, Name: e.PodName(), UID: e.Owner.PodUID})
		if !ok || !cluster.GoesOn(pod) {
			continue
		}
		var failed error
		if _, known := stays[pod]; !known {
			var others []corev1.Pod
			others, failed = endpoints.OtherPods(ctx, a.Cluster, pod, e.Pod)
			stays[pod] = failed == nil && len(others) == 0
		}
		if stays[pod] {
			failed = a.lessee.TakeBack(ctx, &e)
			a.endpoints.Reread(e.Namespace, e.Pod)
			a.ipamClaims.answered(pod, e.Owner.Interface, nil)
		}
		err = errors.Join(err, failed)
	}
	return err
}
