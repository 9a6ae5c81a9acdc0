package memapi

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strconv"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
)

func (s *Server) get(_ context.Context, r *resource, q Request) (*http.Response, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	o := r.objects[q.Key()]
	if o == nil {
		return nil, apierrors.NewNotFound(q.GroupResource(), q.Name)
	}
	return answer(http.StatusOK, s.textOf(o, q)), nil
}

// textOf returns an object in the form that a request accepts. The caller holds the lock.
func (s *Server) textOf(o Object, q Request) json.RawMessage {
	if q.wantsMetadata() {
		partial := *meta.AsPartialObjectMetadata(o)
		partial.APIVersion, partial.Kind = "meta.k8s.io/v1", "PartialObjectMetadata"
		return encode(&partial)
	}
	if s.texts[o] == nil {
		s.texts[o] = encode(o)
	}
	return s.texts[o]
}

func (s *Server) list(_ context.Context, r *resource, q Request) (*http.Response, error) {
	selected, err := r.parseSelector(q)
	if err != nil {
		return nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	version := s.version
	if q.Query.Get("resourceVersion") == "0" {
		version = max(version-min(version, s.lag), 1, s.past.restoredAt)
	}
	var items [][]byte
	for _, o := range selected.among(r.at(version)) {
		items = append(items, s.textOf(o, q))
	}
	kind := r.Kind
	if q.wantsMetadata() {
		kind = Kind{APIVersion: "meta.k8s.io/v1", Kind: "PartialObjectMetadata"}
	}
	return answer(http.StatusOK, fmt.Appendf(nil, `{"apiVersion":%q,"kind":%q,"metadata":{"resourceVersion":%q},"items":[%s]}`,
		kind.APIVersion, kind.Kind+"List", s.resourceVersion(version), bytes.Join(items, []byte(",")))), nil
}

// selector selects the objects of a list or a watch.
type selector struct {
	namespace string
	labels    labels.Selector
	fields    fields.Selector
}

func (k Kind) parseSelector(q Request) (selector, error) {
	byLabel, labelErr := labels.Parse(q.Query.Get("labelSelector"))
	byField, fieldErr := fields.ParseAndTransformSelector(q.Query.Get("fieldSelector"), func(name, value string) (string, string, error) {
		if !selectableFields(k.Empty).Has(name) {
			return "", "", fmt.Errorf("field label not supported: %s", name)
		}
		return name, value, nil
	})
	return selector{q.Namespace, byLabel, byField}, errors.Join(labelErr, fieldErr)
}

// among returns the selected objects in the order of their keys.
func (s selector) among(objects map[string]Object) (selected []Object) {
	for _, key := range slices.Sorted(maps.Keys(objects)) {
		if s.matches(objects[key]) {
			selected = append(selected, objects[key])
		}
	}
	return selected
}

// matches reports whether an object is selected. The object may be nil.
func (s selector) matches(o Object) bool {
	if o == nil || cmp.Or(s.namespace, o.GetNamespace()) != o.GetNamespace() || !s.labels.Matches(labels.Set(o.GetLabels())) {
		return false
	}
	return s.fields.Empty() || s.fields.Matches(selectableFields(o))
}

func selectableFields(o Object) fields.Set {
	of := fields.Set{"metadata.name": o.GetName(), "metadata.namespace": o.GetNamespace()}
	switch o := o.(type) {
	case *corev1.Pod:
		of["spec.nodeName"], of["spec.hostNetwork"] = o.Spec.NodeName, strconv.FormatBool(o.Spec.HostNetwork)
		of["status.phase"], of["status.podIP"] = string(o.Status.Phase), o.Status.PodIP
	case *corev1.Event:
		of["reason"], of["type"] = o.Reason, o.Type
		of["involvedObject.kind"], of["involvedObject.name"], of["involvedObject.uid"] = o.InvolvedObject.Kind, o.InvolvedObject.Name, string(o.InvolvedObject.UID)
	case *v2beta1.SpiderEndpoint:
		of[v2beta1.FieldEndpointNode] = o.Status.Current.Node
	}
	return of
}
