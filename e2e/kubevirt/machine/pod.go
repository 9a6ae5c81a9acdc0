package main

import (
	"encoding/json"
	"errors"
	"io"
	"net/netip"
	"os"
	"path/filepath"
	"strings"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
	virtv1 "kubevirt.io/api/core/v1"
	diskutils "kubevirt.io/kubevirt/pkg/ephemeral-disk-utils"
	"kubevirt.io/kubevirt/pkg/network/cache"
	"kubevirt.io/kubevirt/pkg/network/dhcp"
	"kubevirt.io/kubevirt/pkg/network/driver"
	virtnetlink "kubevirt.io/kubevirt/pkg/network/driver/netlink"
	"kubevirt.io/kubevirt/pkg/network/driver/nmstate"
	"kubevirt.io/kubevirt/pkg/network/driver/procsys"
	"kubevirt.io/kubevirt/pkg/network/link"
	"kubevirt.io/kubevirt/pkg/network/namescheme"
	"kubevirt.io/kubevirt/pkg/network/setup/netpod"
)

// port is the place of one interface of the guest in a launcher pod.
type port struct {
	Network, Tap, MAC string
	// IPv6 is the pod's address. KubeVirt has no DHCP for it, so a guest's own configuration names it.
	IPv6 netip.Prefix
}

// servePod sets up bridges and tap devices in this network namespace, prints the ports, and serves DHCP
// until the standard input ends.
func servePod(instance *virtv1.VirtualMachineInstance) error {
	dir, err := os.MkdirTemp("", "machine")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	diskutils.MockDefaultOwnershipManager() // no user qemu has to read the files
	networks, interfaces := instance.Spec.Networks, instance.Spec.Domain.Devices.Interfaces
	err = netpod.NewNetPod(networks, interfaces, string(instance.UID), 0, 0, 0, netpod.NewState(progress{}, here{}),
		netpod.WithCacheCreator(files(dir)), netpod.WithNMStateAdapter(nmstate.New(nmstate.WithAdapter(kernel{})))).Setup()
	if err != nil {
		return err
	}
	var ports []port
	for i, network := range networks {
		ifname, handler := namescheme.GenerateHashedInterfaceName(network.Name), &driver.NetworkUtilsHandler{}
		bridge := link.GenerateBridgeName(ifname)
		offer, err := dhcp.NewBridgeConfigurator(files(dir), bridge, handler, ifname, interfaces, &interfaces[i], "").Generate()
		if err != nil {
			return err
		}
		p := port{Network: network.Name, Tap: link.GenerateTapDeviceName(ifname, network), MAC: offer.MAC.String()}
		p.IPv6, err = globalIPv6(ifname)
		if err := errors.Join(err, handler.StartDHCP(offer, bridge, nil)); err != nil {
			return err
		}
		ports = append(ports, p)
	}
	if err := json.NewEncoder(os.Stdout).Encode(ports); err != nil {
		return err
	}
	_, err = io.Copy(io.Discard, os.Stdin)
	return err
}

func globalIPv6(ifname string) (netip.Prefix, error) {
	l, err := netlink.LinkByName(ifname)
	if err != nil {
		return netip.Prefix{}, err
	}
	addrs, err := netlink.AddrList(l, netlink.FAMILY_V6)
	for _, a := range addrs {
		if a.IP.IsGlobalUnicast() {
			return netip.ParsePrefix(a.IPNet.String())
		}
	}
	return netip.Prefix{}, err
}

// kernel is KubeVirt's access to the kernel, without SELinux.
type kernel struct {
	virtnetlink.NetLink
	procsys.ProcSys
}

// LinkAdd makes an empty bridge where the kernel has no dummy links. KubeVirt parks addresses on it.
func (kernel) LinkAdd(l netlink.Link) error {
	err := netlink.LinkAdd(l)
	if l.Type() == "dummy" && errors.Is(err, unix.EOPNOTSUPP) {
		return netlink.LinkAdd(&netlink.Bridge{LinkAttrs: *l.Attrs()})
	}
	return err
}

func (kernel) AddTapDeviceWithSELinuxLabel(name string, _, _, _, _ int) error {
	return ip("tuntap", "add", name, "mode", "tap")
}

// files is a directory for the files that virt-handler leaves to virt-launcher.
type files string

func (dir files) New(path string) *cache.Cache {
	return cache.CacheCreator{}.New(filepath.Join(string(dir), strings.Replace(path, "/self/", "/0/", 1)))
}

// progress has the networks that are set up.
type progress map[string]cache.PodIfaceState

func (p progress) Read(network string) (cache.PodIfaceState, error) { return p[network], nil }

func (p progress) Write(network string, state cache.PodIfaceState) error {
	p[network] = state
	return nil
}

func (p progress) Delete(network string) error {
	delete(p, network)
	return nil
}

// here is the network namespace of this process.
type here struct{}

func (here) Do(f func() error) error { return f() }
