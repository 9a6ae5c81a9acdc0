package main

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"

	"github.com/holdfast-ipam/holdfast/cni"
	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
)

// The manifests of the first release start holdfast-agent without a role.
func TestAgentWithoutARoleServesItsNodeAndLeadsTheCluster(t *testing.T) {
	if testing.Short() {
		t.Skip("it links two programs")
	}
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	config := apitest.Start(t)
	dir, err := os.MkdirTemp("", "holdfast") // short: a socket's path has at most 107 bytes
	must(err)
	t.Cleanup(func() { os.RemoveAll(dir) })
	build := exec.CommandContext(t.Context(), "go", "build", "-ldflags=-s -w", "-o", dir+"/", ".", "../holdfast-controller")
	build.Env = append(os.Environ(), "CGO_ENABLED=0")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	kubeconfig, socket := filepath.Join(dir, "kubeconfig"), filepath.Join(dir, "s")
	must(apitest.WriteKubeconfig(config, kubeconfig, "", rest.ImpersonationConfig{}))
	kube, err := kubernetes.NewForConfig(config)
	must(err)
	_, err = kube.CoreV1().Nodes().Create(t.Context(), &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: "combined"}}, metav1.CreateOptions{})
	must(err)

	agent, err := apitest.Run(dir, filepath.Join(dir, "holdfast-agent"), "--node-name=combined", "--namespace=default", "--pod-name=of-both-roles",
		"--socket="+socket, "--journal="+filepath.Join(dir, "journal.db"), "--kubeconfig="+kubeconfig, "--http-address=127.0.0.1:0")
	must(err)
	t.Cleanup(agent.Kill)
	err = apitest.Await(t.Context(), 2*time.Minute, "the agent is ready and elected", func(ctx context.Context) error {
		if status, err := (&cni.Client{Socket: socket}).Status(ctx); err != nil || !status.Ready {
			return errors.Join(err, errors.New("it is not ready"))
		}
		lease, err := kube.CoordinationV1().Leases("default").Get(ctx, "holdfast", metav1.GetOptions{})
		if err != nil || lease.Spec.HolderIdentity == nil || *lease.Spec.HolderIdentity != "of-both-roles" {
			return errors.Join(err, errors.New("it is not elected"))
		}
		return nil
	})
	if err != nil {
		t.Errorf("%v\n%s", err, agent.Tail())
	}
}
