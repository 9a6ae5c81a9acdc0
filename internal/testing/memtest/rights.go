package memtest

import (
	"bytes"
	"cmp"
	"fmt"
	"net/http"
	"path"
	"slices"
	"strings"
	"testing"

	rbacv1 "k8s.io/api/rbac/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/client-go/transport"
	"k8s.io/component-helpers/auth/rbac/validation"
	"sigs.k8s.io/yaml"

	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
	"github.com/holdfast-ipam/holdfast/internal/testing/memapi"
)

// Rights are the rules of RBAC that apply to service accounts.
type Rights map[scope][]rbacv1.PolicyRule

// scope is a user in one namespace, or in the whole cluster if the namespace is empty.
type scope struct{ user, namespace string }

// ChartRights returns the rights that [apitest.Grant] gives with the chart's default values. They lack the admission
// policies, which limit the agents.
func ChartRights(t testing.TB) Rights {
	t.Helper()
	var bindings []rbacv1.RoleBinding
	rules := map[string][]rbacv1.PolicyRule{}
	for text := range bytes.SplitSeq(apitest.RenderRights(t, ""), []byte("\n---\n")) {
		var object struct {
			rbacv1.RoleBinding
			Rules []rbacv1.PolicyRule
		}
		if err := yaml.Unmarshal(text, &object); err != nil {
			t.Fatal(err)
		}
		rules[path.Join(object.Kind, object.Namespace, object.Name)] = object.Rules
		bindings = append(bindings, object.RoleBinding) // An object of another kind has no subjects.
	}
	rights := Rights{}
	for _, b := range bindings {
		for _, account := range b.Subjects {
			of := scope{"system:serviceaccount:" + account.Namespace + ":" + account.Name, b.Namespace}
			rights[of] = append(rights[of], rules[path.Join(b.RoleRef.Kind, b.Namespace, b.RoleRef.Name)]...)
		}
	}
	return rights
}

// Enforce is for [rest.Config.Wrap]. It forbids what an impersonated user has no right to.
func (rights Rights) Enforce(next http.RoundTripper) http.RoundTripper {
	return apitest.Transport(func(r *http.Request) (*http.Response, error) {
		user := userOf(r)
		if user == "" {
			return next.RoundTrip(r)
		}
		q, err := memapi.ReadRequest(&http.Request{Method: r.Method, URL: r.URL})
		if err != nil {
			return nil, err
		}
		granted, needed := slices.Concat(rights[scope{user, ""}], rights[scope{user, q.Namespace}]), ruleFor(q)
		if allowed, _ := validation.Covers(granted, []rbacv1.PolicyRule{needed}); !allowed {
			return memapi.Refusal(apierrors.NewForbidden(q.GroupResource(), q.Name, fmt.Errorf("%s lacks %s", user, &needed))), nil
		}
		return next.RoundTrip(r)
	})
}

func userOf(r *http.Request) string { return r.Header.Get(transport.ImpersonateUserHeader) }

// ruleFor returns the narrowest rule that allows a request.
func ruleFor(q memapi.Request) rbacv1.PolicyRule {
	rule := rbacv1.PolicyRule{Verbs: []string{verbOf(q)}, APIGroups: []string{q.Group}, Resources: []string{path.Join(q.Resource, q.Subresource)}}
	var selected string
	if selector, err := fields.ParseSelector(q.Query.Get("fieldSelector")); err == nil {
		selected, _ = selector.RequiresExactMatch(metav1.ObjectNameField)
	}
	if name := cmp.Or(q.Name, selected); name != "" {
		rule.ResourceNames = []string{name}
	}
	return rule
}

func verbOf(q memapi.Request) string {
	switch {
	case q.IsWatch():
		return "watch"
	case q.Method == http.MethodPost:
		return "create"
	case q.Method == http.MethodPut:
		return "update"
	case q.Name != "":
		return strings.ToLower(q.Method)
	case q.Method == http.MethodDelete:
		return "deletecollection"
	}
	return "list"
}
