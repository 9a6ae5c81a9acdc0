package memapi

import (
	"cmp"
	"context"
	"encoding/json"
	"net/http"
	"net/url"
	"slices"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
)

// delete marks an object as deleted, or removes it if it has no finalizers.
func (s *Server) delete(ctx context.Context, r *resource, q Request) (*http.Response, error) {
	var options metav1.DeleteOptions
	text, err := q.bodyAsJSON(&metav1.DeleteOptions{})
	if err == nil && len(text) > 0 {
		err = json.Unmarshal(text, &options)
	}
	if err != nil {
		return nil, err
	}
	if len(options.DryRun) > 0 {
		q.Query = url.Values{"dryRun": options.DryRun}
	}
	is, text, err := s.change(r, q, func(was Object) (Object, error) {
		if !meets(was, options.Preconditions) {
			return nil, apierrors.NewConflict(schema.GroupResource{Group: q.Group, Resource: r.Kind.Kind}, q.Name, errModified)
		}
		is := markedAsDeleted(was, options.PropagationPolicy)
		if s.awaitsKubelet(q) {
			is.SetDeletionGracePeriodSeconds(options.GracePeriodSeconds)
		}
		return is, s.admit(ctx, q, was, nil)
	})
	if err != nil {
		return nil, err
	}
	if len(is.GetFinalizers()) == 0 {
		text = encode(metav1.Status{
			APIVersion: "v1", Kind: "Status", Status: metav1.StatusSuccess,
			Details: &metav1.StatusDetails{Group: q.Group, Kind: q.Resource, Name: q.Name, UID: is.GetUID()},
		})
	}
	return answer(http.StatusOK, text), nil
}

func (s *Server) awaitsKubelet(q Request) bool { return s.KeepsDeletedPods && q.Resource == "pods" }

func meets(o Object, p *metav1.Preconditions) bool {
	if p == nil {
		return true
	}
	uid, version := o.GetUID(), o.GetResourceVersion()
	return *cmp.Or(p.UID, &uid) == uid && *cmp.Or(p.ResourceVersion, &version) == version
}

// markedAsDeleted returns a copy of an object with the time of its deletion, and with the finalizer by which a policy
// instructs Kubernetes' garbage collector.
func markedAsDeleted(was Object, policy *metav1.DeletionPropagation) Object {
	is := clone(was)
	if is.GetDeletionTimestamp() == nil {
		is.SetDeletionTimestamp(new(metav1.Now()))
		is.SetDeletionGracePeriodSeconds(new(int64))
	}
	if policy == nil {
		return is
	}
	finalizers := slices.DeleteFunc(is.GetFinalizers(), func(name string) bool {
		return name == metav1.FinalizerOrphanDependents || name == metav1.FinalizerDeleteDependents
	})
	switch *policy {
	case metav1.DeletePropagationOrphan:
		finalizers = append(finalizers, metav1.FinalizerOrphanDependents)
	case metav1.DeletePropagationForeground:
		finalizers = append(finalizers, metav1.FinalizerDeleteDependents)
	}
	is.SetFinalizers(finalizers)
	return is
}
