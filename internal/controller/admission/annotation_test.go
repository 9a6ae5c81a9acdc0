package admission_test

import (
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"

	"github.com/holdfast-ipam/holdfast/internal/kube/apitest"
)

// annotations applies workloads where the chart's policy is installed.
func (s *server) annotations(t *testing.T, _ *server) {
	helm := apitest.Program(t, "helm")
	rendered := apitest.Must[[]byte](t)(exec.CommandContext(t.Context(), helm, "template", "../../../charts/holdfast", "--kube-version", "1.37.0", "-s", "templates/annotations.yaml").Output())
	for i, manifest := range strings.Split(strings.TrimPrefix(string(rendered), "---\n"), "\n---\n") {
		kind := []string{"validatingadmissionpolicies", "validatingadmissionpolicybindings"}[i]
		s.create(t, s.kube, "/apis/admissionregistration.k8s.io/v1/"+kind, manifest, false)
	}
	const pod = `spec: {restartPolicy: Always, containers: [{name: c, image: i}]}`
	workload := func(group, kind, own, ofPods string) string {
		spec := fmt.Sprintf(`{selector: {matchLabels: {a: b}}, template: {metadata: {labels: {a: b}, annotations: {%s}}, %s}}`, ofPods, pod)
		if group == "batch" {
			spec = fmt.Sprintf(`{schedule: "* * * * *", jobTemplate: {spec: {template: {metadata: {annotations: {%s}}, %s}}}}`, ofPods, strings.Replace(pod, "Always", "Never", 1))
		}
		return fmt.Sprintf(`{apiVersion: %s/v1, kind: %s, metadata: {name: a, annotations: {%s}}, spec: %s}`, group, kind, own, spec)
	}
	const pool = `ipam.spidernet.io/ippool: "{}"`
	for _, test := range []struct{ path, manifest, want string }{
		{"apps/v1/namespaces/default/deployments", workload("apps", "Deployment", pool, ""), "annotation ipam.spidernet.io/ippool has no effect on a Deployment: pods get those of the pod template, spec.template.metadata.annotations"},
		{"apps/v1/namespaces/default/deployments", workload("apps", "Deployment", pool, pool), ""},
		{"apps/v1/namespaces/default/deployments", workload("apps", "Deployment", "a: b", pool), ""},
		{"apps/v1/namespaces/default/daemonsets", workload("apps", "DaemonSet", "k8s.v1.cni.cncf.io/networks: a", pool), "k8s.v1.cni.cncf.io/networks has no effect on a DaemonSet"},
		{"apps/v1/namespaces/default/deployments", workload("apps", "Deployment", "", `ipam.spidernet.io/ipool: "{}"`), "annotation ipam.spidernet.io/ipool has no effect on pods: known are ipam.spidernet.io/ippool, "},
		{"apps/v1/namespaces/default/deployments", workload("apps", "Deployment", "", `ipam.spidernet.io/default-ipv4-ippool: "[]"`), "it is for their Namespace"},
		{"apps/v1/namespaces/default/statefulsets", workload("apps", "StatefulSet", "", `holdfast.dev/address-retention: "{}"`), "holdfast.dev/address-retention has an effect only on a StatefulSet itself"},
		{"apps/v1/namespaces/default/deployments", workload("apps", "Deployment", `holdfast.dev/address-retention: "{}"`, ""), "holdfast.dev/address-retention has an effect only on a StatefulSet itself"},
		{"apps/v1/namespaces/default/statefulsets", workload("apps", "StatefulSet", `holdfast.dev/address-retention: "{}"`, ""), ""},
		{"apps/v1/namespaces/default/deployments", workload("apps", "Deployment", "", `holdfast.dev/keep-address: "true"`), "holdfast.dev/keep-address has no effect on the pods of a Deployment: their names are generated"},
		{"apps/v1/namespaces/default/statefulsets", workload("apps", "StatefulSet", "", `holdfast.dev/keep-address: "false"`), ""},
		{"apps/v1/namespaces/default/statefulsets", workload("apps", "StatefulSet", `holdfast.dev/keep-address: "false"`, ""), "holdfast.dev/keep-address has no effect on a StatefulSet: pods get those of the pod template"},
		{"batch/v1/namespaces/default/cronjobs", workload("batch", "CronJob", pool, ""), "has no effect on a CronJob: pods get those of the pod template, spec.jobTemplate.spec.template.metadata.annotations"},
		{"", `{apiVersion: v1, kind: Namespace, metadata: {name: a, annotations: {` + pool + `}}}`, "has no effect on a Namespace: annotate the pods, or name pools for all pods of the namespace in ipam.spidernet.io/default-ipv4-ippool"},
		{"", `{apiVersion: v1, kind: Namespace, metadata: {name: a, annotations: {ipam.spidernet.io/default-ipv4-ippool: "[]"}}}`, ""},
	} {
		path := "/apis/" + test.path
		if test.path == "" {
			path = "/api/v1/namespaces"
		}
		apitest.Eventually(t, func() string { // the API server learns of the policy a little later
			w := &warningCollector{}
			config := rest.CopyConfig(s.apiConfig)
			config.WarningHandler = w
			s.create(t, apitest.Must[kubernetes.Interface](t)(kubernetes.NewForConfig(config)), path, test.manifest, true)
			if (len(w.warnings) > 0) != (test.want != "") || !slices.ContainsFunc(append(w.warnings, ""), func(text string) bool { return strings.Contains(text, test.want) }) {
				return fmt.Sprintf("%s: the warnings are %q, want %q", test.manifest, w.warnings, test.want)
			}
			return ""
		})
	}
}

// create creates an object, as YAML.
func (s *server) create(t *testing.T, client kubernetes.Interface, path, manifest string, dryRun bool) {
	t.Helper()
	request := client.Discovery().RESTClient().Post().AbsPath(path).SetHeader("Content-Type", "application/json").Body([]byte(asJSON(t, manifest)))
	if dryRun {
		request = request.Param("dryRun", metav1.DryRunAll)
	}
	if err := request.Do(t.Context()).Error(); err != nil {
		t.Fatalf("%s: %v", manifest, err)
	}
}
