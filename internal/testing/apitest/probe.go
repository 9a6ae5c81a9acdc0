package apitest

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"strings"

	admissionv1 "k8s.io/api/admissionregistration/v1"
	authorizationv1 "k8s.io/api/authorization/v1"
	corev1 "k8s.io/api/core/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"
)

// An API server acts on changed kinds, policies and rights with a delay, and in their order. So all earlier changes
// are in force once a new object, the probe, is.

// awaitKinds returns when the API server serves the kinds as they are stored. It leaves its probe behind.
func awaitKinds(ctx context.Context, config *rest.Config) error {
	return installKind(ctx, config, []byte(`
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: probes.holdfast.dev}
spec:
  group: holdfast.dev
  scope: Cluster
  names: {plural: probes, kind: Probe}
  versions: [{name: v1alpha1, served: true, storage: true, schema: {openAPIV3Schema: {type: object}}}]
`))
}

// awaitPolicies returns when the API server enforces the admission policies as they are stored.
func awaitPolicies(ctx context.Context, kube kubernetes.Interface) error {
	name := "probe-" + strings.ToLower(rand.Text())
	meta := metav1.ObjectMeta{Name: name}
	policies, bindings := kube.AdmissionregistrationV1().ValidatingAdmissionPolicies(), kube.AdmissionregistrationV1().ValidatingAdmissionPolicyBindings()
	_, err := policies.Create(ctx, &admissionv1.ValidatingAdmissionPolicy{ObjectMeta: meta, Spec: admissionv1.ValidatingAdmissionPolicySpec{
		MatchConstraints: &admissionv1.MatchResources{ResourceRules: []admissionv1.NamedRuleWithOperations{{
			ResourceNames: []string{name},
			Operations:    []admissionv1.OperationType{admissionv1.Create},
			APIGroups:     []string{""}, APIVersions: []string{"v1"}, Resources: []string{"configmaps"},
		}}},
		Validations: []admissionv1.Validation{{Expression: "false"}},
	}}, metav1.CreateOptions{})
	if err != nil {
		return err
	}
	_, err = bindings.Create(ctx, &admissionv1.ValidatingAdmissionPolicyBinding{ObjectMeta: meta, Spec: admissionv1.ValidatingAdmissionPolicyBindingSpec{
		PolicyName: name, ValidationActions: []admissionv1.ValidationAction{admissionv1.Deny},
	}}, metav1.CreateOptions{})
	if err != nil {
		return err
	}
	err = Await(ctx, checkLimit, "a new policy is enforced", func(ctx context.Context) error {
		_, err := kube.CoreV1().ConfigMaps(metav1.NamespaceSystem).Create(ctx, &corev1.ConfigMap{ObjectMeta: meta}, metav1.CreateOptions{DryRun: []string{metav1.DryRunAll}})
		if err != nil && strings.Contains(err.Error(), "denied request") {
			return nil
		}
		return fmt.Errorf("the answer is %v", err)
	})
	return errors.Join(err, bindings.Delete(ctx, name, metav1.DeleteOptions{}), policies.Delete(ctx, name, metav1.DeleteOptions{}))
}

// AwaitRights returns when the API server authorizes by the roles and bindings as they are stored. config is a superuser's.
// The authorizer has a cache of each of the four kinds, so the probe has an object of each.
func AwaitRights(ctx context.Context, config *rest.Config) error {
	kube, err := kubernetes.NewForConfig(config)
	if err != nil {
		return err
	}
	name := "probe-" + strings.ToLower(rand.Text())
	meta, user := metav1.ObjectMeta{Name: name}, []rbacv1.Subject{{Kind: rbacv1.UserKind, Name: name}}
	may := func(verb string) []rbacv1.PolicyRule {
		return []rbacv1.PolicyRule{{APIGroups: []string{""}, Resources: []string{"probes"}, Verbs: []string{verb}}}
	}
	rbac, create, remove := kube.RbacV1(), metav1.CreateOptions{}, metav1.DeleteOptions{}
	roles, bindings := rbac.Roles(metav1.NamespaceSystem), rbac.RoleBindings(metav1.NamespaceSystem)
	failed := func(_ any, err error) error { return err }
	err = errors.Join(
		failed(roles.Create(ctx, &rbacv1.Role{ObjectMeta: meta, Rules: may("get")}, create)),
		failed(bindings.Create(ctx, &rbacv1.RoleBinding{ObjectMeta: meta, Subjects: user, RoleRef: rbacv1.RoleRef{Kind: "Role", Name: name}}, create)),
		failed(rbac.ClusterRoles().Create(ctx, &rbacv1.ClusterRole{ObjectMeta: meta, Rules: may("list")}, create)),
		failed(rbac.ClusterRoleBindings().Create(ctx, &rbacv1.ClusterRoleBinding{ObjectMeta: meta, Subjects: user, RoleRef: rbacv1.RoleRef{Kind: "ClusterRole", Name: name}}, create)),
	)
	if err != nil {
		return err
	}
	err = Await(ctx, checkLimit, "new rights apply", func(ctx context.Context) error {
		for _, verb := range []string{"get", "list"} {
			review, err := kube.AuthorizationV1().SubjectAccessReviews().Create(ctx, &authorizationv1.SubjectAccessReview{Spec: authorizationv1.SubjectAccessReviewSpec{
				User: name, ResourceAttributes: &authorizationv1.ResourceAttributes{Namespace: metav1.NamespaceSystem, Resource: "probes", Verb: verb},
			}}, create)
			if err != nil || !review.Status.Allowed {
				return fmt.Errorf("the probe may not %s: %v", verb, err)
			}
		}
		return nil
	})
	return errors.Join(err, bindings.Delete(ctx, name, remove), roles.Delete(ctx, name, remove),
		rbac.ClusterRoleBindings().Delete(ctx, name, remove), rbac.ClusterRoles().Delete(ctx, name, remove))
}
