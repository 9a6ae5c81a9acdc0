// Package workloads lists and watches the objects of any kind that makes pods, and decodes only the fields that a caller asks for.
package workloads

import (
	"context"
	"encoding/json"
	"io"
	"net/http"
	"slices"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metainternalversion "k8s.io/apimachinery/pkg/apis/meta/internalversion"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	utiljson "k8s.io/apimachinery/pkg/util/json"
	apiwatch "k8s.io/apimachinery/pkg/watch"
	"k8s.io/client-go/rest"

	"github.com/holdfast-ipam/holdfast/internal/base/bounded"
	"github.com/holdfast-ipam/holdfast/internal/base/clock"
	"github.com/holdfast-ipam/holdfast/internal/kube/application"
)

// missingKindInterval is how often the controller looks for an operator's kind that is not installed.
const missingKindInterval = 30 * time.Second

// Object is an object of any kind, of which only the identity is decoded. client-go's dynamic client would
// turn the whole pod template into maps.
type Object struct {
	metav1.TypeMeta
	metav1.ObjectMeta
	text   []byte
	digest any
}

// UnmarshalJSON decodes the identity, and keeps a copy of the text.
func (w *Object) UnmarshalJSON(text []byte) error {
	var object struct {
		Metadata struct {
			metav1.ObjectMeta
			// These fields hide the large ones of ObjectMeta.
			Labels          json.RawMessage `json:"labels"`
			Finalizers      json.RawMessage `json:"finalizers"`
			OwnerReferences json.RawMessage `json:"ownerReferences"`
			ManagedFields   json.RawMessage `json:"managedFields"`
		} `json:"metadata"`
	}
	err := utiljson.Unmarshal(text, &object)
	if bounded.JSON(string(object.Metadata.OwnerReferences), &object.Metadata.ObjectMeta.OwnerReferences) != nil {
		object.Metadata.ObjectMeta.OwnerReferences = nil // There are none, or more than any controller writes.
	}
	w.ObjectMeta, w.text = bounded.Meta(&object.Metadata.ObjectMeta, metav1.InitialEventsAnnotationKey), slices.Clone(text)
	return err
}

// DeepCopyObject implements [runtime.Object].
func (w *Object) DeepCopyObject() runtime.Object {
	return &Object{w.TypeMeta, *w.DeepCopy(), w.text, w.digest}
}

// Fields returns the object's fields.
func (w *Object) Fields() *bounded.Fields { return bounded.NewFields(w.text) }

// Digest replaces the object's text by what reduce makes of it, and returns that. Later calls return the same.
func (w *Object) Digest(reduce func() any) any {
	if w.text != nil {
		w.digest, w.text = reduce(), nil
	}
	return w.digest
}

// Client reads the objects of one kind.
type Client struct {
	REST rest.Interface
	Kind application.Kind
	// OnMissing, if set, is called whenever a list finds that the kind is not installed.
	OnMissing func()
}

func (c Client) newRequest(o metav1.ListOptions) *rest.Request {
	root := "/apis"
	if c.Kind.GroupKind().Group == "" {
		root = "/api"
	}
	return c.REST.Get().AbsPath(root, c.Kind.APIVersion).Resource(c.Kind.Resource).SetHeader("Accept", "application/json").
		SpecificallyVersionedParams(&o, metav1.ParameterCodec, metav1.SchemeGroupVersion)
}

// Get returns an object by a quorum read.
func (c Client) Get(ctx context.Context, namespace, name string) (*Object, error) {
	stored := &Object{}
	return stored, decodeResult(c.newRequest(metav1.ListOptions{}).Namespace(namespace).Name(name).Do(ctx), stored)
}

func decodeResult(result rest.Result, into any) error {
	text, err := result.Raw()
	if err != nil {
		return result.Error()
	}
	return json.Unmarshal(text, into)
}

// List implements the informer's list request by a quorum read. It waits while the kind is not installed.
func (c Client) List(ctx context.Context, o metav1.ListOptions) (*metainternalversion.List, error) {
	o.ResourceVersion, o.ResourceVersionMatch = "", ""
	var page struct {
		Metadata metav1.ListMeta
		Items    []*Object
	}
	err := decodeResult(c.newRequest(o).Do(ctx), &page)
	for apierrors.IsNotFound(err) {
		if c.OnMissing != nil {
			c.OnMissing()
		}
		if !clock.Sleep(ctx, missingKindInterval, nil) {
			break
		}
		err = decodeResult(c.newRequest(o).Do(ctx), &page)
	}
	list := &metainternalversion.List{ListMeta: page.Metadata}
	for _, item := range page.Items {
		list.Items = append(list.Items, item)
	}
	return list, err
}

// Watch implements the informer's watch request.
func (c Client) Watch(ctx context.Context, o metav1.ListOptions) (apiwatch.Interface, error) {
	o.Watch = true
	body, err := c.newRequest(o).Stream(ctx)
	if err != nil {
		return nil, err
	}
	reporter := apierrors.NewClientErrorReporter(http.StatusInternalServerError, http.MethodGet, "ClientWatchDecoding")
	return apiwatch.NewStreamWatcher(events{body, json.NewDecoder(body)}, reporter), nil
}

// events is an [apiwatch.Decoder].
type events struct {
	body    io.Closer
	decoder *json.Decoder
}

// Decode returns the next event.
func (e events) Decode() (apiwatch.EventType, runtime.Object, error) {
	var event struct {
		Type   apiwatch.EventType
		Object json.RawMessage
	}
	if err := e.decoder.Decode(&event); err != nil {
		return "", nil, err
	}
	if event.Type == apiwatch.Error {
		status := &metav1.Status{}
		return event.Type, status, json.Unmarshal(event.Object, status)
	}
	stored := &Object{}
	return event.Type, stored, stored.UnmarshalJSON(event.Object)
}

// Close ends the watch.
func (e events) Close() { _ = e.body.Close() }
