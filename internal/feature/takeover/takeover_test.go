package takeover_test

import (
	"cmp"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	gocmp "github.com/google/go-cmp/cmp"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/rest"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/feature/takeover"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
)

// read reads the cluster. All reads must succeed.
func (s *spiderpool) read(t *testing.T) *takeover.ClusterSnapshot {
	t.Helper()
	c := apitest.Must[*takeover.ClusterSnapshot](t)(takeover.ReadCluster(t.Context(), s.config))
	if len(c.Unread) > 0 {
		t.Fatalf("unread: %q", c.Unread)
	}
	return c
}

// short returns the findings but for those that say that something stays, each as a line
// without its message.
func short(findings []takeover.Finding) []string {
	lines := []string{}
	for _, f := range findings {
		if f.Result != takeover.FindingWorksAsBefore {
			lines = append(lines, fmt.Sprintf("%s: %s %s", f.Result, f.Object, cmp.Or(f.Field, "-")))
		}
	}
	slices.Sort(lines)
	return lines
}

func equal(t *testing.T, want, got any) {
	t.Helper()
	if diff := gocmp.Diff(want, got); diff != "" {
		t.Errorf("-want +got:\n%s", diff)
	}
}

func TestPreparedClusterIsReadyForHoldfast(t *testing.T) {
	s := afterSpiderpool(t)
	found := takeover.ReviewSwitchToHoldfast(s.read(t))
	definition := "needed: CustomResourceDefinition %s.spiderpool.spidernet.io spec"
	equal(t, []string{
		fmt.Sprintf(definition, "spidercoordinators"), fmt.Sprintf(definition, "spiderendpoints"), fmt.Sprintf(definition, "spiderippools"),
		fmt.Sprintf(definition, "spidermultusconfigs"), fmt.Sprintf(definition, "spiderreservedips"), fmt.Sprintf(definition, "spidersubnets"),
		"needed: SpiderIPPool default-v4-ippool metadata.ownerReferences",
		"needed: SpiderIPPool default-v6-ippool metadata.ownerReferences",
		"needed: SpiderIPPool sts-pool metadata.ownerReferences",
		"needed: SpiderSubnets metadata.finalizers",
	}, short(found))
	text := apitest.Must[[]byte](t)(json.Marshal(found))
	if !strings.Contains(string(text), "13 running pods keep their addresses, and 5 pods of StatefulSets") {
		t.Errorf("the pods are not counted: %s", text)
	}
	if err := takeover.PrepareSwitchToHoldfast(t.Context(), s.config, s.read(t)); err != nil {
		t.Fatal(err)
	}
	report := takeover.Report{Findings: takeover.ReviewSwitchToHoldfast(s.read(t))}
	equal(t, []string{}, short(report.Findings))
	equal(t, takeover.ExitReady, report.ExitCode())

	was := s.object(t, "spiderippools", "sts-pool")
	if err := takeover.PrepareSwitchToHoldfast(t.Context(), s.config, s.read(t)); err != nil {
		t.Fatal(err)
	}
	equal(t, was, s.object(t, "spiderippools", "sts-pool"))
}

