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
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/strategicpatch"
)

// errModified is the cause of a conflict.
var errModified = errors.New("the object has been modified")

// write creates, changes or deletes an object. Admission runs without the lock, so a write begins again if its object
// has changed meanwhile.
func (s *Server) write(ctx context.Context, r *resource, q Request) (*http.Response, error) {
	if q.Method == http.MethodPost {
		return s.create(ctx, r, q)
	}
	next := s.updated
	if q.Method == http.MethodDelete {
		next = s.deleted
	}
	for {
		was := Get[Object](s, q.Resource, q.Key())
		if was == nil {
			return nil, apierrors.NewNotFound(q.GroupResource(), q.Name)
		}
		is, err := next(ctx, r, q, was)
		if err != nil {
			return nil, err
		}
		if text, ok := s.commit(r, q, was, is); ok {
			return answer(http.StatusOK, text), nil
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
	case is.GetDeletionTimestamp() != nil && len(is.GetFinalizers()) == 0:
		s.record(r, KeyOf(is), nil)
	case was == nil || !bytes.Equal(encode(is), s.textOf(was, Request{})):
		s.store(r, is)
	}
	return s.textOf(is, q), true
}

func (s *Server) create(ctx context.Context, r *resource, q Request) (*http.Response, error) {
	is, err := s.requested(ctx, r, q, nil)
	if err != nil {
		return nil, err
	}
	if is.GetName() == "" && is.GetGenerateName() != "" {
		is.SetName(fmt.Sprintf("%s%05d", is.GetGenerateName(), s.Version()))
	}
	if r.HasStatus && q.Resource != "nodes" { // A kubelet registers its Node with a status.
		is = withStatus(is, r.Empty)
	}
	is.SetUID("")
	copyServersFields(is, r.Empty)
	if err := s.validate(ctx, r, q, nil, is); err != nil {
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

// updated returns an object after an update or a patch.
func (s *Server) updated(ctx context.Context, r *resource, q Request, was Object) (Object, error) {
	is, err := s.requested(ctx, r, q, was)
	if err != nil {
		return nil, err
	}
	if is.GetResourceVersion() == "" && !r.isCustom() {
		is.SetResourceVersion(was.GetResourceVersion())
	}
	is.SetUID(cmp.Or(is.GetUID(), was.GetUID()))
	isOutdated := is.GetResourceVersion() != "" && is.GetResourceVersion() != was.GetResourceVersion()
	isReplaced := q.Method == http.MethodPut && is.GetUID() != was.GetUID()
	if isOutdated || isReplaced {
		return nil, apierrors.NewConflict(q.GroupResource(), q.Name, errModified)
	}
	copyServersFields(is, was)
	switch {
	case q.Subresource == "status" && r.HasStatus:
		is = withStatus(was, is)
	case q.Subresource != "":
		return nil, apierrors.NewNotFound(q.GroupResource(), q.Name)
	case r.HasStatus:
		is = withStatus(is, was)
	}
	return is, s.validate(ctx, r, q, was, is)
}

// requested returns the object that a request asks for, with its defaults and after mutating admission.
func (s *Server) requested(ctx context.Context, r *resource, q Request, was Object) (Object, error) {
	text, err := q.bodyAsJSON(clone(r.Empty))
	if err == nil && q.Method == http.MethodPatch {
		text, err = applyPatch(was, types.PatchType(q.Header.Get("Content-Type")), text)
	}
	if err != nil {
		return nil, err
	}
	is, err := r.decode(text)
	if err != nil {
		return nil, err
	}
	is.SetNamespace(q.Namespace)
	if s.Mutate == nil {
		return is, nil
	}
	return s.Mutate(ctx, q, was, is)
}

func applyPatch(was Object, kind types.PatchType, patch []byte) ([]byte, error) {
	switch kind {
	case types.MergePatchType:
		return jsonpatch.MergePatch(encode(was), patch)
	case types.StrategicMergePatchType:
		return strategicpatch.StrategicMergePatch(encode(was), patch, was)
	case types.JSONPatchType:
		operations, err := jsonpatch.DecodePatch(patch)
		if err != nil {
			return nil, err
		}
		text, err := operations.Apply(encode(was))
		if err != nil {
			return nil, apierrors.NewGenericServerResponse(http.StatusUnprocessableEntity, "", schema.GroupResource{}, "", err.Error(), 0, false)
		}
		return text, nil
	}
	return nil, fmt.Errorf("the server in memory has no patches of type %s", kind)
}

// deleted returns an object with the mark of its deletion.
func (s *Server) deleted(ctx context.Context, _ *resource, q Request, was Object) (Object, error) {
	options := metav1.DeleteOptions{Preconditions: &metav1.Preconditions{}}
	text, err := q.bodyAsJSON(&metav1.DeleteOptions{})
	if err == nil && len(text) > 0 {
		err = json.Unmarshal(text, &options)
	}
	if err != nil {
		return nil, err
	}
	uid, version := was.GetUID(), was.GetResourceVersion()
	if *cmp.Or(options.Preconditions.UID, &uid) != uid || *cmp.Or(options.Preconditions.ResourceVersion, &version) != version {
		return nil, apierrors.NewConflict(q.GroupResource(), q.Name, errModified)
	}
	is := clone(was)
	if len(options.DryRun) == 0 {
		is.SetDeletionTimestamp(cmp.Or(was.GetDeletionTimestamp(), new(metav1.Now())))
	}
	if s.Validate == nil {
		return is, nil
	}
	return is, s.Validate(ctx, q, was, nil)
}

// validate returns the error of an object's schema, or else that of validating admission.
func (s *Server) validate(ctx context.Context, r *resource, q Request, was, is Object) error {
	if errs := r.check(was, is); len(errs) > 0 {
		return apierrors.NewInvalid(r.GroupVersionKind().GroupKind(), is.GetName(), errs)
	}
	if s.Validate == nil {
		return nil
	}
	return s.Validate(ctx, q, was, is)
}
