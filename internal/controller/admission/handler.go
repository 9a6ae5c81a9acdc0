package admission

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"sync"

	"golang.org/x/sync/semaphore"
	admissionv1 "k8s.io/api/admission/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/util/validation/field"
	"k8s.io/client-go/metadata"

	"github.com/holdfast-ipam/holdfast/crds"
	"github.com/holdfast-ipam/holdfast/internal/base/bounded"
	"github.com/holdfast-ipam/holdfast/internal/base/panics"
	"github.com/holdfast-ipam/holdfast/internal/kube"
	"github.com/holdfast-ipam/holdfast/internal/kube/application"
)

// These are the URL paths of the webhook. They match the chart's webhook configurations.
const (
	PathMutate   = "/mutate"
	PathValidate = "/validate"
	PathAffinity = "/affinity"
	PathForecast = "/forecast"
)

const (
	// maxRequestBodyBytes limits the size of a request. A request carries two versions of an object, and the API
	// server stores at most 1.5 MiB per object.
	maxRequestBodyBytes = 4 << 20
	// maxConcurrentRequests limits how many requests are handled at once. Any host that reaches the node can
	// connect, and a request may cost several reads. An API server sends only a few requests at a time.
	maxConcurrentRequests = 8
)

// Config is the configuration of the handler.
type Config struct {
	// CRDs are clients for the kinds of this project.
	CRDs *crds.Clients
	// Metadata reads the owners of NetworkAttachmentDefinitions.
	Metadata metadata.Interface
	// Kube reads the Nodes and networks for the warnings about pools. If it is nil, these are left out.
	Kube *kube.Clients
	// Rules holds the cluster settings that validation depends on, such as the enabled IP families.
	Rules Rules
	// Subnets says whether SpiderSubnets and automatic pools are enabled.
	Subnets application.Settings
	// Render checks whether a SpiderMultusConfig can be rendered into a NetworkAttachmentDefinition.
	Render Render
	// Allow returns an error if a SpiderMultusConfig is not permitted in its namespace. Such an error rejects
	// any change of the spec, even if the stored version has the same error. A nil Allow permits everything.
	Allow Render
	// SharedNamespaces is a comma-separated list of the namespaces whose networks all pods may use. Empty
	// means all namespaces.
	SharedNamespaces string
	// Facts reads what the warnings about workloads depend on. If it is nil, [PathForecast] is not served.
	Facts *FactsReader
	// Affinity gives new pods their node affinity. If it is nil, [PathAffinity] is not served.
	Affinity *Placer
	// WarnAboutPolicy returns the warnings for a NetworkPolicy that is written. It may be nil.
	WarnAboutPolicy func(context.Context, *admissionv1.AdmissionRequest) ([]string, error)
	// Log records the admission requests that could not be answered. The log keys are kind, name and err.
	Log *slog.Logger
}

// Handler answers admission reviews. [NewHandler] creates it.
type Handler struct {
	config Config
	reader apiReader
}

// NewHandler returns the handler of the webhook's paths. A request that it
// cannot answer, for example because a read fails, gets an HTTP error; then the failure
// policy of the webhook configuration decides.
func NewHandler(c Config) http.Handler {
	h := &Handler{config: c, reader: apiReader{c.CRDs}}
	mux, places := http.NewServeMux(), semaphore.NewWeighted(maxConcurrentRequests)
	onePlace := func(*http.Request) int64 { return 1 }
	mux.HandleFunc("POST "+PathMutate, h.serveReview(places, onePlace, h.mutations().decide))
	mux.HandleFunc("POST "+PathValidate, h.serveReview(places, onePlace, h.validations().decide))
	if c.Facts != nil { // Its requests have their own limit, so that they never delay a check that can refuse.
		mux.HandleFunc("POST "+PathForecast, h.serveReview(semaphore.NewWeighted(maxConcurrentRequests), onePlace, h.forecasts().decide))
	}
	if c.Affinity != nil {
		mux.HandleFunc("POST "+PathAffinity, h.serveReview(semaphore.NewWeighted(maxAffinityBytesInFlight), affinityRequestBytes, h.admitWithAffinity))
	}
	return mux
}

var errNotAReview = errors.New("want an AdmissionReview of admission.k8s.io/v1 with a request")

// decideFunc answers the request of an AdmissionReview.
type decideFunc func(context.Context, *admissionv1.AdmissionRequest) (*admissionv1.AdmissionResponse, error)

// serveReview returns an HTTP handler that answers as many AdmissionReviews at once as the budget covers.
func (h *Handler) serveReview(budget *semaphore.Weighted, costOf func(*http.Request) int64, decide decideFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if cost := costOf(r); budget.Acquire(r.Context(), cost) == nil {
			defer budget.Release(cost)
			h.answerReview(w, r, decide)
		}
	}
}

