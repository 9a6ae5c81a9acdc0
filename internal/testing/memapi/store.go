package memapi

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/kube-openapi/pkg/validation/spec"
)

// Server is an API server. Its methods are safe for concurrent use.
type Server struct {
	// Mutate and Validate are the two phases of admission. They may be nil, and may send requests to the server. An
	// error refuses the write. Mutate returns a copy if it changes the object.
	Mutate   func(ctx context.Context, q Request, was, is Object) (Object, error)
	Validate func(ctx context.Context, q Request, was, is Object) error
	// KeepsDeletedPods is set if a deleted pod is only marked, and stays until the test removes it as a kubelet would.
	KeepsDeletedPods bool
	// NoStreamingLists makes the server refuse watches that begin with a list, as Kubernetes 1.31 does.
	NoStreamingLists bool

	// names counts the generated names.
	names atomic.Int64

	mu        sync.Mutex
	resources map[string]*resource
	// version counts the changes. Clients see it in the form of [Server.resourceVersion].
	version uint64
	// lag is the number of changes that the server's cache lacks.
	lag  uint64
	uids int
	past restoreHistory
	// texts has the encoding of each stored object that a client has read.
	texts map[Object]json.RawMessage
}

// resource holds the objects of one kind.
type resource struct {
	Kind
	// schema is nil for the kinds of other projects.
	schema  *spec.Schema
	objects map[string]Object
	changes []Change
	// changed is closed and replaced at each change.
	changed chan struct{}
}

// Change is one change of one object. Was is nil for a new object, and Is is nil for a deleted one.
type Change struct {
	Version uint64
	Key     string
	Was, Is Object
}

// New returns a server without objects, except for the CRDs.
func New(schemas Schemas) *Server {
	s := &Server{resources: map[string]*resource{}, texts: map[Object]json.RawMessage{}}
	kinds := knownKinds()
	s.Define("customresourcedefinitions", kinds["customresourcedefinitions"]) // Each custom kind is stored there.
	for _, name := range slices.Sorted(maps.Keys(kinds)) {
		if s.resources[name] == nil {
			s.Define(name, kinds[name])
		}
		s.resources[name].schema = schemas[name]
	}
	return s
}

// Define adds a resource. It replaces one of the same name, even of another group.
func (s *Server) Define(name string, kind Kind) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.resources[name] = &resource{Kind: kind, objects: map[string]Object{}, changed: make(chan struct{})}
	if kind.isCustom() {
		definition := &unstructured.Unstructured{}
		definition.SetName(name + "." + kind.GroupVersionKind().Group)
		s.store(s.resources["customresourcedefinitions"], definition)
	}
}

// KindOf returns the kind of a resource.
func (s *Server) KindOf(resource string) Kind {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.resources[resource].Kind
}

// Put stores a copy of an object with its status, whatever its resourceVersion is, and returns the copy. An object
// without a UID counts as new.
func (s *Server) Put(resource string, o Object) Object {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.store(s.resources[resource], clone(o))
}

// store completes the metadata of an object, and stores it. The caller holds the lock.
func (s *Server) store(r *resource, is Object) Object {
	s.complete(r, is)
	is.SetResourceVersion(s.resourceVersion(s.version + 1))
	s.record(r, KeyOf(is), is)
	return is
}

// complete sets the metadata that a dry run sets too. The caller holds the lock.
func (s *Server) complete(r *resource, is Object) {
	is.GetObjectKind().SetGroupVersionKind(r.GroupVersionKind())
	if is.GetUID() == "" {
		s.uids++
		is.SetUID(types.UID(fmt.Sprint("uid-", s.uids)))
	}
	generation, created := int64(1), cmp.Or(is.GetCreationTimestamp(), metav1.Now())
	if was := r.objects[KeyOf(is)]; was != nil && was.GetUID() == is.GetUID() {
		generation, created = was.GetGeneration(), was.GetCreationTimestamp()
		isDeleted := was.GetDeletionTimestamp() == nil && is.GetDeletionTimestamp() != nil
		if isDeleted || !bytes.Equal(encode(r.contentOf(was)), encode(r.contentOf(is))) {
			generation++
		}
	}
	if r.hasGeneration() {
		is.SetGeneration(max(generation, is.GetGeneration()))
	}
	is.SetCreationTimestamp(created)
}

// record replaces an object, or removes it if is is nil, and wakes the watches. The caller holds the lock.
func (s *Server) record(r *resource, key string, is Object) {
	if r.objects[key] == is {
		return
	}
	s.version++
	r.changes = append(r.changes, Change{s.version, key, r.objects[key], is})
	if r.objects[key] = is; is == nil {
		delete(r.objects, key)
	}
	r.wakeWatches()
}

func (r *resource) wakeWatches() {
	close(r.changed)
	r.changed = make(chan struct{})
}

// Remove deletes an object if it exists, whatever its finalizers are.
func (s *Server) Remove(resource, key string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.record(s.resources[resource], key, nil)
}

// Touch gives an object a new resourceVersion if it exists, as a user's label would.
func (s *Server) Touch(resource, key string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if r := s.resources[resource]; r != nil && r.objects[key] != nil {
		s.store(r, clone(r.objects[key]))
	}
}

// Get returns an object, or the zero T.
func Get[T any](s *Server, resource, key string) T {
	s.mu.Lock()
	defer s.mu.Unlock()
	o, _ := s.resources[resource].objects[key].(T)
	return o
}

// All returns the objects of a resource in the order of their keys.
func All[T any](s *Server, resource string) (all []T) {
	s.mu.Lock()
	defer s.mu.Unlock()
	objects := s.resources[resource].objects
	for _, key := range slices.Sorted(maps.Keys(objects)) {
		all = append(all, objects[key].(T))
	}
	return all
}
