package gc

import (
	"context"
	"errors"
	"fmt"
	"strings"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/rest"

	"github.com/holdfast-ipam/holdfast/internal/identity"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/lease"
)

// Pods of other owners than StatefulSets keep their addresses as long as their endpoints exist.
// Such an endpoint has an owner reference, so Kubernetes' garbage collector deletes it with the
// owner. Only owners that say which pods they have are read, to find out whether the owner has
// dropped a pod. An owner that is gone is no reason to give up an address: the garbage collector
// knows better.

// FindOwner returns a function that reads the owners of endpoints for a [Collector]. The client may
// be that of any API group. It reads no kind that the rules do not name.
func FindOwner(client rest.Interface, rules identity.Rules) func(ctx context.Context, namespace string, owner lease.Reference) (identity.Members, error) {
	return func(ctx context.Context, namespace string, owner lease.Reference) (identity.Members, error) {
		kind, counts := rules.Counting(owner)
		if !counts || len(rest.IsValidPathSegmentName(owner.Name)) > 0 { // no object has such a name
			return identity.Members{}, nil
		}
		root := "/apis"
		if !strings.Contains(kind.APIVersion, "/") {
			root = "/api"
		}
		object, err := client.Get().AbsPath(root, kind.APIVersion).Namespace(namespace).Resource(kind.Resource).Name(owner.Name).
			SetHeader("Accept", "application/json").Do(ctx).Raw()
		if apierrors.IsNotFound(err) {
			return identity.Members{}, nil
		}
		if err != nil {
			return identity.Members{}, err
		}
		return kind.MembersOf(object)
	}
}

// lookUpOwners reads the endpoints of pods that no StatefulSet wants, and finds out which of these
// have another owner. It reads each owner once.
func (c *Collector) lookUpOwners(ctx context.Context, found []*lookup) {
	type owner struct {
		namespace string
		lease.Reference
	}
	members := map[owner]identity.Members{}
	errs := map[owner]error{}
	for _, l := range found {
		if l.wanted || l.kind != "" || l.err != nil {
			continue
		}
		e, err := c.Cluster.Endpoint(ctx, l.namespace, l.name)
		of := owner{l.namespace, e.EndsWith}
		switch {
		case errors.Is(err, lease.ErrNotFound):
			continue
		case err == nil && of.Reference == lease.Reference{}:
			if l.mayRetain() {
				l.endpoint = &e
			}
			continue
		case err != nil:
			l.err = fmt.Errorf("read endpoint %s/%s: %w", l.namespace, l.name, err)
			continue
		}
		if _, known := members[of]; !known && c.Owner != nil {
			members[of], errs[of] = c.Owner(ctx, l.namespace, e.EndsWith)
		}
		if errs[of] != nil {
			l.err = fmt.Errorf("read %s %s/%s: %w", of.Kind, l.namespace, of.Name, errs[of])
		} else if members[of].Wants(l.name) {
			l.wanted, l.endpoint = true, &e
		}
	}
}

// isCounted reports whether the owner of an identity says which pods it has. Such owners are not
// watched.
func (r *reconciler) isCounted(id lease.Identity) bool {
	e, ok := r.Endpoints.Get(id.Namespace + "/" + id.Pod)
	if !ok || id.Kind != "" {
		return false
	}
	_, counts := r.owners.Counting(e.Record.EndsWith)
	return counts
}

// restoreOfPod creates the endpoint of a single pod again that a user has deleted while the pod goes on: the
// counts of pools, and what guards them, rely on it.
func (r *reconciler) restoreOfPod(ctx context.Context, deleted lease.Endpoint) error {
	pod, err := r.cluster.Kube().Pods(deleted.Namespace).Get(ctx, deleted.Pod, metav1.GetOptions{})
	switch {
	case apierrors.IsNotFound(err):
		return nil
	case err != nil:
		return fmt.Errorf("read pod %s/%s: %w", deleted.Namespace, deleted.Pod, err)
	case string(pod.UID) != deleted.PodUID || !cluster.GoesOn(pod):
		return nil
	}
	return r.collector.create(ctx, deleted)
}

// podStays reports whether an endpoint has a pod that is not being deleted. The agent of such a pod
// would write the endpoint again.
func (r *reconciler) podStays(ctx context.Context, e *lease.Endpoint) (bool, error) {
	pod, err := r.cluster.Kube().Pods(e.Namespace).Get(ctx, e.Pod, metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		return false, nil
	}
	if err != nil {
		return false, fmt.Errorf("read pod %s/%s: %w", e.Namespace, e.Pod, err)
	}
	return pod.DeletionTimestamp == nil, nil
}
