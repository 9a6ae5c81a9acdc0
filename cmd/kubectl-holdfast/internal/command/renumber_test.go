package command

import (
	"strings"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/renumber"
)

func TestRenumberedPodGetsAnAddressOfTheOtherPoolOnce(t *testing.T) {
	c := newCluster(t, "renumber")
	pool := func(name, ips string, namespaces ...string) {
		c.pool(name, v2beta1.IPPoolSpec{Subnet: "10.155.0.0/16", IPs: v2beta1.Ranges{ips}, NamespaceName: namespaces})
	}
	pool("renumber-old", "10.155.0.1")
	pool("renumber-new", "10.155.1.1-10.155.1.2")
	pool("renumber-closed", "10.155.2.1", "other")
	c.statefulSet("db", 1)
	a := c.node("renumber-a")
	pod := c.pod("db-0", a.name, "db", "renumber-old")
	old := a.add(pod)
	for target, says := range map[string]string{"none": "there is no pool", "renumber-closed": "is not for namespace", "renumber-old": "too full"} {
		if code, _, errOut := c.run("renumber", "pod/db-0", "--pool", target); code == 0 || !strings.Contains(errOut, says) {
			t.Errorf("--pool %s: exit code %d, %q, want that %s", target, code, errOut, says)
		}
	}
	if out := c.ok("renumber", "sts/db", "--pool", "renumber-new"); out[len(out)-1] != "kubectl rollout restart statefulset/db -n renumber" {
		t.Errorf("the command prints %q", out)
	}
	if shown := c.ok("show", old)[1]; !strings.Contains(shown, "to be replaced by an address of pool renumber-new") {
		t.Errorf("show prints %q", shown)
	}
	if a.del(pod); a.add(pod) != old {
		t.Error("a new sandbox of the same pod has another address")
	}
	restart := func() string {
		a.del(pod)
		c.deletePod("db-0")
		pod = c.pod("db-0", a.name, "db", "renumber-old")
		return a.add(pod)
	}
	fresh := restart()
	if again := restart(); !strings.HasPrefix(fresh, "10.155.1.") || again != fresh {
		t.Fatalf("the pods had %s, %s and %s", old, fresh, again)
	}
	c.await("the old address is released, and the request is gone", func() bool {
		stored, err := c.kinds.IPPools().Get(c.Context(), "renumber-old", metav1.GetOptions{})
		return err == nil && len(renumber.RequestsIn(stored)) == 0
	})
}
