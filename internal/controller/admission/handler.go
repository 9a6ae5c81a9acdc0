package admission

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"slices"

	admissionv1 "k8s.io/api/admission/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/util/validation/field"
	"k8s.io/client-go/metadata"

	"github.com/holdfast-ipam/holdfast/crds"
	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
)

// The paths of the webhook, as in the chart's webhook configurations.
const (
	PathMutate   = "/mutate"
	PathValidate = "/validate"
)

const (
	// maxBody bounds a request: it has two versions of an object, each of at most the
	// 1.5 MiB that an API server stores.
	maxBody = 4 << 20
	// maxAtOnce is how many requests are answered at a time. Every host that reaches the
	// node can connect, and an answer may cost several reads; an API server sends a
	// handful at a time.
	maxAtOnce = 8
)

// Config is the configuration of the handler.
type Config struct {
	// CRDs are clients for the kinds of this project.
	CRDs *crds.Clients
	// Metadata reads the owners of NetworkAttachmentDefinitions.
	Metadata metadata.Interface
	// Rules are the cluster's settings.
	Rules Rules
	// Render returns why a SpiderMultusConfig cannot be rendered.
	Render Render
	// Allow returns why the namespace of a SpiderMultusConfig may not have it, also if it had one
	// like it before; nil if every namespace may have any.
	Allow Render
	// SharedNamespaces are the namespaces, separated by commas, with networks for the pods of all
	// namespaces; empty for all.
	SharedNamespaces string
	// Log gets the requests that could not be answered, with these keys: kind, name, err.
	Log *slog.Logger
}

// Handler answers admission reviews. Make one with [NewHandler].
type Handler struct {
	config  Config
	records records
	turns   chan struct{}
}

// NewHandler returns the handler of [PathMutate] and [PathValidate]. A request that it
// cannot answer, for example because a read fails, gets an HTTP error; then the failure
// policy of the webhook configuration decides.
func NewHandler(c Config) http.Handler {
	h := &Handler{config: c, records: records{c.CRDs}, turns: make(chan struct{}, maxAtOnce)}
	mux := http.NewServeMux()
	mux.HandleFunc("POST "+PathMutate, h.answer(h.mutate))
	mux.HandleFunc("POST "+PathValidate, h.answer(h.validate))
	return mux
}

// errUnreadable is the error for a body that is no request.
var errUnreadable = errors.New("want an AdmissionReview of admission.k8s.io/v1 with a request")

// answer decodes a request and encodes its response.
func (h *Handler) answer(judge func(context.Context, *admissionv1.AdmissionRequest) (*admissionv1.AdmissionResponse, error)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		select {
		case h.turns <- struct{}{}:
			defer func() { <-h.turns }()
		case <-r.Context().Done():
			return
		}
		review, err := read(http.MaxBytesReader(w, r.Body, maxBody))
		if err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		q := review.Request
		response, err := judge(r.Context(), q)
		if err != nil {
			h.config.Log.Warn("an object was not judged", "kind", q.Kind.Kind, "name", q.Namespace+"/"+q.Name, "err", err)
			http.Error(w, err.Error(), http.StatusInternalServerError)
			return
		}
		response.UID = q.UID
		w.Header().Set("Content-Type", "application/json")
		err = json.NewEncoder(w).Encode(admissionv1.AdmissionReview{TypeMeta: review.TypeMeta, Response: response})
		if err != nil {
			h.config.Log.Debug("the API server went away", "err", err)
		}
	}
}

func read(body io.Reader) (*admissionv1.AdmissionReview, error) {
	text, err := io.ReadAll(body)
	if err != nil {
		return nil, err
	}
	var review admissionv1.AdmissionReview
	if err := json.Unmarshal(text, &review); err != nil {
		return nil, fmt.Errorf("%w: %w", errUnreadable, err)
	}
	if review.Request == nil || review.APIVersion != admissionv1.SchemeGroupVersion.String() || review.Kind != "AdmissionReview" {
		return nil, errUnreadable
	}
	return &review, nil
}

