package sim

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing/synctest"

	jsonpatch "gopkg.in/evanphx/json-patch.v4"
	admissionv1 "k8s.io/api/admission/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/yaml"

	"github.com/holdfast-ipam/holdfast/internal/controller/admission"
	"github.com/holdfast-ipam/holdfast/internal/testing/memapi"
	"github.com/holdfast-ipam/holdfast/internal/testing/policytest"
)

// The API server sends each write to the webhooks that the chart names for it, and a controller answers. A write that
// gets no answer in time passes.

const simWebhookMissed = "webhook missed"

// apply is a write of a user, or of one of Kubernetes' controllers. It returns the stored object. A write that the
// webhook refuses is stored too, as it would be while no controller answers.
func (h *sim) apply(resource string, o memapi.Object) memapi.Object {
	kind := h.api.KindOf(resource).GroupVersionKind()
	o.GetObjectKind().SetGroupVersionKind(kind)
	q := memapi.Request{Resource: resource, Namespace: o.GetNamespace(), Name: o.GetName()}
	was := memapi.Get[memapi.Object](h.api, resource, q.Key())
	ctx, giveUp := context.WithCancel(context.Background())
	admitted := make(chan memapi.Object, 1)
	h.whileFlowing(func() {
		go func() {
			is, err := h.mutate(ctx, q, was, o)
			if err == nil {
				err = h.admit(ctx, q, was, is)
			}
			if err != nil {
				h.logf("the webhook would refuse this: %v", err)
				is = o
			}
			admitted <- is
		}()
	})
	giveUp()
	defer synctest.Wait()
	return h.api.Put(resource, <-admitted)
}

// applyManifest creates an object from YAML.
func (h *sim) applyManifest(resource, format string, args ...any) {
	o := h.api.KindOf(resource).Empty.DeepCopyObject().(memapi.Object)
	if err := yaml.UnmarshalStrict(fmt.Appendf(nil, format, args...), o); err != nil {
		h.t.Fatal(err)
	}
	h.api.Remove(resource, memapi.KeyOf(o))
	h.apply(resource, o)
}

// writeOf describes a write for policies and webhooks.
func (h *sim) writeOf(ctx context.Context, q memapi.Request, was, is memapi.Object) policytest.Write {
	kind := h.api.KindOf(q.Resource).GroupVersionKind()
	w := policytest.Write{
		Account: "default:user", Resource: kind.GroupVersion().WithResource(q.Resource), Subresource: q.Subresource, Old: was, New: is,
		Kind: kind, Namespace: q.Namespace, Name: cmp.Or(was, is).GetName(),
	}
	if sent, ok := ctx.Value(simRequestKey{}).(*simRequest); ok && sent.by == nil {
		w.Account, w.Options = policytest.Namespace+":holdfast-controller", &metav1.UpdateOptions{FieldManager: q.Query.Get("fieldManager")}
	}
	return w
}

// mutate is the mutating admission of the API server.
func (h *sim) mutate(ctx context.Context, q memapi.Request, was, is memapi.Object) (memapi.Object, error) {
	for _, hook := range h.clients.webhooks {
		if !hook.Mutates {
			continue
		}
		patch, err := h.callWebhook(ctx, &hook, h.writeOf(ctx, q, was, is))
		if err != nil {
			return nil, err
		}
		if len(patch) > 0 {
			h.count("webhook " + hook.Path + " patched")
			is = h.patched(is, h.api.KindOf(q.Resource), patch)
		}
	}
	return is, nil
}

func (h *sim) patched(o memapi.Object, kind memapi.Kind, patch []byte) memapi.Object {
	next := kind.Empty.DeepCopyObject().(memapi.Object)
	operations, decodeErr := jsonpatch.DecodePatch(patch)
	text, applyErr := operations.Apply([]byte(simJSON(o)))
	if err := cmp.Or(decodeErr, applyErr, json.Unmarshal(text, next)); err != nil {
		h.complain("the webhook's patch %s of %s: %v", patch, o.GetName(), err)
		return o
	}
	return next
}

// admit is the validating admission of the API server.
func (h *sim) admit(ctx context.Context, q memapi.Request, was, is memapi.Object) error {
	w := h.writeOf(ctx, q, was, is)
	if sent, ok := ctx.Value(simRequestKey{}).(*simRequest); ok {
		if err := h.judgeByPolicies(ctx, sent.by, w); err != nil {
			return err
		}
		h.notePlannedWrite(sent, was)
		if q.Resource == "pods" && is == nil {
			h.judgePodDeletion(ctx, w)
		}
	}
	for _, hook := range h.clients.webhooks {
		if hook.Mutates {
			continue
		}
		if _, err := h.callWebhook(ctx, &hook, w); err != nil {
			return err
		}
	}
	return nil
}

// callWebhook returns the patch or the refusal with which a webhook answers a write, if it is called for it.
func (h *sim) callWebhook(ctx context.Context, hook *policytest.Webhook, w policytest.Write) (patch []byte, refusal error) {
	review, err := hook.Review(context.WithoutCancel(ctx), w)
	if err != nil {
		h.complain("the chart's condition for %s: %v", w.Name, err)
	}
	if review == nil {
		return nil, nil
	}
	ctx, cancel := context.WithTimeout(ctx, hook.Timeout)
	defer cancel()
	answer := httptest.NewRecorder()
	h.readyWebhook().ServeHTTP(answer, httptest.NewRequestWithContext(ctx, http.MethodPost, hook.Path, strings.NewReader(simJSON(review))))
	var answered admissionv1.AdmissionReview
	switch {
	case ctx.Err() != nil || json.Unmarshal(answer.Body.Bytes(), &answered) != nil:
		h.count(simWebhookMissed)
		return nil, nil
	case !answered.Response.Allowed:
		h.count("webhook refused")
		return nil, &apierrors.StatusError{ErrStatus: *answered.Response.Result}
	}
	if hook.Path == admission.PathAffinity && len(answered.Response.Warnings) > 0 {
		h.logf("the webhook warns: %q", answered.Response.Warnings)
		h.count(simWebhookMissed)
	}
	h.count("webhook allowed")
	return answered.Response.Patch, nil
}

// readyWebhook returns the webhook of a controller that runs.
func (h *sim) readyWebhook() http.Handler {
	for _, c := range h.controllers {
		if handler := c.webhook.Load(); handler != nil && !c.process.paused {
			return *handler
		}
	}
	return http.NotFoundHandler()
}
