package cni

import (
	"errors"
	"io/fs"

	"github.com/containernetworking/plugins/pkg/ns"

	"github.com/holdfast-ipam/holdfast/cni/internal/netns"
	"github.com/holdfast-ipam/holdfast/cni/internal/sysctl"
)

// restrictARPToOwnAddresses makes interfaces of a pod that share a subnet answer ARP only for their own
// address. By default every interface answers for all addresses, and neighbours reach the pod through
// whichever answered first. It skips an interface that the main plugin has not created yet, or whose
// arp_ignore is already set.
func restrictARPToOwnAddresses(netnsPath string, interfaces []string) error {
	pod, err := netns.Open(netnsPath)
	if errors.Is(err, fs.ErrNotExist) {
		return nil // Some callers of an IPAM plugin have no network namespace.
	}
	if err != nil {
		return err
	}
	defer pod.Close()
	return pod.Do(func(ns.NetNS) (err error) {
		hasValue := func(ifname, setting, value string) bool {
			present, _ := sysctl.Get(sysctl.OfInterface("ipv4", ifname, setting))
			return present == value
		}
		for _, ifname := range interfaces {
			if !hasValue(ifname, "arp_ignore", "0") {
				continue
			}
			err = errors.Join(err,
				sysctl.SetIfPresent(sysctl.OfInterface("ipv4", ifname, "arp_ignore"), "1"),
				sysctl.SetIfPresent(sysctl.OfInterface("ipv4", ifname, "arp_announce"), "2"))
			if hasValue("all", "rp_filter", "1") || hasValue(ifname, "rp_filter", "1") {
				// Strict reverse path filtering would accept the subnet's packets on one interface only.
				err = errors.Join(err, sysctl.SetIfPresent(sysctl.OfInterface("ipv4", ifname, "rp_filter"), "2"))
			}
		}
		return err
	})
}