// judged reports whether there are rules for a request: it creates or updates the spec of
// an object of Spiderpool's API. Updates of a status always pass.
func judged(q *admissionv1.AdmissionRequest) bool {
	return q.Resource.Group == v2beta1.GroupVersion().Group && q.SubResource == "" &&
		(q.Operation == admissionv1.Create || q.Operation == admissionv1.Update)
}

// mutate adds the missing defaults. It refuses an object that cannot be decoded before the schema
// does, unless the stored object has the same fault.
func (h *Handler) mutate(ctx context.Context, q *admissionv1.AdmissionRequest) (*admissionv1.AdmissionResponse, error) {
	if isPod(q) {
		return h.inject(ctx, q)
	}
	response := &admissionv1.AdmissionResponse{Allowed: true}
	if !judged(q) {
		return response, nil
	}
	operations, errs := h.defaults(q.Resource.Resource, q.Object.Raw)
	if len(errs) > 0 && q.Operation == admissionv1.Update {
		_, before := h.defaults(q.Resource.Resource, q.OldObject.Raw)
		errs = slices.DeleteFunc(errs, func(err *field.Error) bool {
			return slices.ContainsFunc(before, func(old *field.Error) bool { return old.Error() == err.Error() })
		})
	}
	if len(errs) > 0 {
		return refuse(q, errs), nil
	}
	return patched(response, operations)
}

// defaults returns the defaults that an object lacks, or the faults that keep it from getting any.
func (h *Handler) defaults(resource string, raw []byte) (operations []Operation, errs field.ErrorList) {
	switch resource {
	case "spiderippools":
		if p, err := decode[v2beta1.SpiderIPPool](raw); err != nil {
			errs = shapeFaults[v2beta1.SpiderIPPool](raw)
		} else if errs = plainFaults(p); len(errs) == 0 {
			operations = DefaultPool(p)
		}
	case "spiderreservedips":
		if r, err := decode[v2beta1.SpiderReservedIP](raw); err != nil {
			errs = shapeFaults[v2beta1.SpiderReservedIP](raw)
		} else {
			operations = DefaultReservedIP(r)
		}
	case "spidermultusconfigs":
		if smc, err := decode[v2beta1.SpiderMultusConfig](raw); err != nil {
			errs = shapeFaults[v2beta1.SpiderMultusConfig](raw)
		} else if h.config.Rules.Inject {
			operations = DefaultNetwork(smc)
		}
	}
	return operations, errs
}

// validate judges an object that the schema has passed.
func (h *Handler) validate(ctx context.Context, q *admissionv1.AdmissionRequest) (*admissionv1.AdmissionResponse, error) {
	if isDeletion(q) {
		return h.deletion(ctx, q)
	}
	if !judged(q) && !isWorkload(q) {
		return &admissionv1.AdmissionResponse{Allowed: true}, nil
	}
	var v verdict
	var err error
	switch q.Resource.Resource {
	case "statefulsets", "pods":
		v, err = h.workload(ctx, q)
	case "spiderippools":
		v, err = judge(ctx, q, h.pool)
	case "spiderreservedips":
		v, err = judge(ctx, q, h.reservedIP)
	case "spidermultusconfigs":
		v, err = judge(ctx, q, h.network)
	}
	if err != nil {
		return nil, err
	}
	if len(v.errs) == 0 {
		return &admissionv1.AdmissionResponse{Allowed: true, Warnings: v.warnings}, nil
	}
	return refuse(q, v.errs), nil
}

// refuse returns the response that refuses an object for the errors.
func refuse(q *admissionv1.AdmissionRequest, errs field.ErrorList) *admissionv1.AdmissionResponse {
	status := apierrors.NewInvalid(schema.GroupKind{Group: q.Kind.Group, Kind: q.Kind.Kind}, q.Name, first(errs)).Status()
	return &admissionv1.AdmissionResponse{Result: &status}
}

// verdict has the rules that an object breaks, and the warnings for its user if it breaks none.
type verdict struct {
	errs     field.ErrorList
	warnings []string
}

// judge decodes both versions of an object and applies rules. was is nil for a new object.
func judge[T any](ctx context.Context, q *admissionv1.AdmissionRequest, rules func(ctx context.Context, is, was *T) (verdict, error)) (verdict, error) {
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
	return rules(ctx, is, was)
}

