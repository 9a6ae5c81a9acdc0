package command

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"unicode"

	"k8s.io/client-go/rest"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/kube/apitest"
)

func TestShellsCompletePoolsPodsAndNodes(t *testing.T) {
	c := newCluster(t, "complete")
	c.pool("complete-pool", v2beta1.IPPoolSpec{Subnet: "10.72.0.0/16", IPs: v2beta1.Ranges{"10.72.0.16"}})
	c.pod("complete-pod", "", "", "complete-pool")
	for _, test := range []struct{ line, want string }{
		{"show p", "pod/ pool/"},
		{"show pod/comp", "pod/complete-pod"},
		{"show pool/complete-", "pool/complete-pool"},
		{"free complete", "complete-pool"},
		{"why -n complete complete", "complete-pod"},
		{"why -n compl", "complete"},
		{"show 10.72.0.16 -o j", "json yaml name wide"},
	} {
		_, out, _ := c.run(append([]string{"__complete"}, strings.Fields(test.line)...)...)
		words, _, _ := strings.Cut(out, ":")
		if got := strings.Join(strings.Fields(words), " "); got != test.want {
			t.Errorf("%s: %q, want %q", test.line, got, test.want)
		}
	}
}

// An annotation is any text. A terminal must not obey it.
func TestTextOfUsersCannotSteerATerminal(t *testing.T) {
	c := newCluster(t, "text")
	c.pool("text", v2beta1.IPPoolSpec{Subnet: "10.73.0.0/16", IPs: v2beta1.Ranges{"10.73.0.16"}})
	evil := "a\x1b]0;b\u009b31m\u202ec\td\ne"
	quoted, err := json.Marshal(map[string][]string{"ipv4": {evil}})
	c.must(err)
	manifest, err := json.Marshal(map[string]any{
		"apiVersion": "v1", "kind": "Pod", "metadata": map[string]any{"name": "p", "annotations": map[string]string{
			"ipam.spidernet.io/ippool": string(quoted), "k8s.v1.cni.cncf.io/networks": "net@" + evil,
		}}, "spec": podSpec(""),
	})
	c.must(err)
	for _, format := range []string{"wide", "json", "yaml"} {
		_, out, errOut := c.pipe(string(manifest), "why", "-f", "-", "-o", format)
		if !strings.Contains(out, "31m") {
			t.Errorf("-o %s does not show the annotation: %s%s", format, out, errOut)
		}
		for _, r := range out + errOut {
			if r != '\n' && (unicode.IsControl(r) || unicode.Is(unicode.Cf, r)) {
				t.Errorf("-o %s prints %U", format, r)
			}
		}
		if format == "wide" && strings.Count(out, "\n") != 3 {
			t.Errorf("want a header and a line for each interface:\n%s", out)
		}
	}
}

func TestClusterWithoutHoldfastOrWithoutAnswerSaysSo(t *testing.T) {
	if testing.Short() {
		t.Skip("an API server takes seconds to forget a kind")
	}
	c := newCluster(t, "none")
	for _, line := range []string{"free x", "show 10.6.0.1", "why x", "show x"} {
		if code, _, errOut := c.run(strings.Fields(line)...); code == 0 || strings.Contains(errOut, "no Holdfast") {
			t.Errorf("%s with Holdfast: exit code %d: %s", line, code, errOut)
		}
	}
	for _, kind := range []string{"spiderippools.spiderpool.spidernet.io", "spiderendpoints.spiderpool.spidernet.io", "ipblocks.holdfast.dev"} {
		path := "/apis/apiextensions.k8s.io/v1/customresourcedefinitions/" + kind
		c.must(c.kube.CoreV1().RESTClient().Delete().AbsPath(path).Do(t.Context()).Error())
		c.await(kind+" is gone", func() bool { return c.kube.CoreV1().RESTClient().Get().AbsPath(path).Do(t.Context()).Error() != nil })
	}
	wrong := func(says string) {
		t.Helper()
		for _, line := range []string{"free x", "show 10.6.0.1", "show x", "release 10.6.0.1"} {
			code, out, errOut := c.run(strings.Fields(line)...)
			if code == 0 || out != "" || strings.Count(errOut, "\n") != 1 || !strings.Contains(errOut, says) {
				t.Errorf("%s: exit code %d, output %q, error %q, want %q", line, code, out, errOut, says)
			}
		}
		if code, _, errOut := c.run("check"); code != 2 || !strings.Contains(errOut, says) {
			t.Errorf("check: exit code %d: %s", code, errOut)
		}
	}
	wrong("this cluster has no Holdfast")
	nowhere := rest.CopyConfig(c.config)
	nowhere.Host = fmt.Sprintf("https://127.0.0.1:%d", closedPort(t))
	c.must(apitest.WriteKubeconfig(nowhere, c.path, "none", rest.ImpersonationConfig{}))
	wrong("does not answer: try again, or name another cluster with --context")
}
