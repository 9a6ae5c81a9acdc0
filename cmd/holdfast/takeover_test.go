package main

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/urfave/cli/v2"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/rest"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
)

var servers apitest.Servers

func TestMain(m *testing.M) { os.Exit(servers.Main(m)) }

// run runs the program and returns its exit code and what it prints.
func run(t *testing.T, args ...string) (code int, out string) {
	t.Helper()
	var text strings.Builder
	a := newApp()
	a.Writer, a.ExitErrHandler = &text, func(*cli.Context, error) {}
	err := a.RunContext(t.Context(), append([]string{"holdfast"}, args...))
	if coded, ok := errors.AsType[cli.ExitCoder](err); ok {
		return coded.ExitCode(), text.String() + err.Error()
	}
	if err != nil {
		t.Fatal(err)
	}
	return 0, text.String()
}

func TestTakeoverSaysWhatIsInTheWayAndRemovesIt(t *testing.T) {
	config := cluster.NewRESTConfig(servers.Config(t), "holdfast-test")
	c, err := cluster.New(config, nil)
	if err != nil {
		t.Fatal(err)
	}
	_, err = c.Kinds().IPPools().Create(t.Context(), &v2beta1.SpiderIPPool{
		Name: "owned", OwnerReferences: []metav1.OwnerReference{
			{APIVersion: v2beta1.GroupVersion().String(), Kind: "SpiderSubnet", Name: "s", UID: "s"}},
		Spec: v2beta1.IPPoolSpec{Subnet: "10.62.0.0/16", IPs: []string{"10.62.0.1"}},
	}, metav1.CreateOptions{})
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	t.Setenv("KUBECONFIG", filepath.Join(dir, "config"))
	if err := apitest.WriteKubeconfig(config, filepath.Join(dir, "config"), "", rest.ImpersonationConfig{}); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(dir, "values.yaml"), []byte("sriov: {install: true}"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, step := range []struct {
		args []string
		code int
		says string
	}{
		{[]string{"--dry-run"}, 1, "metadata.ownerReferences"},
		{[]string{"--dry-run", "-o", "json"}, 1, `"field": "metadata.ownerReferences"`},
		{nil, 0, "SpiderIPPools"},
		{[]string{"--dry-run"}, 0, "SpiderIPPools"},
		{[]string{"--dry-run", "--values", filepath.Join(dir, "values.yaml")}, 1, "sriov.install"},
		{[]string{"--dry-run", "--back"}, 0, "helm show crds"},
		{[]string{"--kubeconfig", filepath.Join(dir, "none")}, 2, "find the API server"},
	} {
		if code, out := run(t, append([]string{"takeover"}, step.args...)...); code != step.code || !strings.Contains(out, step.says) {
			t.Errorf("holdfast takeover %q: exit code %d, want %d and %s:\n%s", step.args, code, step.code, step.says, out)
		}
	}
}
