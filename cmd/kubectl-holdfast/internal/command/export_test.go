package command

import (
	"fmt"
	osexec "os/exec"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/cni"
	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
)

func (c *cluster) apply(manifests string, flags ...string) {
	c.Helper()
	cmd := osexec.CommandContext(c.Context(), "kubectl", append([]string{"--kubeconfig", c.path, "apply", "-f", "-"}, flags...)...)
	cmd.Stdin = strings.NewReader(manifests)
	if out, err := cmd.CombinedOutput(); err != nil {
		c.Fatalf("apply: %v: %s\n%s", err, out, manifests)
	}
}

func (c *cluster) export(args ...string) string {
	c.Helper()
	code, out, errOut := c.run(append([]string{"export"}, args...)...)
	if code != 0 {
		c.Fatalf("export: exit code %d: %s", code, errOut)
	}
	return out
}

func (c *cluster) awaitRow(row string) {
	c.Helper()
	c.await("the CSV has "+row, func() bool { return strings.Contains(c.export("-o", "csv"), row) })
}

// restoredPod creates a pod as Velero does: with its labels and Multus' old annotation, and without its owner.
func (c *cluster) restoredPod(name, node, had string) cni.Pod {
	c.Helper()
	pod := &corev1.Pod{Spec: podSpec(node), ObjectMeta: metav1.ObjectMeta{
		Name: name, Labels: map[string]string{"velero.io/restore-name": "r", "statefulset.kubernetes.io/pod-name": name},
		Annotations: map[string]string{"ipam.spidernet.io/ippool": `{"ipv4":["lan"]}`},
	}}
	if had != "" {
		pod.Annotations["k8s.v1.cni.cncf.io/network-status"] = fmt.Sprintf(`[{"name":"net","interface":"eth0","ips":[%q]}]`, had)
	}
	made, err := c.kube.CoreV1().Pods(c.namespace).Create(c.Context(), pod, metav1.CreateOptions{})
	c.must(err)
	return cni.Pod{Namespace: c.namespace, Name: name, UID: string(made.UID)}
}

func endpointWithSpec(name, field, kind, addr string) string {
	return fmt.Sprintf(`{"apiVersion":"spiderpool.spidernet.io/v2beta1","kind":"SpiderEndpoint","metadata":{"name":%q},
		"spec":{%q:{"ownerKind":%q,"ips":[{"interface":"eth0","ipv4":"%s/24","ipv4Pool":"lan"}]}}}`, name, field, kind, addr)
}

func TestAddressesSurviveTheCluster(t *testing.T) {
	if _, err := osexec.LookPath("kubectl"); err != nil {
		t.Skip("kubectl is not in PATH")
	}
	old := newClusterAlone(t, "shop")
	n := old.node("old")
	old.pool("lan", v2beta1.IPPoolSpec{Subnet: "10.153.0.0/24", IPs: []string{"10.153.0.1-10.153.0.200"}})
	old.statefulSet("db", 1)
	had := n.add(old.pod("db-0", "old", "db", "lan"))
	old.awaitRow(had + ",lan,shop,Pod,db-0,eth0,StatefulSet/db,old,assigned\r\n")
	old.await("the agent has recorded the network", func() bool { return strings.Contains(old.export(), "network: net") })
	manifests := old.export()
	old.apply(manifests)
	old.apply(manifests, "--server-side")
	if again := old.export(); again != manifests || strings.Contains(again, "status") || strings.Contains(again, "uid") {
		t.Errorf("the export changed when it was applied, or has fields of the cluster:\n%s\nand then:\n%s", manifests, again)
	}
	stored, err := old.kinds.Endpoints("shop").Get(t.Context(), "db-0", metav1.GetOptions{})
	if old.must(err); stored.Spec.Backup == nil || stored.Spec.Backup.IPs[0].IPv4 != had+"/24" {
		t.Errorf("a backup without the status would lack %s: %+v", had, stored.Spec)
	}

	stored.Status, stored.Spec.Backup = v2beta1.EndpointStatus{Current: v2beta1.EndpointPod{IPs: []v2beta1.EndpointInterface{}}}, nil
	_, err = old.kinds.Endpoints("shop").Update(t.Context(), stored, metav1.UpdateOptions{})
	old.must(err)
	old.awaitRow("db-0,eth0,StatefulSet/db,old,assigned") // The controller writes an erased status again.

	c := newClusterAlone(t, "other")
	a, b := c.node("a"), c.node("b")
	c.namespace = "shop"
	c.apply(strings.ReplaceAll(manifests, had+"/24", "10.153.0.7/24"))
	c.apply(endpointWithSpec("vm", "requested", "VirtualMachineInstance", "10.153.0.100"), "-n", "shop")
	c.awaitRow("10.153.0.100,lan,shop,VirtualMachineInstance,vm,eth0,,,kept")
	var greedy string
	for i := range 16 {
		if greedy = a.add(c.pod(fmt.Sprint("greedy-", i), "a", "", "lan")); greedy == "10.153.0.7" {
			t.Fatal("another pod got the exported address")
		}
	}
	c.statefulSet("db", 4)
	wants := func(what, got, want string) {
		t.Helper()
		if got != want {
			t.Errorf("%s got %s, want %s", what, got, want)
		}
	}
	wants("the exported pod", b.add(c.pod("db-0", "b", "db", "lan")), "10.153.0.7")
	wants("a restored pod", b.add(c.restoredPod("db-1", "b", "10.153.0.150")), "10.153.0.150")
	c.apply(endpointWithSpec("db-2", "backup", "StatefulSet", "10.153.0.170"), "-n", "shop")
	wants("a restored pod without Multus", b.add(c.restoredPod("db-2", "b", "")), "10.153.0.170")

	c.awaitRow(greedy + ",lan,shop,Pod,greedy-15,eth0,Pod/greedy-15")
	if b.add(c.restoredPod("db-3", "b", greedy)) == greedy {
		t.Error("a restored pod took an address that is in use")
	}
	c.await("an event names the pod that has the address", func() bool {
		events, err := c.kube.CoreV1().Events("shop").List(t.Context(), metav1.ListOptions{FieldSelector: "reason=AddressNotRestored"})
		return err == nil && len(events.Items) == 1 && strings.HasSuffix(events.Items[0].Message, greedy+": pod shop/greedy-15 has it")
	})

	c.awaitRow("10.153.0.100,") // The collector has seen the machine's pin by now.
	c.must(c.kinds.Endpoints("shop").Delete(t.Context(), "vm", metav1.DeleteOptions{}))
	c.await("deleting the endpoint gives the address up", func() bool { return !strings.Contains(c.export("-o", "csv"), "10.153.0.100,") })
}
