package cni

import (
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"slices"

	"github.com/containernetworking/cni/pkg/skel"
	"github.com/containernetworking/plugins/pkg/ns"

	"github.com/holdfast-ipam/holdfast/cni/internal/announce"
	"github.com/holdfast-ipam/holdfast/cni/internal/netns"
	"github.com/holdfast-ipam/holdfast/cni/internal/sysctl"
)

// announceAddresses makes the link learn the interface's addresses, whichever main plugin configures them. It does
// nothing for a virtual machine, which may still run on another node.
func announceAddresses(ctx context.Context, args *skel.CmdArgs, answer *AddResult) error {
	if answer.Machine {
		return nil
	}
	pod, err := netns.Open(args.Netns)
	if errors.Is(err, fs.ErrNotExist) {
		return nil // Some callers of an IPAM plugin have no network namespace.
	}
	if err != nil {
		return err
	}
	defer pod.Close()
	if err := pod.Do(func(ns.NetNS) error {
		// The pod works without these settings, so errors are ignored.
		_ = announce.LaterChanges(args.IfName)
		if slices.ContainsFunc(answer.Addresses, func(a Address) bool { return a.Prefix.Addr().Is6() && !a.Gateway.IsValid() }) {
			// Main plugins wait for duplicate address detection only if there is an IPv6 gateway. Without one,
			// the pod would be Ready for a second or two with an address that it cannot use yet, and nothing
			// would report a duplicate.
			_ = sysctl.Set(sysctl.OfInterface("ipv6", args.IfName, "accept_dad"), "0")
		}
		return nil
	}); err != nil || leavesAnnouncingToCoordinator(args.StdinData) {
		return err
	}
	return announce.Result(ctx, args, answer.Result())
}

// leavesAnnouncingToCoordinator reports whether a configuration has "announce": false in its section "ipam". The
// coordinator announces the addresses anyway, and knows the interface's final MAC address.
func leavesAnnouncingToCoordinator(conf []byte) bool {
	var keys struct{ IPAM struct{ Announce *bool } }
	return json.Unmarshal(conf, &keys) == nil && keys.IPAM.Announce != nil && !*keys.IPAM.Announce
}
