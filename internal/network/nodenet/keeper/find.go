package keeper

import (
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"

	"github.com/containernetworking/plugins/pkg/ns"
	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netns"
	"golang.org/x/sys/unix"

	"github.com/holdfast-ipam/holdfast/internal/network/nodenet"
)

// findAddresses reports which of the addresses are in the network namespaces of a directory.
func findAddresses(dir string, wanted []netip.Addr) nodenet.ProblemReport {
	files, err := os.ReadDir(dir)
	if err != nil {
		return nodenet.ProblemReport{Problems: []string{err.Error()}}
	}
	found := []netip.Addr{}
	for _, file := range files {
		addrs, err := listAddressesIn(filepath.Join(dir, file.Name()))
		if err != nil {
			return nodenet.ProblemReport{Problems: []string{fmt.Sprintf("list the addresses of sandbox %s: %v", file.Name(), err)}}
		}
		for _, a := range addrs {
			if addr, _ := netip.AddrFromSlice(a.IP); slices.Contains(wanted, addr.Unmap()) {
				found = append(found, addr.Unmap())
			}
		}
	}
	return nodenet.ProblemReport{Found: found}
}

// listAddressesIn returns the addresses of a network namespace, and none if it has ended.
func listAddressesIn(path string) ([]netlink.Addr, error) {
	namespace, err := ns.GetNS(path)
	_, missing := errors.AsType[ns.NSPathNotExistErr](err)
	if _, unmounted := errors.AsType[ns.NSPathNotNSErr](err); missing || unmounted {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	defer namespace.Close()
	pod, err := netlink.NewHandleAt(netns.NsHandle(namespace.Fd()), unix.NETLINK_ROUTE)
	if err != nil {
		return nil, err
	}
	defer pod.Close()
	return pod.AddrList(nil, netlink.FAMILY_ALL)
}
