package helmedits_test

import (
	"encoding/json"
	"fmt"
	"testing"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/yaml"

	"github.com/holdfast-ipam/holdfast/internal/kube/helmedits"
	"github.com/holdfast-ipam/holdfast/internal/kube/ownership"
)

// newObject returns an object with a spec in YAML, and records the spec of the chart's values unless that is empty.
// kubectl manages the fields ips and gateway, and Helm the field subnet.
func newObject(t *testing.T, spec, chartSpec string) *unstructured.Unstructured {
	t.Helper()
	object := &unstructured.Unstructured{}
	err := yaml.Unmarshal(fmt.Appendf(nil, `{spec: %s, metadata: {managedFields: [
		{manager: helm, fieldsV1: {"f:spec": {"f:subnet": {}}}},
		{manager: kubectl-patch, fieldsV1: {"f:spec": {"f:ips": {}, "f:gateway": {}}}}]}}`, spec), &object.Object)
	if err != nil {
		t.Fatal(err)
	}
	if chartSpec != "" {
		record, err := yaml.YAMLToJSON([]byte("{spec: " + chartSpec + "}"))
		if err != nil {
			t.Fatal(err)
		}
		object.SetAnnotations(map[string]string{helmedits.ChartFieldsAnnotation: string(record)})
	}
	return object
}

func hasSpec(t *testing.T, object *unstructured.Unstructured, want string) {
	t.Helper()
	if got, err := json.Marshal(object.Object["spec"]); err != nil || string(got) != want {
		t.Errorf("the spec is %s, %v, want %s", got, err, want)
	}
}

func TestEditStaysUnlessItsValueHasChanged(t *testing.T) {
	for name, test := range map[string]struct{ oldChart, stored, newChart, want string }{
		"unchanged value": {`{ips: [a]}`, `{ips: [b]}`, `{ips: [a]}`, `{"ips":["b"]}`},
		"changed value":   {`{ips: [a]}`, `{ips: [b]}`, `{ips: [c]}`, `{"ips":["c"]}`},
		"removed field":   {`{ips: [a], subnet: s}`, `{subnet: s}`, `{ips: [a], subnet: s}`, `{"subnet":"s"}`},
		"nested field":    {`{ips: {a: 1, b: 1}}`, `{ips: {a: 2, b: 2}}`, `{ips: {a: 1, b: 3}}`, `{"ips":{"a":2,"b":3}}`},
	} {
		t.Run(name, func(t *testing.T) {
			stored, manifest := newObject(t, test.stored, test.oldChart), newObject(t, test.newChart, test.newChart)
			if err := helmedits.Prepare(stored, manifest); err != nil {
				t.Fatal(err)
			}
			if helmedits.Restore(stored) {
				t.Error("the edits were restored before Helm's write")
			}
			stored.Object["spec"] = manifest.Object["spec"]
			helmedits.Restore(stored)
			hasSpec(t, stored, test.want)
			if pending, ok := stored.GetAnnotations()[helmedits.PendingAnnotation]; ok {
				t.Errorf("still pending: %s", pending)
			}
		})
	}
}

func TestNoOtherManagerOwnsWhatHelmChangesOrRemoves(t *testing.T) {
	stored := newObject(t, `{ips: [b], gateway: h}`, `{ips: [a], gateway: g}`)
	if err := helmedits.Prepare(stored, newObject(t, `{ips: [c]}`, `{ips: [c]}`)); err != nil {
		t.Fatal(err)
	}
	managers, err := ownership.Decode(stored.GetManagedFields())
	if err != nil {
		t.Fatal(err)
	}
	if helm, kubectl := managers[:1], managers[1:]; kubectl.Own("spec") || !helm.Own("spec", "gateway") {
		t.Errorf("the managers are %v", stored.Object["metadata"])
	}
}

func TestPendingEditChangesOnlyHelmsValueOfAChartField(t *testing.T) {
	for _, pending := range []string{
		`[{"path":["spec","ips"],"manifest":["a"],"edited":["b"]}]`, `[{"path":["metadata","name"],"edited":"x"}]`,
		`[{"path":["spec","ips","x"],"edited":1}]`, `[{}]`, `nonsense`,
	} {
		object := newObject(t, `{ips: [c]}`, "")
		object.SetManagedFields(nil)
		object.SetAnnotations(map[string]string{helmedits.PendingAnnotation: pending})
		if helmedits.Restore(object) {
			t.Errorf("%s was restored", pending)
		}
		hasSpec(t, object, `{"ips":["c"]}`)
	}
}

func TestEditAfterAFailedRollbackIsNotUndone(t *testing.T) {
	object := newObject(t, `{ips: [a]}`, "")
	object.SetAnnotations(map[string]string{helmedits.PendingAnnotation: `[{"path":["spec","ips"],"manifest":["a"],"edited":["b"]}]`})
	helmedits.Restore(object)
	hasSpec(t, object, `{"ips":["a"]}`)
}

func TestPatchHasTheEditsAndNoDefaults(t *testing.T) {
	for _, test := range [][3]string{
		{`{ips: [a], subnet: s}`, `{ips: [a], subnet: s, ipVersion: 4}`, `{}`},
		{`{ips: [a], subnet: s, default: true}`, `{ips: [a, b], subnet: s, gateway: g}`, `{"default":null,"gateway":"g","ips":["a","b"]}`},
		{`{macvlan: {vlanID: 1, mtu: 9}}`, `{macvlan: {vlanID: 2, mtu: 9}}`, `{"macvlan":{"vlanID":2}}`},
		{``, `{ips: [b], subnet: s}`, `{"ips":["b"]}`},
	} {
		if got, _ := json.Marshal(helmedits.SpecPatch(newObject(t, test[1], test[0]))); string(got) != test[2] {
			t.Errorf("the patch from %s to %s is %s, want %s", test[0], test[1], got, test[2])
		}
	}
}
