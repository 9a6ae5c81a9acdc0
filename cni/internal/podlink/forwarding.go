package podlink

import (
	"errors"

	"github.com/holdfast-ipam/holdfast/cni/internal/sysctl"
)

// stopForwarding turns forwarding off in the namespace of the calling thread. A new namespace has the IPv4 settings
// of its node, and with net.core.devconf_inherit_init_net those of IPv6 too.
//
// It is the switch for all interfaces that is turned off. If that stayed on, a pod that sets it would change nothing,
// and its interfaces would stay as they are.
func stopForwarding() error {
	const acceptRedirects = "ipv4/conf/all/accept_redirects"
	for _, family := range []string{"ipv4", "ipv6"} {
		all := sysctl.OfInterface(family, "all", "forwarding")
		isAllOn := isOn(all)
		if !isAllOn && !isOn(sysctl.OfInterface(family, "default", "forwarding")) {
			continue
		}
		refusesRedirects := family == "ipv4" && !isOn(acceptRedirects)
		var err error
		if !isAllOn {
			err = sysctl.Set(all, "1") // Only a change reaches the interfaces.
		}
		if err = errors.Join(err, sysctl.Set(all, "0")); refusesRedirects {
			err = errors.Join(err, sysctl.Set(acceptRedirects, "0")) // The kernel has turned it on with the change.
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// isOn is false for a sysctl that the kernel lacks.
func isOn(name string) bool {
	value, err := sysctl.Get(name)
	return err == nil && value != "0"
}
