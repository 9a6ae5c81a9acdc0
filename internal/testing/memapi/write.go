package memapi

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"

	jsonpatch "gopkg.in/evanphx/json-patch.v4"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/validation"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/strategicpatch"
	"k8s.io/apimachinery/pkg/util/validation/field"
)

// errModified is the cause of a conflict.
var errModified = errors.New("the object has been modified")

// change replaces an object by what next makes of it. Admission runs without the lock, so next is called again if the
// object has changed meanwhile.
func (s *Server) change(r *resource, q Request, next func(was Object) (Object, error)) (Object, []byte, error) {
	for {
		was := Get[Object](s, q.Resource, q.Key())
		if was == nil {
			return nil, nil, apierrors.NewNotFound(q.GroupResource(), q.Name)
		}
		is, err := next(was)
		if err != nil {
			return nil, nil, err
		}
		if text, ok := s.commit(r, q, was, is); ok {
			return is, text, nil
		}
	}
}

// commit replaces an object, unless it has changed since it was read. A deleted object goes with its last finalizer.
func (s *Server) commit(r *resource, q Request, was, is Object) (text json.RawMessage, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case r.objects[KeyOf(is)] != was:
		return nil, false
	case q.Query.Has("dryRun"):
		s.complete(r, is)
	case is.GetDeletionTimestamp() != nil && len(is.GetFinalizers()) == 0 && !s.awaitsKubelet(q):
		s.record(r, KeyOf(is), nil)
	case was == nil || !bytes.Equal(encode(is), s.textOf(was, Request{})):
		s.store(r, is)
	}
	return s.textOf(is, q), true
}

// create answers a POST, or the PUT of an object that does not exist.
func (s *Server) create(ctx context.Context, r *resource, q Request) (*http.Response, error) {
	is, faults, err := s.requested(ctx, r, q, nil)
	switch {
	case err != nil:
		return nil, err
	case q.Method == http.MethodPut && is.GetUID() != "":
		return nil, apierrors.NewConflict(q.GroupResource(), q.Name, errModified)
	case q.Method == http.MethodPost && is.GetResourceVersion() != "" && !q.Query.Has("dryRun"):
		return nil, failure(http.StatusInternalServerError, "", "a new object must have no resourceVersion")
	}
	if is.GetName() == "" && is.GetGenerateName() != "" {
		is.SetName(fmt.Sprintf("%.58s%05d", is.GetGenerateName(), s.names.Add(1)))
	}
	if r.HasStatus && q.Resource != "nodes" { // A kubelet registers its Node with a status.
		is = withStatus(is, r.Empty)
	}
	if pod, ok := is.(*corev1.Pod); ok {
		pod.Status.Phase = corev1.PodPending
	}
	is.SetUID("")
	copyServersFields(is, r.Empty)
	if err := s.validate(ctx, q, nil, is, faults); err != nil {
		return nil, err
	}
	text, ok := s.commit(r, q, nil, is)
	if !ok {
		return nil, apierrors.NewAlreadyExists(q.GroupResource(), is.GetName())
	}
	return answer(http.StatusCreated, text), nil
}

// copyServersFields replaces the metadata that no client can write.
func copyServersFields(to, from Object) {
	to.SetGeneration(from.GetGeneration())
	to.SetCreationTimestamp(from.GetCreationTimestamp())
	to.SetDeletionTimestamp(from.GetDeletionTimestamp())
	to.SetDeletionGracePeriodSeconds(from.GetDeletionGracePeriodSeconds())
	to.SetManagedFields(nil)
}

// update answers a PUT or a PATCH.
func (s *Server) update(ctx context.Context, r *resource, q Request) (*http.Response, error) {
	_, text, err := s.change(r, q, func(was Object) (Object, error) { return s.updated(ctx, r, q, was) })
	if apierrors.IsNotFound(err) && q.Method == http.MethodPut && r.isLease() {
		return s.create(ctx, r, q)
	}
	return answer(http.StatusOK, text), err
}

