package affinity

import (
	"testing"

	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/yaml"
)

func TestSuccessorGainsANewNodeOnlyIfItsAffinityMeansMore(t *testing.T) {
	requiring := func(terms string) *corev1.Pod {
		var required corev1.NodeSelector
		if err := yaml.UnmarshalStrict([]byte("["+terms+"]"), &required.NodeSelectorTerms); err != nil {
			t.Fatal(err)
		}
		return withNodeAffinity(&corev1.Pod{}, corev1.NodeAffinity{RequiredDuringSchedulingIgnoredDuringExecution: &required}, "")
	}
	in := func(key, values string) string { return "{key: " + key + ", operator: In, values: [" + values + "]}, " }
	all := func(requirements string) string { return "{matchExpressions: [" + requirements + "]}, " }
	const named = "{matchFields: [{key: metadata.name, operator: In, values: [w]}]}"
	for name, test := range map[string]struct {
		pod, successor string
		gains          bool
	}{
		"another order":             {all(in("rack", "x") + in("arch", "a")), all(in("arch", "a") + in("rack", "x")), false},
		"another order of values":   {all(in("rack", "x, z")), all(in("rack", "z, x")), false},
		"one term for two":          {all(in("rack", "x")) + all(in("rack", "z")), all(in("rack", "x, z")), false},
		"fewer values":              {all(in("rack", "x, z")), all(in("rack", "x")), false},
		"a further requirement":     {all(in("rack", "x")), all(in("rack", "x") + in("zone", "z")), false},
		"a contradiction":           {named, all(in("rack", "b") + in("rack", "x")), false},
		"a forbidden value":         {named, all("{key: rack, operator: NotIn, values: [x]}, " + in("rack", "x")), false},
		"a node's name":             {all(in("rack", "x")), named, false},
		"a node's hostname":         {all(in("rack", "x")), all(in(corev1.LabelHostname, "w") + in("rack", "z")), false},
		"another value":             {all(in("rack", "x")), all(in("rack", "z")), true},
		"a further value":           {all(in("rack", "x")), all(in("rack", "x, z")), true},
		"a further term":            {all(in("rack", "x")), all(in("rack", "x")) + all(in("zone", "z")), true},
		"a label instead of a name": {named, all(in("rack", "x")), true},
		"one common value":          {named, all(in("rack", "b, z") + in("rack", "x, z")), true},
		"any value":                 {all(in("rack", "x")), all("{key: rack, operator: Exists}"), true},
		"a number":                  {named, all(`{key: nr, operator: Gt, values: ["3"]}, {key: nr, operator: Lt, values: ["5"]}`), true},
	} {
		if got := new(Inputs).mayGoToNewNode(requiring(test.successor), requirementOf(requiring(test.pod))); got != test.gains {
			t.Errorf("%s: the successor gains a node: %t", name, got)
		}
	}
}
