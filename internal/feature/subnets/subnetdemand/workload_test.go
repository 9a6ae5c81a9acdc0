package subnetdemand

import (
	"errors"
	"slices"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	metavalidation "k8s.io/apimachinery/pkg/apis/meta/v1/validation"
	"k8s.io/apimachinery/pkg/util/validation"
	"sigs.k8s.io/yaml"

	"github.com/holdfast-ipam/holdfast/internal/kube/application"
)

// decode returns the workload of a kind in namespace shop. TEMPLATE in the text stands for a pod template that names
// a subnet.
func decode(t *testing.T, kind, name, text string) *Workload {
	t.Helper()
	settings := application.Settings{OperatorKinds: &[]application.Kind{
		{APIVersion: "apps.kruise.io/v1alpha1", Kind: "CloneSet", Resource: "clonesets", MaxSurge: ".spec.updateStrategy.maxSurge"},
		{APIVersion: "postgresql.cnpg.io/v1", Kind: "Cluster", Resource: "clusters", Annotations: ".spec.inheritedMetadata.annotations", Replicas: ".spec.instances"},
	}}
	k := settings.Kinds()[slices.IndexFunc(settings.Kinds(), func(k application.Kind) bool { return k.Kind == kind })]
	text = strings.ReplaceAll(text, "TEMPLATE", "template: {metadata: {ANNOTATIONS}}")
	text = strings.ReplaceAll(text, "ANNOTATIONS", `annotations: {ipam.spidernet.io/subnet: '{"ipv4": ["lan"]}'}`)
	manifest, err := yaml.YAMLToJSON([]byte("{apiVersion: " + k.APIVersion + ", kind: " + kind + ", metadata: {namespace: shop, name: " + name +
		", uid: 0b7c1e52-2f0c-4d5e-8a41-9a2b3c4d5e6f}, " + text + "}"))
	var object unstructured.Unstructured
	if err = errors.Join(err, object.UnmarshalJSON(manifest)); err != nil {
		t.Fatal(err)
	}
	return Decode(k, &object)
}

func TestPoolHasRoomForAllPodsThatRunAtOnce(t *testing.T) {
	for _, c := range []struct {
		kind, text string
		want       int64
	}{
		{"Deployment", "spec: {TEMPLATE}", 2},
		{"Deployment", "spec: {replicas: 10, TEMPLATE}", 13},
		{"Deployment", "spec: {replicas: 10, strategy: {rollingUpdate: {maxSurge: 4}}, TEMPLATE}", 14},
		{"Deployment", "spec: {replicas: 10, strategy: {rollingUpdate: {maxSurge: 500}}, TEMPLATE}", 20},
		{"Deployment", "spec: {replicas: 10, strategy: {rollingUpdate: {maxSurge: 100%}}, TEMPLATE}", 20},
		{"Deployment", "spec: {replicas: 10, strategy: {type: Recreate}, TEMPLATE}", 11},
		{"StatefulSet", "spec: {replicas: 3, ordinals: {start: 5}, TEMPLATE}", 4},
		{"ReplicaSet", "spec: {replicas: 0, TEMPLATE}", 1},
		{"ReplicationController", "spec: {replicas: 2, TEMPLATE}", 3},
		{"DaemonSet", "spec: {TEMPLATE}, status: {desiredNumberScheduled: 7}", 8},
		{"DaemonSet", "spec: {updateStrategy: {rollingUpdate: {maxSurge: 30%}}, TEMPLATE}, status: {desiredNumberScheduled: 7}", 10},
		{"Job", "spec: {parallelism: 3, completions: 1000, TEMPLATE}", 4},
		{"Job", "spec: {parallelism: 30, completions: 2, TEMPLATE}", 3},
		{"CronJob", "spec: {jobTemplate: {spec: {parallelism: 2, TEMPLATE}}}", 3},
		{"CronJob", "spec: {jobTemplate: {spec: {parallelism: 2, TEMPLATE}}}, status: {active: [{}, {}, {}]}", 7},
		{"CloneSet", "spec: {replicas: 4, updateStrategy: {maxSurge: 50%}, TEMPLATE}", 6},
		{"Cluster", "spec: {instances: 3, inheritedMetadata: {ANNOTATIONS}}", 4},
	} {
		w := decode(t, c.kind, "web", c.text)
		if got := w.WantedAddresses(1); got != c.want || len(w.Request.Uses) != 1 {
			t.Errorf("%s {%s} wants %d addresses for %v, want %d for one subnet", c.kind, c.text, got, w.Request.Uses, c.want)
		}
	}
}

