package command

import (
	"strings"
	"testing"

	"github.com/holdfast-ipam/holdfast/cni"
	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
)

func TestReleaseIsRefusedWhileTheAddressIsWanted(t *testing.T) {
	c := newCluster(t, "release")
	c.pool("release", v2beta1.IPPoolSpec{Subnet: "10.68.0.0/16", IPs: v2beta1.Ranges{"10.68.0.16-10.68.0.40"}})
	c.statefulSet("web", 1)
	a := c.node("release-a")
	web, runs, forced := c.pod("web-0", a.name, "web", "release"), c.pod("runs", a.name, "", "release"), c.pod("forced", a.name, "", "release")
	ofSet, ofPod, ofSandbox := a.add(web), a.add(runs), a.add(forced)
	a.del(web)
	c.deletePod("web-0")
	c.deletePod("forced") // its sandbox stays
	refused := func(addr, says string) {
		t.Helper()
		for _, flag := range []string{"--dry-run", "--dry-run=false"} {
			code, out, errOut := c.run("release", addr, flag)
			if code == 0 || out != "" || !strings.Contains(errOut, says) {
				t.Errorf("release %s %s: exit code %d, %q, %q, want that %s", addr, flag, code, out, errOut, says)
			}
		}
	}
	refused(ofSet, "StatefulSet release/web, ordinal 0 wants it")
	refused(ofPod, "pod release/runs has it: delete the pod")
	refused(ofSandbox, "End it there with: crictl stopp sandbox-forced")
	refused("10.68.0.255", "is in no pool")
	if got := c.ok("show", ofSandbox)[1]; !strings.Contains(got, "assigned") {
		t.Errorf("after the refusals: %s", got)
	}
}

func TestReleaseEndsTheRestOfAnAddressThatAnotherMachineHad(t *testing.T) {
	c := newCluster(t, "machine")
	c.pool("machine", v2beta1.IPPoolSpec{Subnet: "10.69.0.0/16", IPs: v2beta1.Ranges{"10.69.0.16"}})
	a := c.node("machine-a")
	pod := c.pod("front", a.name, "", "machine")
	addr := a.add(pod)
	_, err := a.client.Conflict(t.Context(), cni.ConflictRequest{Attachment: attachment(pod), Conflicts: []cni.Conflict{{Address: parsed(t, addr), MAC: "02:00:00:00:00:07"}}})
	c.must(err)
	if got := c.ok("show", addr)[1]; !strings.Contains(got, "quarantined") || !strings.Contains(got, "02:00:00:00:00:07") {
		t.Errorf("in conflict: %s", got)
	}
	c.ok("release", addr, "--dry-run")
	if got := c.ok("show", addr)[1]; !strings.Contains(got, "quarantined") {
		t.Errorf("after a dry run: %s", got)
	}
	c.ok("release", addr)
	if again := a.add(pod); again != addr {
		t.Errorf("the pod has %s, want the only address of the pool, %s", again, addr)
	}
}
