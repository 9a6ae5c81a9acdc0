package detect_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"testing"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/holdfast-ipam/holdfast/cni/detect"
	"github.com/holdfast-ipam/holdfast/cni/nettest"
)

// probeIn is the environment variable that names the pod's namespace to a copy
// of this test's program. The copy runs in the node's namespace.
const probeIn = "DETECT_PROBE_IN"

// An ipvlan link receives no answer before it has an address. Its parent does,
// in the namespace of the node, in which plugins run.
func TestIpvlanHearsThroughItsParent(t *testing.T) {
	targets := []detect.Target{
		{Prefix: inSubnet("10.0.0.1"), Effort: detect.Long}, {Prefix: inSubnet("fd00::1"), Effort: detect.Long},
		{Prefix: inSubnet("10.0.0.2"), Effort: detect.Long, Gateway: addr("10.0.0.1")},
		{Prefix: inSubnet("fd00::2"), Effort: detect.Long, Gateway: addr("fd00::1")},
		{Prefix: inSubnet("10.0.0.3"), Effort: detect.Long}, {Prefix: inSubnet("fd00::3"), Effort: detect.Long},
		{Prefix: inSubnet("10.0.0.4"), Gateway: addr("10.0.0.254")},
	}
	if path := os.Getenv(probeIn); path != "" {
		found, err := detect.Probe(t.Context(), path, "net1", targets)
		if err != nil {
			t.Fatal(err)
		}
		if err := json.NewEncoder(os.Stdout).Encode(found); err != nil {
			t.Fatal(err)
		}
		os.Exit(0) // before package testing prints its result
	}
	lan := nettest.NewSwitch(t)
	_, mac := lan.Host(t, prefixes("10.0.0.1/24", "fd00::1/64")...)
	node, parent := lan.Host(t)
	needIpvlan(t, node)
	sibling, in := nettest.New(t), nettest.New(t)
	for _, pod := range []*nettest.Namespace{sibling, in} {
		child(t, node, pod, func(a netlink.LinkAttrs) netlink.Link {
			return &netlink.IPVlan{LinkAttrs: a, Mode: netlink.IPVLAN_MODE_L2}
		})
	}
	sibling.Up(t, "net1", prefixes("10.0.0.3/24", "fd00::3/64")...)
	got := probeFrom(t, node, in)
	want(t, got,
		detect.Finding{Addr: addr("10.0.0.1"), UsedBy: mac}, detect.Finding{Addr: addr("fd00::1"), UsedBy: mac},
		detect.Finding{Addr: addr("10.0.0.2")}, detect.Finding{Addr: addr("fd00::2")},
		// All ipvlan links of one parent have one MAC address.
		detect.Finding{Addr: addr("10.0.0.3"), UsedBy: parent}, detect.Finding{Addr: addr("fd00::3"), UsedBy: parent},
		detect.Finding{Addr: addr("10.0.0.4"), NoGateway: true})
}

func TestRunningIpvlanPodFindsAnotherHostAndNotItself(t *testing.T) {
	own := prefixes("10.0.0.1/24", "fd00::1/64", "10.0.0.2/24", "fd00::2/64")
	if path := os.Getenv(probeIn); path != "" {
		var found []detect.Finding
		for _, prefix := range own {
			mac, err := detect.ProbeRunning(t.Context(), path, "net1", prefix)
			if err != nil {
				t.Fatal(err)
			}
			found = append(found, detect.Finding{Addr: prefix.Addr(), UsedBy: mac})
		}
		if err := json.NewEncoder(os.Stdout).Encode(found); err != nil {
			t.Fatal(err)
		}
		os.Exit(0)
	}
	lan := nettest.NewSwitch(t)
	_, mac := lan.Host(t, own[:2]...)
	node, _ := lan.Host(t)
	needIpvlan(t, node)
	in := nettest.New(t)
	child(t, node, in, func(a netlink.LinkAttrs) netlink.Link {
		return &netlink.IPVlan{LinkAttrs: a, Mode: netlink.IPVLAN_MODE_L2}
	})
	in.Up(t, "net1", own...)
	want(t, probeFrom(t, node, in),
		detect.Finding{Addr: addr("10.0.0.1"), UsedBy: mac}, detect.Finding{Addr: addr("fd00::1"), UsedBy: mac},
		detect.Finding{Addr: addr("10.0.0.2")}, detect.Finding{Addr: addr("fd00::2")})
}

// needIpvlan skips the test if the kernel has no ipvlan.
func needIpvlan(t *testing.T, node *nettest.Namespace) {
	t.Helper()
	var missing error
	node.Do(t, func() error {
		parent, err := netlink.LinkByName("eth0")
		if err != nil {
			return err
		}
		attrs := netlink.NewLinkAttrs()
		attrs.Name, attrs.ParentIndex = "try", parent.Attrs().Index
		link := &netlink.IPVlan{LinkAttrs: attrs, Mode: netlink.IPVLAN_MODE_L2}
		if err := netlink.LinkAdd(link); errors.Is(err, unix.EOPNOTSUPP) {
			missing = err
			return nil
		} else if err != nil {
			return err
		}
		return netlink.LinkDel(link)
	})
	if missing != nil {
		t.Skipf("this kernel has no ipvlan: %v", missing)
	}
}

// probeFrom runs a process in the node's namespace that probes in a pod's.
func probeFrom(t *testing.T, node, in *nettest.Namespace) (found []detect.Finding) {
	t.Helper()
	command := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$")
	command.Env = append(os.Environ(), probeIn+"="+in.Path)
	var output []byte
	node.Do(t, func() (err error) {
		if output, err = command.CombinedOutput(); err != nil {
			return fmt.Errorf("%w: %s", err, output)
		}
		return nil
	})
	if err := json.Unmarshal(output, &found); err != nil {
		t.Fatalf("%v: %s", err, output)
	}
	return found
}