// updated returns an object after an update or a patch.
func (s *Server) updated(ctx context.Context, r *resource, q Request, was Object) (Object, error) {
	is, faults, err := s.requested(ctx, r, q, was)
	if err != nil {
		return nil, err
	}
	if needsVersion := r.isCustom() || r.isLease(); needsVersion && is.GetResourceVersion() == "" {
		faults = append(faults, field.Required(field.NewPath("metadata", "resourceVersion"), ""))
	}
	is.SetResourceVersion(cmp.Or(is.GetResourceVersion(), was.GetResourceVersion()))
	is.SetUID(cmp.Or(is.GetUID(), was.GetUID()))
	isReplaced := q.Method == http.MethodPut && is.GetUID() != was.GetUID()
	if isReplaced || is.GetResourceVersion() != was.GetResourceVersion() {
		return nil, apierrors.NewConflict(q.GroupResource(), q.Name, errModified)
	}
	switch {
	case q.Subresource == "status":
		is = withStatus(was, is)
	case r.HasStatus:
		is = withStatus(is, was)
	}
	if was.GetDeletionTimestamp() == nil && is.GetDeletionTimestamp() != nil {
		faults = append(faults, field.Forbidden(field.NewPath("metadata", "deletionTimestamp"), "only a deletion sets it"))
	}
	copyServersFields(is, was)
	return is, s.validate(ctx, q, was, is, faults)
}

// requested returns the object that a request asks for, with its defaults and after mutating admission, and the faults
// that its schema finds.
func (s *Server) requested(ctx context.Context, r *resource, q Request, was Object) (Object, field.ErrorList, error) {
	text, err := q.bodyAsJSON(clone(r.Empty))
	if err == nil && q.Method == http.MethodPatch {
		text, err = r.applyPatch(was, types.PatchType(q.Header.Get("Content-Type")), text)
	}
	if err != nil {
		return nil, nil, err
	}
	sent, faults, err := r.decode(text, q.Subresource)
	if err != nil {
		return nil, nil, err
	}
	if differ(q.Name, sent.GetName()) || differ(q.Namespace, sent.GetNamespace()) {
		return nil, nil, fmt.Errorf("the path is not that of %s", KeyOf(sent))
	}
	sent.SetNamespace(q.Namespace)
	if s.Mutate == nil {
		return sent, faults, nil
	}
	is, err := s.Mutate(ctx, q, was, sent)
	if err != nil || is == sent {
		return is, faults, err
	}
	return r.decode(encode(is), q.Subresource)
}

// differ reports whether two optional values contradict each other.
func differ(a, b string) bool { return a != "" && b != "" && a != b }

func (k Kind) applyPatch(was Object, kind types.PatchType, patch []byte) ([]byte, error) {
	switch kind {
	case types.MergePatchType:
		return jsonpatch.MergePatch(encode(was), patch)
	case types.StrategicMergePatchType:
		if !k.isCustom() {
			return strategicpatch.StrategicMergePatch(encode(was), patch, was)
		}
	case types.JSONPatchType:
		operations, err := jsonpatch.DecodePatch(patch)
		if err != nil {
			return nil, err
		}
		text, err := operations.Apply(encode(was))
		if err != nil {
			return nil, failure(http.StatusUnprocessableEntity, metav1.StatusReasonInvalid, err.Error())
		}
		return text, nil
	}
	return nil, failure(http.StatusUnsupportedMediaType, metav1.StatusReasonUnsupportedMediaType, fmt.Sprintf("a %s in memory takes no %s", k.Kind, kind))
}

// validate refuses an object with faults or invalid metadata, and leaves any other to validating admission. was is nil
// for a new object.
func (s *Server) validate(ctx context.Context, q Request, was, is Object, faults field.ErrorList) error {
	metadata := field.NewPath("metadata")
	faults = append(faults, validation.ValidateObjectMetaAccessor(is, is.GetNamespace() != "", validation.NameIsDNSSubdomain, metadata)...)
	if was != nil {
		faults = append(faults, validation.ValidateObjectMetaAccessorUpdate(is, was, metadata)...)
	}
	if len(faults) > 0 {
		return apierrors.NewInvalid(is.GetObjectKind().GroupVersionKind().GroupKind(), is.GetName(), faults)
	}
	return s.admit(ctx, q, was, is)
}

func (s *Server) admit(ctx context.Context, q Request, was, is Object) error {
	if s.Validate == nil {
		return nil
	}
	return s.Validate(ctx, q, was, is)
}