func decode[T any](raw []byte) (*T, error) {
	object := new(T)
	if err := json.Unmarshal(raw, object); err != nil {
		return nil, fmt.Errorf("read the object: %w", err)
	}
	return object, nil
}

func (h *Handler) pool(ctx context.Context, is, was *v2beta1.SpiderIPPool) (verdict, error) {
	if was != nil && equality.Semantic.DeepEqual(is.Spec, was.Spec) {
		return verdict{}, nil
	}
	others, err := h.records.pools(ctx)
	if err != nil {
		return verdict{}, err
	}
	var warnings []string
	errs := Pool(is, was, others, h.config.Rules)
	if was != nil && len(errs) == 0 {
		if dropped := Dropped(is, was); !empty(dropped) {
			holders, err := h.records.holdersOf(ctx, dropped, newSource(is.Name, others))
			if err != nil {
				return verdict{}, err
			}
			staying, leaving := h.records.sift(ctx, holders, isOfPod)
			if errs = inUse(is, staying); len(leaving) > 0 {
				warnings = []string{"the pool loses addresses that are not released yet: " + withUsers(leaving)}
			}
		}
	}
	reserved, err := h.records.reserved(ctx)
	return verdict{errs, append(warnings, poolWarnings(is, others, reserved)...)}, err
}

func (h *Handler) reservedIP(ctx context.Context, is, was *v2beta1.SpiderReservedIP) (verdict, error) {
	if was != nil && equality.Semantic.DeepEqual(is.Spec, was.Spec) {
		return verdict{}, nil
	}
	pools, err := h.records.pools(ctx)
	return verdict{ReservedIP(is, was), reservedWarnings(is, pools)}, err
}

func (h *Handler) network(ctx context.Context, is, was *v2beta1.SpiderMultusConfig) (verdict, error) {
	others, err := h.config.CRDs.MultusConfigs(is.Namespace).List(ctx, metav1.ListOptions{})
	if err != nil {
		return verdict{}, fmt.Errorf("list SpiderMultusConfigs: %w", err)
	}
	definition, err := h.definition(ctx, is)
	if err != nil {
		return verdict{}, err
	}
	unrendered := false
	if was != nil && was.DefinitionName() != is.DefinitionName() {
		former, err := h.definition(ctx, was)
		if err != nil {
			return verdict{}, err
		}
		// A missing definition counts as rendered if the controller is able to render it.
		unrendered = !owns(was, former) && (former != nil || h.config.Render(was) != nil)
	}
	errs := networkFaults(is, was, others.Items, definition, h.config.Render, unrendered)
	if h.config.Allow != nil && (was == nil || !equality.Semantic.DeepEqual(is.Spec, was.Spec)) {
		errs = once(append(worse(renderFaults(is, h.config.Allow), nil), errs...))
	}
	if h.config.Rules.Inject {
		var before []fault
		if was != nil {
			before = renderFaults(was, checkMember)
		}
		errs = once(append(errs, worse(renderFaults(is, checkMember), before)...))
	}
	return verdict{errs, networkWarnings(is, definition)}, nil
}

// definition returns the NetworkAttachmentDefinition that has the name of a network's, nil for none.
func (h *Handler) definition(ctx context.Context, smc *v2beta1.SpiderMultusConfig) (*metav1.PartialObjectMetadata, error) {
	definitions := schema.GroupVersionResource{Group: "k8s.cni.cncf.io", Version: "v1", Resource: "network-attachment-definitions"}
	definition, err := h.config.Metadata.Resource(definitions).Namespace(smc.Namespace).Get(ctx, smc.DefinitionName(), metav1.GetOptions{})
	switch {
	case apierrors.IsNotFound(err), // of this name, or there is no such kind
		apierrors.IsForbidden(err): // agents that render none may not read them
		return nil, nil
	case err != nil:
		return nil, fmt.Errorf("read NetworkAttachmentDefinition %s/%s: %w", smc.Namespace, smc.DefinitionName(), err)
	}
	return definition, nil
}