// answerReview decodes an AdmissionReview, passes its request to decide, and encodes the response.
func (h *Handler) answerReview(w http.ResponseWriter, r *http.Request, decide decideFunc) {
	review, err := decodeReview(http.MaxBytesReader(w, r.Body, maxRequestBodyBytes))
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	q := review.Request
	response, err := decideGuarded(r.Context(), q, decide)
	if bounded.IsExceeded(err) && r.URL.Path != PathMutate { // The controller and the agents check it again.
		response, err = &admissionv1.AdmissionResponse{Allowed: true, Warnings: []string{"the object is not checked: " + err.Error()}}, nil
	}
	if err != nil {
		h.config.Log.Warn("an object was not judged", "kind", q.Kind.Kind, "name", q.Namespace+"/"+q.Name, "err", err)
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	response.UID = q.UID
	shortenMessages(response)
	w.Header().Set("Content-Type", "application/json")
	err = json.NewEncoder(w).Encode(admissionv1.AdmissionReview{TypeMeta: review.TypeMeta, Response: response})
	if err != nil {
		h.config.Log.Debug("the API server went away", "err", err)
	}
}

// decideGuarded calls decide under the context's [panics.Guard]. The call has a goroutine of its own, because
// net/http would otherwise hide the panic from a test, which has no Guard.
func decideGuarded(ctx context.Context, q *admissionv1.AdmissionRequest, decide decideFunc) (response *admissionv1.AdmissionResponse, err error) {
	err = panics.ErrRecovered
	var deciding sync.WaitGroup
	deciding.Go(func() {
		panics.Run(ctx, "webhook", q.Kind.Kind+" "+q.Namespace+"/"+q.Name, func() { response, err = decide(ctx, q) })
	})
	deciding.Wait()
	return response, err
}

// shortenMessages shortens the warnings and the refusal in a response, which may quote a tenant's text.
func shortenMessages(response *admissionv1.AdmissionResponse) {
	for i, warning := range response.Warnings {
		response.Warnings[i] = bounded.Shorten(warning, bounded.MessageBytes)
	}
	if status := response.Result; status != nil && status.Details != nil {
		status.Message = bounded.Shorten(status.Message, bounded.LogBytes)
		for i, cause := range status.Details.Causes {
			status.Details.Causes[i].Message = bounded.Shorten(cause.Message, bounded.MessageBytes)
		}
	}
}

func decodeReview(body io.Reader) (*admissionv1.AdmissionReview, error) {
	text, err := io.ReadAll(body)
	if err != nil {
		return nil, err
	}
	var review admissionv1.AdmissionReview
	if err := json.Unmarshal(text, &review); err != nil {
		return nil, fmt.Errorf("%w: %w", errNotAReview, err)
	}
	if review.Request == nil || review.APIVersion != admissionv1.SchemeGroupVersion.String() || review.Kind != "AdmissionReview" {
		return nil, errNotAReview
	}
	return &review, nil
}

func rejectionResponse(q *admissionv1.AdmissionRequest, errs field.ErrorList) *admissionv1.AdmissionResponse {
	status := apierrors.NewInvalid(schema.GroupKind{Group: q.Kind.Group, Kind: q.Kind.Kind}, q.Name, truncateErrors(errs)).Status()
	return &admissionv1.AdmissionResponse{Result: &status}
}

// verdict is the result of a validation. The warnings are shown to the user only if there are no errors.
type verdict struct {
	errs     field.ErrorList
	warnings []string
}

// decodeAndValidate decodes the new and the old version of the object in an admission request, and returns
// what validate says about them. The old version is nil for a new object.
func decodeAndValidate[T any](ctx context.Context, q *admissionv1.AdmissionRequest, validate func(ctx context.Context, is, was *T) (verdict, error)) (verdict, error) {
	is, err := decode[T](q.Object.Raw)
	if err != nil {
		return verdict{}, err
	}
	var was *T
	if q.Operation == admissionv1.Update {
		if was, err = decode[T](q.OldObject.Raw); err != nil {
			return verdict{}, err
		}
	}
	return validate(ctx, is, was)
}

func decode[T any](raw []byte) (*T, error) {
	object := new(T)
	if err := bounded.Object(raw, bounded.ReviewedValues, object); err != nil {
		return nil, fmt.Errorf("read the object: %w", err)
	}
	return object, nil
}

func (h *Handler) warnAboutPolicy(ctx context.Context, q *admissionv1.AdmissionRequest) (v verdict, err error) {
	if h.config.WarnAboutPolicy != nil {
		v.warnings, err = h.config.WarnAboutPolicy(ctx, q)
	}
	return v, err
}

func responseWithPatch(response *admissionv1.AdmissionResponse, operations []Operation) (*admissionv1.AdmissionResponse, error) {
	if len(operations) == 0 {
		return response, nil
	}
	patch, err := json.Marshal(operations)
	if err != nil {
		return nil, fmt.Errorf("fill in an object: %w", err)
	}
	response.Patch, response.PatchType = patch, new(admissionv1.PatchTypeJSONPatch)
	return response, nil
}
