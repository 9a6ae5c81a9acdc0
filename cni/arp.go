package cni

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/containernetworking/plugins/pkg/ns"

	"github.com/holdfast-ipam/holdfast/cni/internal/netns"
)

// separate makes interfaces of a pod that share a subnet answer ARP only for their own address. By default each
// answers for all, and neighbours reach the pod by whichever was faster. It leaves out an interface that the main
// plugin has not made yet, and one with a setting of its own.
func separate(path string, interfaces []string) error {
	pod, err := netns.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil // some callers of an IPAM plugin have no network namespace
	}
	if err != nil {
		return err
	}
	defer pod.Close()
	return pod.Do(func(ns.NetNS) (err error) {
		file := func(ifname, name string) string { return filepath.Join("/proc/sys/net/ipv4/conf", ifname, name) }
		is := func(ifname, name, value string) bool {
			text, _ := os.ReadFile(file(ifname, name))
			return string(text) == value+"\n"
		}
		set := func(ifname, name, value string) {
			if failed := os.WriteFile(file(ifname, name), []byte(value), 0); !errors.Is(failed, fs.ErrNotExist) {
				err = errors.Join(err, failed)
			}
		}
		for _, ifname := range interfaces {
			if !is(ifname, "arp_ignore", "0") {
				continue
			}
			set(ifname, "arp_ignore", "1")
			set(ifname, "arp_announce", "2")
			if is("all", "rp_filter", "1") || is(ifname, "rp_filter", "1") {
				set(ifname, "rp_filter", "2") // a strict filter accepts packets of the subnet on one interface only
			}
		}
		return err
	})
}
