package command

import (
	"fmt"
	"strings"
	"testing"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/kube/daemon"
)

func TestCommandsKnowANamedAddressWithoutAPod(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "named")
	c.pool("named", v2beta1.IPPoolSpec{Subnet: "10.69.0.0/16", IPs: v2beta1.Ranges{"10.69.0.1-10.69.0.3"}})
	c.pool("beside", v2beta1.IPPoolSpec{Subnet: "10.69.0.0/16", IPs: v2beta1.Ranges{"10.69.1.1"}})
	a := c.node("named-a")
	c.apply(`{apiVersion: apps/v1, kind: StatefulSet, metadata: {name: db, namespace: named}, spec: {replicas: 0, selector: {matchLabels: {app: db}}, template: {
		metadata: {labels: {app: db}, annotations: {holdfast.dev/addresses: "10.69.0.1, 10.69.0.2"}}, spec: {containers: [{name: c, image: none}]}}}}`)
	c.awaitRow("10.69.0.2,")
	if got := a.add(c.pod("front", a.name, "", "named")); got != "10.69.0.3" {
		t.Errorf("a pod that names no address gets %s", got)
	}
	a.add(c.pod("back", a.name, "", "beside"))
	c.awaitRow("10.69.0.3,")
	c.awaitRow("10.69.1.1,")

	const list = "address,pool,namespace,kind,name,interface,owner,node,state\r\n" +
		"10.69.0.1,named,named,StatefulSet,db,,StatefulSet/db,,kept\r\n10.69.0.2,named,named,StatefulSet,db,,StatefulSet/db,,kept\r\n10.69.0.3,named,named,Pod,front,"
	if got := c.export("-o", "csv", "--pool", "named"); !strings.HasPrefix(got, list) || strings.Contains(got, "beside") {
		t.Errorf("the list of the pool is\n%s", got)
	}
	for _, test := range []struct {
		command, want string
		code          int
	}{
		{"export -o csv --pool none", "there is no pool none", 1},
		{"export --pool named", "add -o csv", 1},
		{"show 10.69.0.2", "StatefulSet named/db, which names it", 0},
		{"release 10.69.0.2", "StatefulSet named/db names it: take it out", 1},
		{"show statefulset/db", "10.69.0.2", 0},
		{"free named", "kept", 0},
		{"check", "", 0},
	} {
		if code, out, errOut := c.run(strings.Fields(test.command)...); code != test.code || !strings.Contains(out+errOut, test.want) {
			t.Errorf("%s ends with %d, want %d and %q:\n%s%s", test.command, code, test.code, test.want, out, errOut)
		}
	}
}

func TestShowListsAStatefulSetByOrdinal(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "ordered")
	a := c.node("ordered-a")
	var list []string
	for n := range 12 {
		list = append(list, fmt.Sprintf("10.158.213.%d", 20-n))
	}
	annotations := namesPool("ordered") + ", holdfast.dev/addresses: '" + strings.Join(list, ", ") + "'"
	c.apply(poolDocument("ordered", 213, 1, 20, "") + "\n" + withSpec(kindDocument("StatefulSet", annotations), "replicas: 11"))
	c.awaitRow(list[11] + ",")
	a.startReplica("app", 10, "eth0", "ordered")
	a.startReplica("app", 2, "eth0", "ordered")
	rows := c.ok("show", "statefulset/app")[1:]
	if len(rows) != 12 || !strings.Contains(rows[0], "/app-2|") || !strings.Contains(rows[1], "/app-10|") {
		t.Errorf("show says\n%s", strings.Join(rows, "\n"))
	}
}

func TestWhyDoesNotSayThatAPodWithoutNetworkHasItsAddress(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "conflicted")
	a := c.node("conflicted-a")
	c.apply(poolDocument("conflicted", 214, 1, 2, "") + "\n" + kindDocument("StatefulSet", namesPool("conflicted")+", holdfast.dev/addresses: 10.158.214.2"))
	c.says("why sts/app", 0, "can get 10.158.214.2 on eth0, unless another host is using it")
	c.failed(a.startReplica("app", 0, "eth0", "conflicted"), 0, "spiderpool IP allocation error: IP conflict")
	if printed := c.says("why conflicted/app-0 -n default", 1, "conflicted/app-0 waits for 10.158.214.2 on eth0"); strings.Contains(printed, "has its address") {
		t.Error(printed)
	}
}

func TestSecondWorkloadThatNamesAnAddressIsTold(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "second")
	c.startWebhook(daemon.DefaultConfig())
	names := func(kind, addr string) string {
		return kindDocument(kind, namesPool("second")+", holdfast.dev/addresses: '"+addr+"'")
	}
	c.apply(poolDocument("second", 7, 1, 9, "") + "\n" + withSpec(names("StatefulSet", "10.158.7.1"), "replicas: 0"))
	c.awaitRow("10.158.7.1,")

	const kept = "10.158.7.1 is kept for StatefulSet second/app"
	c.warns("the workload itself", names("StatefulSet", "10.158.7.1"), "")
	c.warns("another address", names("Job", "10.158.7.2"), "")
	c.warns("another workload", names("Job", "10.158.7.1"), kept)
	c.warns("a pod", names("Pod", "10.158.7.1"), kept)
	c.warns("a copy in another namespace", names("StatefulSet", "10.158.7.1"), kept, "apply", "--namespace=default")
	c.await("a workload is told that the rest of the pool is too small", func() bool {
		got := c.warnings(withSpec(kindDocument("Deployment", namesPool("second")), "replicas: 9"), "apply", "--dry-run=server")
		return strings.Contains(got, "needs 9, and there are only 8 addresses for eth0, in pool second, besides 1 that other workloads name")
	})
}

func TestWhyKnowsForWhomAnAddressIsNamed(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "forwhom")
	c.node("forwhom-a")
	annotations := func(list string) string { return namesPool("forwhom") + ", holdfast.dev/addresses: '" + list + "'" }
	set := func(name, list, replicas string) string {
		return strings.Replace(withSpec(kindDocument("StatefulSet", annotations(list)), "replicas: "+replicas), "name: app}", "name: "+name+"}", 1)
	}
	c.apply(poolDocument("forwhom", 8, 1, 2, "") + "\n" + set("db", "10.158.8.1, 10.158.8.2", "0"))
	c.awaitRow("10.158.8.2,")
	const taken = "10.158.8.2 is taken by StatefulSet forwhom/db, which names it"
	check := func(what, files, refusal string, args ...string) {
		t.Helper()
		code, out, errOut := c.pipe(files, append([]string{"why"}, args...)...)
		if (code == 0) != (refusal == "") || !strings.Contains(out, refusal) {
			t.Errorf("%s: why ends with %d, want %q:\n%s%s", what, code, refusal, out, errOut)
		}
	}
	check("a scale-up", set("db", "10.158.8.1, 10.158.8.2", "2"), "", "-f", "-")
	check("another workload", set("other", "10.158.8.2", "1"), taken, "-f", "-")
	check("an address that changes hands", set("db", "10.158.8.1", "1")+"\n"+set("other", "10.158.8.2", "1"), "", "-f", "-")
	check("a pod that names none", kindDocument("Deployment", namesPool("forwhom")), "exhausted", "-f", "-")

	c.podOf("StatefulSet", "db", "db-1", "", "", annotations("10.158.8.1, 10.158.8.2"))
	check("its pod, before it starts", "", "", "db-1")
	c.podOf("StatefulSet", "other", "other-0", "", "", annotations("10.158.8.2"))
	check("a pod of another workload", "", taken, "other-0")
}
