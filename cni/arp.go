package cni

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/containernetworking/plugins/pkg/ns"

	"github.com/holdfast-ipam/holdfast/cni/internal/netns"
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
		file := func(ifname, name string) string { return filepath.Join("/proc/sys/net/ipv4/conf", ifname, name) }
		hasValue := func(ifname, name, value string) bool {
			text, _ := os.ReadFile(file(ifname, name))
			return string(text) == value+"\n"
		}
		set := func(ifname, name, value string) {
			if failed := os.WriteFile(file(ifname, name), []byte(value), 0); !errors.Is(failed, fs.ErrNotExist) {
				err = errors.Join(err, failed)
			}
		}
		for _, ifname := range interfaces {
			if !hasValue(ifname, "arp_ignore", "0") {
				continue
			}
			set(ifname, "arp_ignore", "1")
			set(ifname, "arp_announce", "2")
			if hasValue("all", "rp_filter", "1") || hasValue(ifname, "rp_filter", "1") {
				// Strict reverse path filtering would accept the subnet's packets on one interface only.
				set(ifname, "rp_filter", "2")
			}
		}
		return err
	})
}
