// Package policytest judges writes by the admission policies of the chart. It evaluates them
// with the library of the API server, so that a test learns in microseconds what an API server
// would answer. It also finds the chart's webhooks that a write is sent to.
package policytest

import (
	"context"
	"errors"
	"fmt"
	"slices"

	celgo "cel.dev/cel-go/cel"
	"cel.dev/cel-go/common/types"
	admissionv1 "k8s.io/api/admission/v1"
	admissionregistrationv1 "k8s.io/api/admissionregistration/v1"
	v1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/util/version"
	"k8s.io/apiserver/pkg/admission"
	"k8s.io/apiserver/pkg/admission/plugin/cel"
	celconfig "k8s.io/apiserver/pkg/apis/cel"
	"k8s.io/apiserver/pkg/authentication/user"
	"k8s.io/apiserver/pkg/cel/environment"
)

// oldest returns the version of the expressions that Kubernetes 1.31 accepts in a new policy:
// those that its predecessor understands too.
func oldest() *version.Version { return version.MajorMinor(1, 30) }

// Write is a request to create, update or delete an object.
type Write struct {
	// Account is the name of the service account, as in kube-system:holdfast, and Node and UID
	// identify the node that the account's token is bound to, and may be empty.
	Account, Node, UID string

	Resource    schema.GroupVersionResource
	Subresource string
	// Old is the stored object, and New the one after the write. One of them may be nil.
	Old, New runtime.Object

	// Only webhooks read the remaining fields.
	Kind            schema.GroupVersionKind
	Namespace, Name string
	Options         runtime.Object
}

func (w *Write) operation() admission.Operation {
	switch {
	case w.Old == nil:
		return admission.Create
	case w.New == nil:
		return admission.Delete
	}
	return admission.Update
}

func (w *Write) user() user.Info {
	u := &user.DefaultInfo{Name: "system:serviceaccount:" + w.Account, Extra: map[string][]string{}}
	if w.Node != "" {
		u.Extra["authentication.kubernetes.io/node-name"] = []string{w.Node}
		u.Extra["authentication.kubernetes.io/node-uid"] = []string{w.UID}
	}
	return u
}

func (w *Write) attributes() *admission.VersionedAttributes {
	versioned := &admission.VersionedAttributes{Attributes: admission.NewAttributesRecord(
		w.New, w.Old, w.Kind, w.Namespace, w.Name, w.Resource, w.Subresource, w.operation(), w.Options, false, w.user())}
	versioned.VersionedObject.Set(w.New)
	versioned.VersionedOldObject.Set(w.Old)
	return versioned
}

func requestOf(w *admission.VersionedAttributes) *admissionv1.AdmissionRequest {
	return cel.CreateAdmissionRequest(w, v1.GroupVersionResource(w.GetResource()), v1.GroupVersionKind(w.GetKind()))
}

// Policies are admission policies, ready to judge writes.
type Policies []*policy

type policy struct {
	name    string
	rules   []admissionregistrationv1.NamedRuleWithOperations
	matches cel.ConditionEvaluator
	// validations has an evaluation for each of the messages.
	validations cel.ConditionEvaluator
	messages    []string
}

// Refusal is the reason for which a policy refuses a write.
type Refusal struct{ Policy, Message string }

func (r *Refusal) Error() string { return "policy " + r.Policy + ": " + r.Message }

// Judge returns the [Refusal] of each rule that refuses a write, joined, or nil.
func (p Policies) Judge(ctx context.Context, w Write) error {
	versioned := w.attributes()
	var errs []error
	for _, of := range p {
		if of.concerns(&w) {
			errs = append(errs, of.judge(ctx, versioned))
		}
	}
	return errors.Join(errs...)
}

// concerns reports whether the policy is for writes of this kind.
func (p *policy) concerns(w *Write) bool {
	resource := w.Resource.Resource
	if w.Subresource != "" {
		resource += "/" + w.Subresource
	}
	return slices.ContainsFunc(p.rules, func(r admissionregistrationv1.NamedRuleWithOperations) bool {
		return slices.Contains(r.APIGroups, w.Resource.Group) && slices.Contains(r.Resources, resource) &&
			slices.Contains(r.Operations, admissionregistrationv1.OperationType(w.operation()))
	})
}

func (p *policy) judge(ctx context.Context, w *admission.VersionedAttributes) error {
	request := requestOf(w)
	evaluate := func(of cel.ConditionEvaluator) ([]cel.EvaluationResult, error) {
		results, _, err := of.ForInput(ctx, w, request, cel.OptionalVariableBindings{}, nil, celconfig.RuntimeCELCostBudget)
		return results, err
	}
	conditions, err := evaluate(p.matches)
	if err != nil {
		return fmt.Errorf("policy %s: %w", p.name, err)
	}
	for _, c := range conditions {
		if c.Error == nil && c.EvalResult != types.True {
			return nil
		}
	}
	results, err := evaluate(p.validations)
	if err != nil {
		return fmt.Errorf("policy %s: %w", p.name, err)
	}
	var errs []error
	for i, r := range results {
		switch {
		case r.Error != nil: // failurePolicy Fail
			errs = append(errs, &Refusal{p.name, r.Error.Error()})
		case r.EvalResult != types.True:
			errs = append(errs, &Refusal{p.name, p.messages[i]})
		}
	}
	return errors.Join(errs...)
}

// expression is a CEL expression of a policy, with a name if it is a variable.
type expression struct {
	name, text string
	returns    *celgo.Type
}

func (e expression) GetName() string            { return e.name }
func (e expression) GetExpression() string      { return e.text }
func (e expression) ReturnTypes() []*celgo.Type { return []*celgo.Type{e.returns} }

// compile returns an error if Kubernetes 1.31 would not accept the policy.
func compile(from *admissionregistrationv1.ValidatingAdmissionPolicy) (*policy, error) {
	compiler, err := cel.NewCompositedCompiler(environment.MustBaseEnvSet(oldest()))
	if err != nil {
		return nil, err
	}
	var errs []error
	var none cel.OptionalVariableDeclarations
	for _, v := range from.Spec.Variables {
		result := compiler.CompileAndStoreVariable(expression{v.Name, v.Expression, celgo.AnyType}, none, environment.NewExpressions)
		if result.Error != nil {
			errs = append(errs, fmt.Errorf("variable %s: %w", v.Name, result.Error))
		}
	}
	p := &policy{name: from.Name, rules: from.Spec.MatchConstraints.ResourceRules}
	var conditions, validations []cel.ExpressionAccessor
	for _, c := range from.Spec.MatchConditions {
		conditions = append(conditions, expression{c.Name, c.Expression, celgo.BoolType})
	}
	for _, v := range from.Spec.Validations {
		validations = append(validations, expression{"", v.Expression, celgo.BoolType})
		p.messages = append(p.messages, v.Message+v.MessageExpression)
	}
	p.matches = compiler.CompileCondition(conditions, none, environment.NewExpressions)
	p.validations = compiler.CompileCondition(validations, none, environment.NewExpressions)
	errs = append(errs, p.matches.CompilationErrors()...)
	errs = append(errs, p.validations.CompilationErrors()...)
	if err := errors.Join(errs...); err != nil {
		return nil, fmt.Errorf("policy %s: %w", from.Name, err)
	}
	return p, nil
}
