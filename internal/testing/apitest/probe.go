package apitest

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"strings"

	admissionv1 "k8s.io/api/admissionregistration/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"
)

// An API server acts on changed kinds and policies with a delay, and in their order. So all earlier changes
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
