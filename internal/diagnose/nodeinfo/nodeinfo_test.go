package nodeinfo

import (
	"encoding/json"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestNICsAreTheLinksThatMayLeadOffTheNode(t *testing.T) {
	links := Links{
		{Name: "lo", Type: "device"}, {Name: "eno2", Type: "device", State: "down"}, {Name: "eno1", Type: "device", Owner: "bond0"},
		{Name: "vethd41d8cd9", Type: "veth"}, {Name: "cali12ab", Type: "veth"}, {Name: "kube-ipvs0", Type: "dummy"}, {Name: "flannel.1", Type: "vxlan"},
		{Name: "lan", Type: "bond", AltNames: []string{"uplink"}, Addresses: []netip.Prefix{netip.MustParsePrefix("10.6.0.3/16")}},
	}
	if got, want := links.DescribeNICs(), "lan (10.6.0.3/16), eno1 (in bond0), eno2 (down)"; got != want {
		t.Errorf("the NICs are %q, want %q", got, want)
	}
	if link, _ := links.Find("uplink"); link.Name != "lan" {
		t.Errorf("an alternative name finds %+v", link)
	}
}

func TestCNIFilesAreDescribedWithoutTheirCredentials(t *testing.T) {
	dir := t.TempDir()
	for name, text := range map[string]string{
		"10-calico.conflist": `{"plugins": [{"type": "calico", "policy": {"k8s_auth_token": "hunter2"}, "etcd_key": "hunter2"}]}`,
		"calico-kubeconfig":  "token: hunter2", "20-broken.conf": `{"password": "hunter2"`,
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	var node Node
	node.AddCNIFiles(dir, filepath.Join(dir, "absent"))
	text, err := json.Marshal(node)
	if err != nil || strings.Contains(string(text), "hunter2") {
		t.Fatalf("%v: %s", err, text)
	}
	for _, want := range []string{`"type":"calico"`, `"calico-kubeconfig":null`, "not JSON", "absent: no such file"} {
		if !strings.Contains(string(text), want) {
			t.Errorf("%s is missing in %s", want, text)
		}
	}
}