// spiderpoolChart is as much of Spiderpool's chart as tells that it is installed.
func spiderpoolChart(t *testing.T, cleanup bool) (dir string) {
	t.Helper()
	dir = t.TempDir()
	files := map[string]string{
		"Chart.yaml": "{apiVersion: v2, name: spiderpool, version: 1.2.1}",
		"templates/agent.yaml": `{apiVersion: apps/v1, kind: DaemonSet, metadata: {name: spiderpool-agent, labels: {helm.sh/chart: spiderpool-1.2.1, app.kubernetes.io/instance: spider}},
  spec: {selector: {matchLabels: {a: b}}, template: {metadata: {labels: {a: b}}, spec: {containers: [{name: c, image: multus}]}}}}`,
	}
	if cleanup {
		files["templates/hook.yaml"] = `{apiVersion: v1, kind: ConfigMap, metadata: {name: hook, annotations: {helm.sh/hook: pre-delete}}}`
	}
	for name, text := range files {
		if err := os.MkdirAll(filepath.Join(dir, filepath.Dir(name)), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

func TestInstalledSpiderpoolIsInTheWay(t *testing.T) {
	s := afterSpiderpool(t)
	s.run(t, "helm install --disable-openapi-validation spider "+spiderpoolChart(t, true)+" --namespace default")
	t.Cleanup(func() { s.run(t, "helm uninstall spider --namespace default --no-hooks --ignore-not-found") })
	releases := func() (lines []string) {
		for _, line := range short(takeover.ReviewSwitchToHoldfast(s.read(t))) {
			if strings.Contains(line, "release") || strings.Contains(line, "DaemonSet") {
				lines = append(lines, line)
			}
		}
		return lines
	}
	equal(t, []string{"needed: release default/spider -", "needed: release default/spider spiderpoolController.cleanup.enable"}, releases())
	s.run(t, "helm upgrade --disable-openapi-validation spider "+spiderpoolChart(t, false)+" --namespace default")
	equal(t, []string{"needed: release default/spider -"}, releases())

	was := s.object(t, "spiderippools", "sts-pool")
	if err := takeover.PrepareSwitchToHoldfast(t.Context(), s.config, s.read(t)); err != nil {
		t.Fatal(err)
	}
	equal(t, was, s.object(t, "spiderippools", "sts-pool"))

	// `helm uninstall` runs the hooks of the newest revision, also where it has failed.
	t.Run("after an upgrade that failed", func(t *testing.T) {
		s.run(t, "! helm upgrade --disable-openapi-validation spider "+spiderpoolChart(t, true)+" --namespace default --wait --timeout 1s")
		if status := s.run(t, "helm status spider --namespace default"); !strings.Contains(status, "STATUS: failed") {
			t.Fatalf("the upgrade has not failed: %s", status)
		}
		equal(t, []string{"needed: release default/spider -", "needed: release default/spider spiderpoolController.cleanup.enable"}, releases())
	})
	t.Run("with Helm's records in ConfigMaps", func(t *testing.T) {
		s.run(t, "helm uninstall spider --namespace default --no-hooks")
		s.run(t, "HELM_DRIVER=configmap helm install --disable-openapi-validation spider "+spiderpoolChart(t, false)+" --namespace default")
		equal(t, []string{"needed: release default/spider -"}, releases())
	})
	t.Run("without a record of Helm's", func(t *testing.T) {
		s.run(t, "kubectl delete configmaps --namespace default --selector owner=helm")
		t.Cleanup(func() { s.run(t, "kubectl delete daemonset --namespace default spiderpool-agent") })
		equal(t, []string{"needed: release default/spider -", "needed: release default/spider spiderpoolController.cleanup.enable"}, releases())
	})
}

// TestSpiderpoolGetsItsRecordsBack compares the records with those that Spiderpool itself wrote
// for the same pods.
func TestSpiderpoolGetsItsRecordsBack(t *testing.T) {
	s := afterSpiderpool(t)
	if err := takeover.PrepareSwitchToHoldfast(t.Context(), s.config, s.read(t)); err != nil {
		t.Fatal(err)
	}
	wanted := map[string]*string{}
	for _, p := range s.read(t).Pools {
		wanted[p.Name] = p.Status.AllocatedIPs
		p.Status = v2beta1.IPPoolStatus{Conditions: []metav1.Condition{{Type: "Scarce", Status: "True", Reason: "R", LastTransitionTime: metav1.Now()}}}
		apitest.Must[*v2beta1.SpiderIPPool](t)(s.store.Kinds().IPPools().UpdateStatus(t.Context(), p, metav1.UpdateOptions{}))
	}
	for _, e := range s.read(t).Endpoints {
		endpoints := s.store.Kinds().Endpoints(e.Namespace)
		apitest.Must[*v2beta1.SpiderEndpoint](t)(endpoints.Patch(t.Context(), e.Name, types.MergePatchType, []byte(`{"metadata":{"finalizers":null}}`), metav1.PatchOptions{}))
		// Holdfast deletes the endpoint of a finished pod. With ipam.endpoints=statefulset,
		// running pods have none either.
		if e.Status.OwnerControllerType != "StatefulSet" {
			if err := endpoints.Delete(t.Context(), e.Name, metav1.DeleteOptions{}); err != nil {
				t.Fatal(err)
			}
		}
	}
	equal(t, []string{
		"differs: CustomResourceDefinitions -", "needed: SpiderEndpoints metadata.finalizers",
		"needed: SpiderIPPool default-v4-ippool status.allocatedIPs", "needed: SpiderIPPool default-v6-ippool status.allocatedIPs",
		"needed: SpiderIPPool second-pool status.allocatedIPs", "needed: SpiderIPPool sts-pool status.allocatedIPs",
		"needed: SpiderIPPools metadata", "needed: SpiderSubnets -",
	}, short(takeover.ReviewReturnToSpiderpool(s.read(t))))

	if err := takeover.PrepareReturnToSpiderpool(t.Context(), s.config, s.read(t)); err != nil {
		t.Fatal(err)
	}
	now := s.read(t)
	for _, p := range now.Pools {
		equal(t, *wanted[p.Name], *p.Status.AllocatedIPs)
		if n := strings.Count(*wanted[p.Name], "podUid"); *p.Status.AllocatedIPCount != int64(n) || len(p.Status.Conditions) > 0 {
			t.Errorf("pool %s has %+v, want %d addresses and no conditions", p.Name, p.Status, n)
		}
	}
	for _, e := range now.Endpoints {
		equal(t, []string{v2beta1.Finalizer}, e.Finalizers)
	}
	equal(t, []string{"differs: CustomResourceDefinitions -"}, short(takeover.ReviewReturnToSpiderpool(now)))
}

func TestEndpointsOfANodeAreFoundWithSpiderpoolsDefinition(t *testing.T) {
	s := afterSpiderpool(t)
	list := apitest.Must[*v2beta1.SpiderEndpointList](t)(cluster.ListEndpointsOnNode(t.Context(), s.store.Kinds(), "spider-control-plane", metav1.ListOptions{}))
	var names []string
	for _, e := range list.Items {
		names = append(names, e.Name)
	}
	slices.Sort(names)
	equal(t, []string{"coredns-559f6c778d-cvszq", "coredns-559f6c778d-sqlhm", "db-1", "two-7c7dd5f46-4lbmt", "web-85b6988c4f-gxz55", "web-85b6988c4f-n8686"}, names)
}

func TestRunThatFailsHalfwaySaysWhatItHasChanged(t *testing.T) {
	s := afterSpiderpool(t)
	s.run(t, `kubectl create clusterrole half-read --verb get,list --resource '*.*' && kubectl create clusterrole half-patch --verb patch --resource spiderippools &&
		for role in half-read half-patch; do kubectl create clusterrolebinding $role --clusterrole $role --user half; done`)
	config := rest.CopyConfig(s.config)
	config.Impersonate.UserName = "half"
	apitest.Check(t, apitest.AwaitRights(t.Context(), s.config))
	var out strings.Builder
	code, err := takeover.Run(t.Context(), takeover.Options{API: config}, &out)
	if table := strings.Join(strings.Fields(out.String()), " "); err == nil || code != takeover.ExitReviewIncomplete ||
		!strings.Contains(table, "done SpiderIPPool sts-pool") || !strings.Contains(table, "needed SpiderSubnets") {
		t.Errorf("exit code %d, %v:\n%s", code, err, &out)
	}
}
