package policytest

import (
	"context"
	"fmt"
	"time"

	"cel.dev/cel-go/common/types"
	admissionv1 "k8s.io/api/admission/v1"
	admissionregistrationv1 "k8s.io/api/admissionregistration/v1"
	"k8s.io/apiserver/pkg/admission/plugin/cel"
	celconfig "k8s.io/apiserver/pkg/apis/cel"
)

// Webhook is an entry of the chart's webhook configurations.
type Webhook struct {
	Mutates bool
	Path    string
	Timeout time.Duration

	scope *policy
}

// ChartWebhooks returns the webhooks of the chart with its default values, in the order of their calls. It leaves out
// their selectors of namespaces, which exempt only [Namespace].
func ChartWebhooks() (all []Webhook, err error) {
	configurations, err := renderObjects[admissionregistrationv1.MutatingWebhookConfiguration]("webhook.yaml")
	if err != nil {
		return nil, err
	}
	for _, c := range configurations {
		for _, w := range c.Webhooks {
			spec := admissionregistrationv1.ValidatingAdmissionPolicySpec{MatchConditions: w.MatchConditions, MatchConstraints: &admissionregistrationv1.MatchResources{}}
			for _, rule := range w.Rules {
				spec.MatchConstraints.ResourceRules = append(spec.MatchConstraints.ResourceRules, admissionregistrationv1.NamedRuleWithOperations{RuleWithOperations: rule})
			}
			scope, err := compile(&admissionregistrationv1.ValidatingAdmissionPolicy{Name: w.Name, Spec: spec})
			if err != nil {
				return nil, err
			}
			all = append(all, Webhook{c.Kind == "MutatingWebhookConfiguration", *w.ClientConfig.Service.Path, time.Duration(*w.TimeoutSeconds) * time.Second, scope})
		}
	}
	return all, nil
}

// Review returns what an API server sends to the webhook for a write, or nil if it does not call the webhook.
func (h *Webhook) Review(ctx context.Context, w Write) (*admissionv1.AdmissionReview, error) {
	if !h.scope.concerns(&w) {
		return nil, nil
	}
	attributes := w.attributes()
	request := requestOf(attributes)
	conditions, _, err := h.scope.matches.ForInput(ctx, attributes, request, cel.OptionalVariableBindings{}, nil, celconfig.RuntimeCELCostBudget)
	if err != nil {
		return nil, fmt.Errorf("webhook %s: %w", h.scope.name, err)
	}
	for _, c := range conditions {
		if c.EvalResult != types.True {
			return nil, c.Error
		}
	}
	request.Object.Object, request.OldObject.Object = w.New, w.Old
	return &admissionv1.AdmissionReview{APIVersion: "admission.k8s.io/v1", Kind: "AdmissionReview", Request: request}, nil
}
