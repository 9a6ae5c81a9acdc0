package command

import (
	"slices"
	"strings"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
)

func TestFreeNamesUsableAddressesAndTheNodesThatHoldOthers(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "free")
	c.pool("free", v2beta1.IPPoolSpec{Subnet: "10.63.0.0/16", IPs: v2beta1.Ranges{"10.63.0.0-10.63.3.255"}})
	_, err := c.kinds.ReservedIPs().Create(t.Context(), &v2beta1.SpiderReservedIP{
		Name: "free", Spec: v2beta1.ReservedIPSpec{IPs: v2beta1.Ranges{"10.63.3.250-10.63.3.255"}},
	}, metav1.CreateOptions{})
	c.must(err)
	a := c.node("free-a")
	addr := a.add(c.pod("front", a.name, "", "free"))

	var got []string
	c.await("the pod's endpoint tells its address", func() bool {
		got = c.ok("free", "free", "--count", "2")
		return slices.Contains(got, "assigned|1|<none>|<none>")
	})
	total := 0
	for _, line := range got[1:] {
		cells := strings.Split(line, "|")
		total += number(t, cells[1])
		switch cells[0] {
		case "spare":
			if cells[2] != a.name {
				t.Errorf("%s, want spare addresses of node %s", line, a.name)
			}
		case "free":
			if named := strings.Split(cells[3], ", "); slices.Contains(named, addr) || len(named) != 2 {
				t.Errorf("%s, want two addresses without that of the pod, %s", line, addr)
			}
		case "reserved":
			if cells[1] != "6" {
				t.Errorf("%s, want 6", line)
			}
		}
	}
	if total != 1023 { // the network address is no pod's
		t.Errorf("%d addresses are accounted for, want all 1023:\n%s", total, strings.Join(got, "\n"))
	}
	if names := c.ok("free", "free", "-o", "name"); len(names) != 3 {
		t.Errorf("-o name: %q, want three addresses", names)
	}
}

func TestShowOfAPoolListsFreeAddressesInAPipe(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "counted")
	c.pool("counted", v2beta1.IPPoolSpec{Subnet: "10.63.0.0/16", IPs: v2beta1.Ranges{"10.63.9.1-10.63.9.9"}})
	const rest = "|counted|free|<none>|<none>|<none>|<none>|<none>"
	if got := c.ok("show", "pool/counted", "--count=2")[1:]; !slices.Equal(got, []string{"10.63.9.1" + rest, "10.63.9.2" + rest}) {
		t.Errorf("show says %q", got)
	}
}

func TestGatewayOfAnotherPoolIsNotFree(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "routers")
	c.pool("routers", v2beta1.IPPoolSpec{Subnet: "10.64.0.0/16", IPs: v2beta1.Ranges{"10.64.0.1-10.64.0.2"}})
	c.pool("behind", v2beta1.IPPoolSpec{Subnet: "10.64.0.0/16", IPs: v2beta1.Ranges{"10.64.1.1"}, Gateway: "10.64.0.1"})
	if got := c.ok("free", "routers")[1:]; !slices.Equal(got, []string{"free|1|<none>|10.64.0.2", "reserved|1|<none>|<none>"}) {
		t.Errorf("free says %q", got)
	}
	if got := strings.Join(c.ok("show", "10.64.0.1"), "\n"); !strings.Contains(got, "the gateway of pool behind") {
		t.Errorf("show says %s", got)
	}
}

func TestFreeOfAHugePoolIsQuick(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "huge")
	c.pool("huge", v2beta1.IPPoolSpec{Subnet: "fd00:63::/64", IPs: v2beta1.Ranges{"fd00:63::-fd00:63::ffff:ffff:ffff:ffff"}})
	if got := c.ok("free", "huge", "--count=1")[1]; got != "free|9223372036854775807|<none>|fd00:63::1" {
		t.Errorf("got %s", got)
	}
}
