package agent

import (
	"net/netip"
	"testing"

	"github.com/holdfast-ipam/holdfast/cni"
	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
	"github.com/holdfast-ipam/holdfast/lease"
)

// The agents of other nodes, and the controller that writes the pool's status, see only the block.
func TestReportedMachineIsNamedInTheBlock(t *testing.T) {
	s := startServer(t)
	a := s.readyAgent(t, "met-a-printer")
	s.pool(t, a, "with-printer", v2beta1.IPPoolSpec{Subnet: "10.143.0.0/16", IPs: v2beta1.Ranges{"10.143.0.1-10.143.0.9"}})
	pod := s.podWith(t, "met-a-printer", "meets", map[string]string{selection.PoolAnnotation: `{"ipv4":["with-printer"]}`})
	got, err := attempt(t.Context(), a, pod, "c", "eth0")
	if err != nil {
		t.Fatal(err)
	}
	addr := got["eth0"].Addresses[0].Prefix.Addr()
	const mac = "02:00:00:00:00:38"
	report := &cni.ConflictRequest{Attachment: addOf(pod, "c").Attachment, Conflicts: []cni.Conflict{{Address: addr, MAC: mac}}}
	if answer, err := a.handleIPConflictReport(t.Context(), report); err != nil || !answer.SetAside {
		t.Fatalf("the report is answered with %+v, %v", answer, err)
	}
	if err := a.leaseLoop.reconcile(t.Context()); err != nil {
		t.Fatal(err)
	}
	block, err := a.Cluster.Block(t.Context(), lease.Name(lease.BlockOf(netip.MustParseAddr("10.143.0.1"))))
	if err != nil {
		t.Fatal(err)
	}
	pin, _ := block.PinAt(addr)
	if f := pin.Holder(); f.Kind != lease.HolderExternalHost || f.MAC != mac || f.Until.Before(a.Now()) {
		t.Errorf("the pin is %+v", pin)
	}
}
