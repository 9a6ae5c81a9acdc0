package command

import (
	"net/http"
	osexec "os/exec"
	"strings"
	"testing"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/rest"

	"github.com/holdfast-ipam/holdfast/crds"
	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
	"github.com/holdfast-ipam/holdfast/lease"
)

// retain starts db-0 of a StatefulSet that retains its addresses, deletes both, and returns the address.
func (n *node) retain(in *cluster) string {
	n.Helper()
	in.statefulSet("db", 1)
	in.patchSet("db", `{"metadata":{"annotations":{"holdfast.dev/address-retention":"{whenDeleted: Retain}"}}}`)
	pod := in.pod("db-0", n.name, "db", "shared")
	addr := n.add(pod)
	n.await("the retention is noted", func() bool {
		e, err := n.kinds.Endpoints(in.namespace).Get(n.Context(), "db-0", metav1.GetOptions{})
		return err == nil && e.Annotations["holdfast.dev/retained-after"] != ""
	})
	n.del(pod)
	in.deletePod("db-0")
	n.must(n.kube.AppsV1().StatefulSets(in.namespace).Delete(n.Context(), "db", metav1.DeleteOptions{}))
	return addr
}

func TestTeamServesItselfWithTheRolesOfTheChart(t *testing.T) {
	t.Parallel()
	bank := newCluster(t, "bank")
	c := newCluster(t, "shop")
	apitest.InstallNetworks(t, c.config)
	c.pool("shared", v2beta1.IPPoolSpec{Subnet: "10.72.0.0/16", IPs: v2beta1.Ranges{"10.72.0.16-10.72.0.79"}, NodeName: []string{"team-a"}})
	c.pool("vault", v2beta1.IPPoolSpec{Subnet: "10.72.0.0/16", IPs: v2beta1.Ranges{"10.72.1.1-10.72.1.9"}, NamespaceName: []string{"bank"}})
	c.apply(definitionDocument("lan, namespace: kube-system", `, "default_ipv4_ippool": ["shared"]`, "") + definitionDocument("secret, namespace: bank", "", ""))
	a := c.node("team-a")
	own, theirs := a.retain(c), a.retain(bank)
	web, teller := a.add(c.pod("web", a.name, "", "shared")), a.add(bank.pod("teller", a.name, "", "shared"))
	c.await("the pool's status has all four", func() bool {
		pool, err := c.kinds.IPPools().Get(t.Context(), "shared", metav1.GetOptions{})
		return err == nil && pool.Status.AllocatedIPCount != nil && *pool.Status.AllocatedIPCount == 4
	})
	c.apply(string(apitest.Must[[]byte](t)(osexec.CommandContext(t.Context(), apitest.Program(t, "helm"), "template", "holdfast", "../../../../charts/holdfast",
		"--namespace=kube-system", "--kube-version=1.37.0", "--set=multus.sharedNamespaces={kube-system}",
		"--show-only=templates/developer-roles.yaml", "--show-only=templates/roles.yaml", "--show-only=templates/configmap.yaml").Output())), "-n", "kube-system")
	// No controller adds these parts up to the role edit.
	for _, role := range []string{"system:aggregate-to-edit", "system:aggregate-to-view", "holdfast-view"} {
		c.must(c.kubectl("create", "rolebinding", role, "--clusterrole", role, "--user=dev"))
	}
	c.must(c.kubectl("create", "clusterrolebinding", "shop", "--clusterrole=holdfast-developer", "--user=dev"))
	c.become("dev")

	t.Log("the team sees its pools, their free addresses and the networks")
	if printed := c.says("show", 0, "4/64", "10.72.0.16-", "No pod waits", "left out (1): -A shows them too"); strings.Contains(printed, "vault") {
		t.Errorf("the overview has a pool of another team: %s", printed)
	}
	c.says("show -A", 0, "vault")
	c.says("show networks", 0, "kube-system/lan macvlan")
	if printed := c.says("show pool/shared", 0, web+" shared assigned shop/web", teller+" shared assigned bank/teller", own+" shared kept shop/db-0"); strings.Contains(printed, "note:") {
		t.Errorf("the chart's roles cause a note: %s", printed)
	}
	c.says("show "+theirs, 0, theirs+" shared unknown bank/db-0", "the name bank/db-0, whose pod you may not read")
	free := c.ok("free", "shared", "--count=64", "-o", "name")
	why := func(network, addr string, wantCode int, says string) {
		t.Helper()
		set := kindDocument("StatefulSet", "v1.multus-cni.io/default-network: "+network+", holdfast.dev/addresses: "+addr)
		code, out, errOut := c.pipe(set, "why", "-f", "-")
		if code != wantCode || !strings.Contains(strings.Join(strings.Fields(out), " "), says) || strings.Contains(errOut, "assumed") {
			t.Errorf("why -f with %s: exit code %d, want %d and %q: %s%s", addr, code, wantCode, says, out, errOut)
		}
	}
	why("kube-system/lan", free[len(free)-1], 0, "can get "+free[len(free)-1])
	why("kube-system/lan", teller, 1, "taken by pod bank/teller")
	why("kube-system/lan", theirs, 1, "taken by the name bank/db-0")
	why("kube-system/lan", "10.72.1.1", 1, "is not for namespace shop")
	why("bank/secret", free[len(free)-1], 1, "for pods of namespace bank only")

	t.Log("it is advised only what it may do")
	if printed := c.says("show "+own, 0, "give you the role holdfast-releaser"); strings.Contains(printed, "kubectl holdfast release") {
		t.Error(printed)
	}
	c.says("release "+own, 1, "ask an administrator for the role holdfast-releaser")
	c.must(c.kubectl("create", "rolebinding", "releasers", "--clusterrole=holdfast-releaser", "--user=dev"))
	c.become("dev")
	c.says("show "+own, 0, "kubectl holdfast release "+own+" releases it")

	t.Log("it releases its own retained address, and no other")
	c.says("release "+theirs, 1, "it belongs to namespace bank")
	c.says("release "+teller, 1, "it belongs to namespace bank")
	asDeveloper := rest.CopyConfig(c.config)
	asDeveloper.Impersonate.UserName = "dev"
	kinds := apitest.Must[*crds.Clients](t)(crds.NewClients(asDeveloper, apitest.Must[*http.Client](t)(rest.HTTPClientFor(asDeveloper))))
	for what, err := range map[string]error{
		"another team's endpoint": kinds.Endpoints("bank").Delete(t.Context(), "db-0", metav1.DeleteOptions{}),
		"a pool":                  kinds.IPPools().Delete(t.Context(), "shared", metav1.DeleteOptions{}),
		"a block":                 kinds.IPBlocks().Delete(t.Context(), lease.Name(lease.BlockOf(parsed(t, theirs))), metav1.DeleteOptions{}),
	} {
		if !apierrors.IsForbidden(err) {
			t.Errorf("the deletion of %s returns %v", what, err)
		}
	}
	c.says("release "+own, 0, own+" released")
	c.await("the address is released", func() bool { return !c.isPinned(own) })
	if !c.isPinned(theirs) {
		t.Error("the other team has lost its address")
	}
}