func TestStatedSizeIsExceededOnlyForTheSurgeOfAnUpdate(t *testing.T) {
	atRest := decode(t, "Deployment", "web", "spec: {replicas: 8, TEMPLATE}, status: {replicas: 8, updatedReplicas: 8}")
	updating := decode(t, "Deployment", "web", "spec: {replicas: 8, TEMPLATE}, status: {replicas: 8}")
	for size, want := range map[application.Size][2]int64{
		{Stated: true}: {8, 10}, {Stated: true, Number: 5}: {13, 13}, {Stated: true, Fixed: true, Number: 5}: {5, 5},
	} {
		atRest.Request.Size, updating.Request.Size = size, size
		if got := [2]int64{atRest.WantedAddresses(1), updating.WantedAddresses(1)}; got != want {
			t.Errorf("%s gives %v addresses at rest and in an update, want %v", size, got, want)
		}
	}
}

func TestPodAndItsWorkloadAgreeOnTheApplication(t *testing.T) {
	const hashed = `spec: {template: {metadata: {labels: {pod-template-hash: 5d9f}, ANNOTATIONS}}}`
	for _, c := range []struct{ kind, name, text, want string }{
		{"ReplicaSet", "web-5d9f", hashed, "Deployment shop/web"},
		{"ReplicaSet", "web-blue", hashed, "ReplicaSet shop/web-blue"},
		{"Job", "backup-48213377", "spec: {TEMPLATE}", "Job shop/backup-48213377"},
		{"Job", "backup-20261231", "spec: {TEMPLATE}", "Job shop/backup-20261231"},
		{"Job", "backup-manual", "spec: {TEMPLATE}", "Job shop/backup-manual"},
		{"CloneSet", "web-5d9f", hashed, "CloneSet shop/web-5d9f"},
	} {
		w := decode(t, c.kind, c.name, c.text)
		id, _ := application.OfPod(&corev1.Pod{
			Namespace: "shop", CreationTimestamp: metav1.Unix(29971080*60, 0), Labels: map[string]string{"pod-template-hash": "5d9f"},
			OwnerReferences: []metav1.OwnerReference{{APIVersion: w.APIVersion, Kind: w.Kind, Name: w.Name, Controller: new(true)}}})
		if hasOwnPool := len(w.Request.Uses) > 0 && w.Parent == (application.ID{}); id.String() != c.want || hasOwnPool != (id == w.ID()) {
			t.Errorf("the pods of %s %s belong to %s, want %s; it asks for a pool of its own: %t", c.kind, c.name, id, c.want, hasOwnPool)
		}
	}
}

func TestPodsInTheHostsNetworkAndFinishedJobsNeedNoPool(t *testing.T) {
	if w := decode(t, "DaemonSet", "web", "spec: {template: {metadata: {ANNOTATIONS}, spec: {hostNetwork: true}}}"); len(w.Request.Uses) > 0 {
		t.Errorf("pods with hostNetwork ask for %v", w.Request.Uses)
	}
	if !decode(t, "Job", "once", `spec: {TEMPLATE}, status: {conditions: [{type: Complete, status: "True"}]}`).Finished {
		t.Error("a complete Job is not finished")
	}
}

func TestPoolHasAValidNameAndLabelsWhateverTheNamesAre(t *testing.T) {
	free := func(string) bool { return false }
	if got := PoolName(decode(t, "Deployment", "web", "spec: {}"), application.Use{Subnet: "lan", Interface: "eth0", IPVersion: 4}, free); got != "auto4-web-eth0-9a2b3" {
		t.Errorf("the name is %s, and not Spiderpool's", got)
	}
	ids := map[application.ID]bool{}
	for _, name := range []string{"web", strings.Repeat("a", 63), strings.Repeat("a", 64), strings.Repeat("a", 65), strings.Repeat("a.", 126) + "a", "a" + strings.Repeat("a.", 125) + "a"} {
		w, use := decode(t, "Deployment", name, "spec: {}"), application.Use{Subnet: "lan", Interface: "My_net.1", IPVersion: 6}
		pool, first := NewPool(w, use), PoolName(w, use, free)
		second := PoolName(w, use, func(name string) bool { return name == first })
		if errs := slices.Concat(validation.IsDNS1123Subdomain(first), validation.IsDNS1123Subdomain(second)); len(errs) > 0 || first == second {
			t.Errorf("the names are %s and %s: %v", first, second, errs)
		}
		if errs := append(metavalidation.ValidateLabels(pool.Labels, nil), metavalidation.ValidateLabels(pool.Spec.PodAffinity.MatchLabels, nil)...); len(errs) > 0 {
			t.Errorf("the pool of %s has invalid labels: %v", name, errs)
		}
		pool.Spec.Subnet = "fd00::/64"
		if key := application.KeyOfPool(pool); key != (application.PoolKey{Application: w.ID(), Use: use}) || ids[key.Application] {
			t.Errorf("the pool of %s has the key %v", name, key)
		}
		ids[w.ID()] = true
	}
}

