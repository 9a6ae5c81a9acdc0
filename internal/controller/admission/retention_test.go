package admission_test

import (
	"fmt"
	"strings"
	"testing"

	"k8s.io/apimachinery/pkg/types"
)

// retention applies StatefulSets that say how long addresses are kept.
func (s *server) retention(t *testing.T) {
	t.Helper()
	const path = "/apis/apps/v1/namespaces/default/statefulsets"
	const spec = `spec: {serviceName: s, selector: {matchLabels: {a: b}}, template: {metadata: {labels: {a: b}}, spec: {containers: [{name: c, image: i}]}}}`
	create := func(name, policy string) error {
		return s.kube.CoreV1().RESTClient().Post().AbsPath(path).SetHeader("Content-Type", "application/yaml").
			Body(fmt.Appendf(nil, `{apiVersion: apps/v1, kind: StatefulSet, metadata: {name: %s, annotations: {holdfast.dev/address-retention: %q}}, %s}`, name, policy, spec)).Do(t.Context()).Error()
	}
	for policy, want := range map[string]string{
		"{whenDelted: Retain}": `metadata.annotations[holdfast.dev/address-retention]: Invalid value: "{whenDelted: Retain}": unknown key "whenDelted": want {whenScaled: Retain, whenDeleted: Retain}`,
		"{whenScaled: Keep}":   `unknown value "Keep" of whenScaled`,
	} {
		if err := create("wrong", policy); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v\nwant %s", policy, err, want)
		}
	}
	if err := create("kept", "{whenScaled: Retain}"); err != nil {
		t.Fatal(err)
	}
	patch := func(policy string) error {
		body := fmt.Appendf(nil, `{"metadata": {"annotations": {"holdfast.dev/address-retention": %q}}}`, policy)
		return s.kube.CoreV1().RESTClient().Patch(types.MergePatchType).AbsPath(path, "kept").Body(body).Do(t.Context()).Error()
	}
	if err := patch("{whenDeleted: Retain}"); err != nil {
		t.Errorf("a change of the policy: %v", err)
	}
	if err := patch("Retain"); err == nil {
		t.Error("a change to an invalid policy is accepted")
	}
}
