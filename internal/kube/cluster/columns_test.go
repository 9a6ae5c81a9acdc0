package cluster_test

import (
	"net/netip"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/rest"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
	"github.com/holdfast-ipam/holdfast/lease"
)

func TestKubectlGetShowsWhatEachKindIsAbout(t *testing.T) {
	config, dir := servers.Config(t), t.TempDir()
	if err := apitest.WriteKubeconfig(config, filepath.Join(dir, "kubeconfig"), "default", rest.ImpersonationConfig{}); err != nil {
		t.Fatal(err)
	}
	// kubectl returns the output with single spaces.
	kubectl := func(stdin string, args ...string) string {
		t.Helper()
		cmd := exec.CommandContext(t.Context(), apitest.Program(t, "kubectl"), args...)
		cmd.Env, cmd.Stdin = []string{"HOME=" + dir, "KUBECONFIG=" + filepath.Join(dir, "kubeconfig")}, strings.NewReader(stdin)
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Fatalf("kubectl %s: %v: %s", args, err, out)
		}
		return strings.Join(strings.Fields(string(out)), " ") + " "
	}
	objects := []struct{ kind, name, spec, want string }{
		{"SpiderMultusConfig", "lan", `cniType: macvlan, macvlan: {master: [ens192], vlanID: 10, ippools: {ipv4: [a, b], ipv6: [c]}}`, `macvlan ["ens192"] 10 ["a","b"] ["c"]`},
		{"SpiderMultusConfig", "bonded", `cniType: ipvlan, ipvlan: {master: [a, b], vlanID: 11, bond: {name: bond0, mode: 1}}, coordinator: {}`, `ipvlan ["a","b"] 11`},
		{"SpiderMultusConfig", "tagged", `cniType: vlan, vlan: {master: [a], vlanID: 12}`, `vlan ["a"] 12`},
		{"SpiderMultusConfig", "bridged", `cniType: bridge, bridge: {name: br0, vlanID: 13}`, `bridge br0 13`},
		{"SpiderMultusConfig", "switched", `cniType: ovs, ovs: {bridge: br1, vlan: 14, ippools: {ipv4: [a]}}`, `ovs br1 14 ["a"]`},
		{"SpiderMultusConfig", "vf", `cniType: sriov, sriov: {resourceName: example.com/vf, vlanID: 15}`, `sriov example.com/vf 15`},
		{"SpiderMultusConfig", "ib", `cniType: ipoib, ipoib: {master: ib0}`, `ipoib ib0`},
		{"SpiderMultusConfig", "own", `cniType: custom`, `custom`},
		{"SpiderReservedIP", "printers", `ipVersion: 4, ips: [10.6.0.5, 10.6.0.8-10.6.0.9]`, `4 ["10.6.0.5","10.6.0.8-10.6.0.9"]`},
		{"SpiderIPPool", "pool", `subnet: 10.6.0.0/16, gateway: 10.6.0.1, ips: [10.6.1.1]`, ``},
	}
	var manifests []string
	for _, o := range objects {
		manifests = append(manifests, "apiVersion: spiderpool.spidernet.io/v2beta1\nkind: "+o.kind+"\nmetadata: {name: "+o.name+"}\nspec: {"+o.spec+"}\n")
	}
	kubectl(strings.Join(manifests, "---\n"), "create", "-f", "-")
	client := apitest.Must[*cluster.Client](t)(cluster.New(config, nil))
	e := lease.Endpoint{Namespace: "default", Pod: "db-0", Node: "worker", PodUID: "u", Sticky: true}
	for _, pair := range [][2]string{{"eth0", "10.6.0.2"}, {"net1", "10.7.0.2"}, {"net1", "fd00::2"}, {"net2", "fd01::2"}} {
		e.Addresses = append(e.Addresses, lease.EndpointAddress{Interface: pair[0], Addr: netip.MustParseAddr(pair[1])})
	}
	apitest.Must[lease.Endpoint](t)(client.PutEndpoint(t.Context(), e))

	all := kubectl("", "get", "holdfast", "-o", "wide")
	wanted := []string{`10.6.0.1 ["10.6.1.1"] `, " net1,net2 10.7.0.2/32+fd00::2/128,fd01::2/128 ", " bond0 "}
	for _, o := range objects {
		wanted = append(wanted, strings.TrimSpace("/"+o.name+" "+o.want)+" ")
	}
	for _, want := range wanted {
		if !strings.Contains(all, want) {
			t.Errorf("kubectl get prints no %q in\n%s", want, all)
		}
	}

	const byOlderRelease = `{"status": {"current": {"ips": [{"interface": "eth0", "ipv4": "10.6.0.2/16"}, {"interface": "net1", "ipv4": "10.8.0.2/16"}]}}}`
	apitest.Must[*v2beta1.SpiderEndpoint](t)(client.Kinds().Endpoints("default").Patch(t.Context(), e.Pod, types.MergePatchType, []byte(byOlderRelease), metav1.PatchOptions{}))
	if got := kubectl("", "get", "spiderendpoints"); !strings.HasSuffix(got, " worker net1 10.8.0.2/16 ") {
		t.Errorf("after a write of an older release, kubectl get prints %s", got)
	}
}
