package autopools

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
	"github.com/holdfast-ipam/holdfast/internal/feature/subnets/subnetdemand"
	"github.com/holdfast-ipam/holdfast/internal/kube/application"
)

// missingKindInterval is how often the controller looks for an operator's kind that is not installed.
const missingKindInterval = 30 * time.Second

// storedWorkload is an object of any kind, of which only the identity is decoded. client-go's dynamic client would
// turn the whole pod template into maps.
type storedWorkload struct {
	metav1.TypeMeta
	metav1.ObjectMeta
	text []byte
}

// UnmarshalJSON decodes the identity, and keeps a copy of the text.
func (w *storedWorkload) UnmarshalJSON(text []byte) error {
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
func (w *storedWorkload) DeepCopyObject() runtime.Object {
	return &storedWorkload{w.TypeMeta, *w.DeepCopy(), w.text}
}

// workloadClient reads the objects of one kind.
type workloadClient struct {
	rest rest.Interface
	kind application.Kind
}

func (c workloadClient) decode(w *storedWorkload) *subnetdemand.Workload {
	return subnetdemand.DecodeFields(c.kind, w, bounded.NewFields(w.text).Value)
}

func (c workloadClient) newRequest(o metav1.ListOptions) *rest.Request {
	root := "/apis"
	if c.kind.GroupKind().Group == "" {
		root = "/api"
	}
	return c.rest.Get().AbsPath(root, c.kind.APIVersion).Resource(c.kind.Resource).SetHeader("Accept", "application/json").
		SpecificallyVersionedParams(&o, metav1.ParameterCodec, metav1.SchemeGroupVersion)
}

// get returns a workload by a quorum read.
func (c workloadClient) get(ctx context.Context, namespace, name string) (*subnetdemand.Workload, error) {
	var stored storedWorkload
	if err := decodeResult(c.newRequest(metav1.ListOptions{}).Namespace(namespace).Name(name).Do(ctx), &stored); err != nil {
		return nil, err
	}
	return c.decode(&stored), nil
}

func decodeResult(result rest.Result, into any) error {
	text, err := result.Raw()
	if err != nil {
		return result.Error()
	}
	return json.Unmarshal(text, into)
}

// List implements the informer's list request by a quorum read. It waits while the kind is not installed.
func (c workloadClient) List(ctx context.Context, o metav1.ListOptions) (*metainternalversion.List, error) {
	o.ResourceVersion, o.ResourceVersionMatch = "", ""
	var page struct {
		Metadata metav1.ListMeta
		Items    []*storedWorkload
	}
	err := decodeResult(c.newRequest(o).Do(ctx), &page)
	for apierrors.IsNotFound(err) && clock.Sleep(ctx, missingKindInterval, nil) {
		err = decodeResult(c.newRequest(o).Do(ctx), &page)
	}
	list := &metainternalversion.List{ListMeta: page.Metadata}
	for _, item := range page.Items {
		list.Items = append(list.Items, item)
	}
	return list, err
}

// Watch implements the informer's watch request.
func (c workloadClient) Watch(ctx context.Context, o metav1.ListOptions) (apiwatch.Interface, error) {
	o.Watch = true
	body, err := c.newRequest(o).Stream(ctx)
	if err != nil {
		return nil, err
	}
	reporter := apierrors.NewClientErrorReporter(http.StatusInternalServerError, http.MethodGet, "ClientWatchDecoding")
	return apiwatch.NewStreamWatcher(workloadEvents{body, json.NewDecoder(body)}, reporter), nil
}

// workloadEvents is an [apiwatch.Decoder].
type workloadEvents struct {
	body   io.Closer
	events *json.Decoder
}

// Decode returns the next event.
func (e workloadEvents) Decode() (apiwatch.EventType, runtime.Object, error) {
	var event struct {
		Type   apiwatch.EventType
		Object json.RawMessage
	}
	if err := e.events.Decode(&event); err != nil {
		return "", nil, err
	}
	if event.Type == apiwatch.Error {
		status := &metav1.Status{}
		return event.Type, status, json.Unmarshal(event.Object, status)
	}
	stored := &storedWorkload{}
	return event.Type, stored, stored.UnmarshalJSON(event.Object)
}

// Close ends the watch.
func (e workloadEvents) Close() { _ = e.body.Close() }
