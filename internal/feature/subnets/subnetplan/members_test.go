package subnetplan

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/yaml"

	"github.com/holdfast-ipam/holdfast/internal/feature/subnets/subnetdemand"
	"github.com/holdfast-ipam/holdfast/internal/kube/application"
)

// create decodes and adds a workload. Its pods name the subnet, and have a label with the end of its name.
func (s *site) create(kind, name, owner, spec, label string) *subnetdemand.Workload {
	s.Helper()
	s.Now = s.Now.Add(time.Second)
	kinds := new(application.Settings).Kinds()
	k := kinds[slices.IndexFunc(kinds, func(k application.Kind) bool { return k.Kind == kind })]
	spec = fmt.Sprintf(`template: {metadata: {labels: {%q: %q}, annotations: {ipam.spidernet.io/subnet: '{"ipv4": ["lan"]}'}}}, %s`, label, name[strings.LastIndex(name, "-")+1:], spec)
	var object unstructured.Unstructured
	err := yaml.Unmarshal(fmt.Appendf(nil, "{apiVersion: %s, kind: %s, metadata: {namespace: shop, name: %s, uid: %[3]s, ownerReferences: [%s]}, spec: {jobTemplate: {spec: {%s}}, %[5]s}}",
		k.APIVersion, kind, name, owner, spec), &object)
	if err != nil {
		s.Fatal(err)
	}
	object.SetCreationTimestamp(metav1.NewTime(s.Now))
	s.Workloads = append(s.Workloads, subnetdemand.Decode(k, &object))
	return s.Workloads[len(s.Workloads)-1]
}

func TestJobUsesThePoolOfTheCronJobThatOwnsItUnderAnyName(t *testing.T) {
	const ofDump = "{apiVersion: batch/v1, kind: CronJob, name: dump, uid: dump, controller: true}"
	s := newSite(t, "10.6.0.1-10.6.0.20")
	s.create("CronJob", "dump", "", "", "")
	scheduled := fmt.Sprint("dump-", s.Now.Unix()/60)
	for _, name := range []string{"manual", "dump-28122026", scheduled} {
		s.create("Job", name, ofDump, "", "")
	}
	s.create("Job", "dump-48213377", "", "", "")
	s.create("Job", "queued", "", "suspend: true", "")
	s.want("dump=1-3 dump-48213377=4-5")
	for job, want := range map[string]bool{"manual": true, "dump-28122026": true, scheduled: true, "dump-48213377": false} {
		pod := &corev1.Pod{Namespace: "shop", CreationTimestamp: metav1.NewTime(s.Now),
			OwnerReferences: []metav1.OwnerReference{{APIVersion: "batch/v1", Kind: "Job", Name: job, Controller: new(true)}}}
		if got := application.ServesPod(s.poolOf("dump"), pod); got != want {
			t.Errorf("the CronJob's pool serves the pod of %s: %t", job, got)
		}
	}
	if listed := s.poolOf("dump").Annotations[application.JobsAnnotation]; strings.Contains(listed, scheduled) {
		t.Errorf("a scheduled run costs a write: the pool lists %s", listed)
	}
}

func TestRolloutHasOnePoolForAllItsRevisions(t *testing.T) {
	s, last := newSite(t, "10.6.0.1-10.6.0.20"), &subnetdemand.Workload{}
	for _, hash := range []string{"a", "b", "c"} {
		next := s.create("ReplicaSet", "web-"+hash, "{apiVersion: argoproj.io/v1alpha1, kind: Rollout, name: web, uid: web, controller: true}", "replicas: 3", "rollouts-pod-template-hash")
		s.settle()
		last.Replicas, last.Finished, last = 0, true, next
	}
	s.want("web=1-6")
	s.Workloads = nil
	s.after(RestoreGrace)
	s.want("")
}

func TestReplicaSetWithoutAnOwnerSharesAPoolOnlyWithTheDeploymentThatAdoptsIt(t *testing.T) {
	s := newSite(t, "10.6.0.1-10.6.0.20")
	s.create("ReplicaSet", "web-past", "", "replicas: 0", "pod-template-hash")
	s.want("")
	s.create("ReplicaSet", "web-a", "", "replicas: 2", "pod-template-hash")
	s.want("web=1-3")
	s.deploy("web", 2)
	s.want("web=1-3")
	s.create("ReplicaSet", "web-b", "", "replicas: 1", "pod-template-hash")
	s.want("web=1-3 web-b=4-5")
}
