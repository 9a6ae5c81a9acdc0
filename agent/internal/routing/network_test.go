package routing

import (
	"errors"
	"net/netip"
	"testing"

	"go4.org/netipx"

	"github.com/holdfast-ipam/holdfast/cni"
	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
)

// Else a node could not open a connection to a service whose address a pool has too.
func TestAddressesOfServicesGetNoRoutes(t *testing.T) {
	var coordinator *v2beta1.SpiderCoordinator
	n := &NodeNetworkReconciler{
		Subnets:     func() (*netipx.IPSet, error) { return set(t, "10.0.0.0/8"), nil },
		Coordinator: func() *v2beta1.SpiderCoordinator { return coordinator }}
	reaches := func() (pod, service bool) {
		addrs, err := n.routableAddresses()
		if err != nil {
			t.Fatal(err)
		}
		return addrs.Contains(netip.MustParseAddr("10.244.0.1")), addrs.Contains(netip.MustParseAddr("10.96.0.1"))
	}
	if pod, service := reaches(); !pod || !service {
		t.Error("addresses of a pool get no routes")
	}
	coordinator = &v2beta1.SpiderCoordinator{Status: v2beta1.CoordinatorStatus{ServiceCIDR: []string{"10.96.0.0/12"}}}
	if pod, service := reaches(); !pod || service {
		t.Errorf("a pod's address may have a route: %t, a service's: %t", pod, service)
	}
}

// A SpiderCoordinator that is deleted and applied again, or does not show the networks of the cluster for a
// minute, takes nothing from running pods.
func TestSettingsAreToldOnlyWhileTheyAreKnown(t *testing.T) {
	var coordinator *v2beta1.SpiderCoordinator
	var failure error
	n := &NodeNetworkReconciler{sender: NewDesiredStateSender("a"),
		Subnets:     func() (*netipx.IPSet, error) { return set(t, "10.0.0.0/8"), nil },
		Coordinator: func() *v2beta1.SpiderCoordinator { return coordinator },
		Settings: func(sc *v2beta1.SpiderCoordinator) (*cni.Coordination, error) {
			return &cni.Coordination{Mode: sc.Spec.Mode}, failure
		}}
	wantSent := func(want string) {
		t.Helper()
		n.syncSubnetsAndCoordinatorSettings()
		got := ""
		if c := n.sender.takeUnsentChange().Cluster; c != nil {
			got = c.Mode
		}
		if got != want {
			t.Errorf("the container is told %q, want %q", got, want)
		}
	}
	wantSent("")
	coordinator = &v2beta1.SpiderCoordinator{Spec: v2beta1.CoordinatorSpec{Mode: "auto"}}
	wantSent("auto")
	wantSent("") // nothing new
	coordinator = nil
	wantSent("")
	coordinator = &v2beta1.SpiderCoordinator{Spec: v2beta1.CoordinatorSpec{Mode: "overlay"}}
	failure = errors.New("the networks are not known")
	wantSent("")
	failure = nil
	wantSent("overlay")
}
