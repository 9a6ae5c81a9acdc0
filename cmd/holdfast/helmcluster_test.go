package main

import (
	"bytes"
	"context"
	"encoding/pem"
	"fmt"
	"log/slog"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	admissionv1 "k8s.io/api/admissionregistration/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/watch"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"

	"github.com/holdfast-ipam/holdfast/crds"
	"github.com/holdfast-ipam/holdfast/internal/controller/admission"
	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
	"github.com/holdfast-ipam/holdfast/internal/testing/compat"
)

// helmCluster is an API server without Holdfast's CRDs, and with one node that runs the chart's jobs.
type helmCluster struct {
	config *rest.Config
	kube   *kubernetes.Clientset
	kinds  *crds.Clients
	// dir has the kubeconfigs, and the chart in the folder holdfast.
	dir string
	// helm is the Helm under test, and helm3 is the Helm that the repository builds.
	helm, helm3, kubectl string
}

func newHelmCluster(t *testing.T) *helmCluster {
	t.Helper()
	c := &helmCluster{
		dir: t.TempDir(), helm: apitest.Program(t, "helm"), helm3: filepath.Join(apitest.BinDir(), "helm"), kubectl: apitest.Program(t, "kubectl"),
	}
	if err := apitest.Installed(); err != nil {
		t.Skip(err)
	}
	// With this flag, the server looks for the webhook's endpoints, finds none, and connects to no Service's address.
	options := apitest.Options{Arguments: []string{"--enable-aggregator-routing"}}
	server := apitest.Must[*apitest.Server](t)(apitest.OpenWith(t.Context(), t.TempDir(), options))
	t.Cleanup(server.Close)
	c.config = server.Config()
	var err error
	if c.kube, c.kinds, err = server.Clients(); err != nil {
		t.Fatal(err)
	}
	if err := apitest.WriteKubeconfig(c.config, filepath.Join(c.dir, "admin"), "kube-system", rest.ImpersonationConfig{}); err != nil {
		t.Fatal(err)
	}
	if err := os.CopyFS(filepath.Join(c.dir, "holdfast"), os.DirFS("../../charts/holdfast")); err != nil {
		t.Fatal(err)
	}
	c.run(t, c.kubectl, "delete", "crds", "--all")
	node := &corev1.Node{Name: "worker"}
	apitest.Must[*corev1.Node](t)(c.kube.CoreV1().Nodes().Create(t.Context(), node, metav1.CreateOptions{}))
	jobs := apitest.Must[watch.Interface](t)(c.kube.BatchV1().Jobs("kube-system").Watch(t.Context(), metav1.ListOptions{}))
	var running sync.WaitGroup
	running.Go(func() {
		for event := range jobs.ResultChan() {
			if event.Type == watch.Added {
				c.finishJob(t, event.Object.(*batchv1.Job))
			}
		}
	})
	t.Cleanup(running.Wait)
	return c
}

// run runs a program as the administrator, and returns its output.
func (c *helmCluster) run(t *testing.T, program string, args ...string) string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), program, args...)
	cmd.Dir, cmd.Env = c.dir, []string{"PATH=" + os.Getenv("PATH"), "HOME=" + c.dir, "KUBECONFIG=" + filepath.Join(c.dir, "admin")}
	var said bytes.Buffer
	cmd.Stderr = &said
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s %s: %v: %s", program, strings.Join(args, " "), err, &said)
	}
	return string(out)
}

// finishJob runs a job's command with the rights of its account, and reports the end as the controller of jobs does.
func (c *helmCluster) finishJob(t *testing.T, job *batchv1.Job) {
	if err := c.runPod(t.Context(), &job.Spec.Template.Spec); err != nil {
		t.Errorf("job %s: %v", job.Name, err)
	}
	now := metav1.Now()
	job.Status = batchv1.JobStatus{StartTime: &now, CompletionTime: &now, Succeeded: 1, Conditions: []batchv1.JobCondition{
		{Type: batchv1.JobSuccessCriteriaMet, Status: corev1.ConditionTrue}, {Type: batchv1.JobComplete, Status: corev1.ConditionTrue},
	}}
	if _, err := c.kube.BatchV1().Jobs(job.Namespace).UpdateStatus(t.Context(), job, metav1.UpdateOptions{}); err != nil {
		t.Errorf("finish job %s: %v", job.Name, err)
	}
}

func (c *helmCluster) runPod(ctx context.Context, pod *corev1.PodSpec) error {
	container := pod.Containers[0]
	if container.Name == "await-agents" { // The node runs no agent.
		return nil
	}
	if err := apitest.AwaitRights(ctx, c.config); err != nil {
		return err
	}
	kubeconfig := filepath.Join(c.dir, pod.ServiceAccountName)
	account := rest.ImpersonationConfig{UserName: "system:serviceaccount:kube-system:" + pod.ServiceAccountName}
	if err := apitest.WriteKubeconfig(c.config, kubeconfig, "", account); err != nil {
		return err
	}
	cmd := exec.CommandContext(ctx, filepath.Join(c.dir, "job"), container.Args...)
	cmd.Env = []string{"KUBECONFIG=" + kubeconfig}
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%w: %s", err, out)
	}
	return nil
}

// buildJobs compiles the program of the chart's jobs.
func (c *helmCluster) buildJobs(t *testing.T) {
	t.Helper()
	if out, err := exec.CommandContext(t.Context(), "go", "build", "-o", filepath.Join(c.dir, "job"), ".").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
}

// serveWebhook has the API server ask the controller's mutating webhook about pools until the test ends.
func (c *helmCluster) serveWebhook(t *testing.T) {
	t.Helper()
	server := httptest.NewTLSServer(admission.NewHandler(admission.Config{CRDs: c.kinds, Log: slog.New(slog.DiscardHandler)}))
	t.Cleanup(server.Close)
	configuration := &admissionv1.MutatingWebhookConfiguration{
		GenerateName: "loopback-",
		Webhooks: []admissionv1.MutatingWebhook{{
			Name: "spiderippools.holdfast.dev", AdmissionReviewVersions: []string{"v1"},
			SideEffects: new(admissionv1.SideEffectClassNone), FailurePolicy: new(admissionv1.Ignore),
			ClientConfig: admissionv1.WebhookClientConfig{
				URL: new(server.URL + admission.PathMutate), CABundle: pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}),
			},
			Rules: []admissionv1.RuleWithOperations{{
				Operations: []admissionv1.OperationType{admissionv1.Update},
				APIGroups:  []string{"*"}, APIVersions: []string{"*"}, Resources: []string{"spiderippools"},
			}},
		}},
	}
	configurations := c.kube.AdmissionregistrationV1().MutatingWebhookConfigurations()
	apitest.Must[*admissionv1.MutatingWebhookConfiguration](t)(configurations.Create(t.Context(), configuration, metav1.CreateOptions{}))
}

// unpackLastRelease copies the chart of the last release into the folder charts/holdfast.
func (c *helmCluster) unpackLastRelease(t *testing.T) {
	t.Helper()
	release := compat.Last()
	unpack := exec.CommandContext(t.Context(), "sh", "-ec", `git -C ../.. archive "$0" charts/holdfast | tar -xC "$1"`, release, c.dir)
	if out, err := unpack.CombinedOutput(); err != nil {
		t.Fatalf("read the chart of release %s: %v: %s", release, err, out)
	}
}