func TestMistakeInAnAnnotationIsNamed(t *testing.T) {
	for _, c := range []struct{ key, value, says string }{
		{application.SubnetAnnotation, `lan`, "want JSON like"},
		{application.SubnetAnnotation, `{"ipv4": "lan"}`, "want JSON like"},
		{application.SubnetAnnotation, `{"v4": ["lan"]}`, "names no subnet"},
		{application.SubnetAnnotation, `{"ipv4": ["lan-*"]}`, "not the name of a SpiderSubnet"},
		{application.SubnetAnnotation, `{"ipv4": ["a,b=c"]}`, "not the name of a SpiderSubnet"},
		{application.SubnetAnnotation, `{"ipv4": ["lan"], "interface": "a/b"}`, "not the name of an interface"},
		{application.SubnetListAnnotation, `[]`, "has 0 elements"},
		{application.SubnetListAnnotation, "[" + strings.Repeat("{},", 64) + "{}]", "has 65 elements"},
		{application.SubnetListAnnotation, `[{"ipv4": ["a"]}, {"ipv4": ["b"]}]`, "has no interface"},
		{application.SubnetListAnnotation, `[{"interface": "net1", "ipv4": ["a"]}, {"interface": "net1", "ipv4": ["b"]}]`, "appears twice"},
		{application.SizeAnnotation, "-1", "want a number"},
		{application.SizeAnnotation, "++1", "want a number"},
		{application.SizeAnnotation, "99999999999", "want a number"},
		{application.ReclaimAnnotation, "no", `want "true" or "false"`},
	} {
		annotations := map[string]string{application.SubnetAnnotation: `{"ipv4": ["lan"]}`}
		annotations[c.key] = c.value
		if _, err := application.ParseRequest(annotations); err == nil || !strings.Contains(err.Error(), c.key+": ") || !strings.Contains(err.Error(), c.says) {
			t.Errorf("%s: %s gives the error %v, want %q", c.key, c.value, err, c.says)
		}
	}
}

func TestListOfSubnetsOverridesTheSingleOneAndOnlyFirstNamesCount(t *testing.T) {
	r, err := application.ParseRequest(map[string]string{
		application.SubnetAnnotation: `{"ipv4": ["other"]}`, application.SizeAnnotation: "+2", application.ReclaimAnnotation: "false",
		application.SubnetListAnnotation: `[{"interface": "eth0", "ipv4": ["a", "ignored"], "ipv6": ["a6"]}, {"interface": "net1", "ipv6": ["b6"]}]`,
	})
	want := []application.Use{{Subnet: "a", Interface: "eth0", IPVersion: 4}, {Subnet: "a6", Interface: "eth0", IPVersion: 6}, {Subnet: "b6", Interface: "net1", IPVersion: 6}}
	if err != nil || !slices.Equal(r.Uses, want) || r.Size.String() != "+2" || r.Reclaim {
		t.Errorf("the request is %+v (%v), want %v, +2 and no reclaim", r, err, want)
	}
}

func FuzzParseRequest(f *testing.F) {
	f.Add(`[{"interface": "net1", "ipv4": ["a"], "ipv6": ["b"]}]`, "+1")
	f.Fuzz(func(t *testing.T, subnets, size string) {
		r, _ := application.ParseRequest(map[string]string{application.SubnetListAnnotation: subnets, application.SizeAnnotation: size})
		w := &Workload{APIVersion: "apps/v1", Kind: "Deployment", Name: "web", Request: r}
		for _, use := range r.Uses {
			name := PoolName(w, use, func(string) bool { return false })
			if errs := metavalidation.ValidateLabels(NewPool(w, use).Labels, nil); len(errs)+len(validation.IsDNS1123Subdomain(name)) > 0 || w.WantedAddresses(1) < 0 {
				t.Errorf("%+v leads to the invalid pool %s: %v", use, name, errs)
			}
		}
	})
}
