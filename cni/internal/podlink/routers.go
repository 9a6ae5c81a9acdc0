package podlink

import (
	"errors"
	"io/fs"
	"slices"
	"strconv"

	"github.com/vishvananda/netlink"

	"github.com/holdfast-ipam/holdfast/cni/internal/netns"
	"github.com/holdfast-ipam/holdfast/cni/internal/sysctl"
)

// These are metrics of the IPv6 default routes that routers advertise. The lowest wins.
const (
	// DeclaredMetric is the kernel's default, for advertised routes and for those that a plugin adds.
	DeclaredMetric = 1024
	// BehindDeclared is for an interface with a default route of its own. At one metric, the two routes collide if they
	// have the same router: the plugin cannot add its route, or else the kernel drops each whole advertisement.
	BehindDeclared = DeclaredMetric + 1
	// LastResort is for an interface that has no address to send from.
	LastResort = 1 << 16
)

// RankRouters sets the metric of the default routes that an interface learns, unless it has a special one already.
// Linux before 5.12 has no such setting, and learns no default route there if isDispensable is set. The function must
// run in the pod's network namespace.
func RankRouters(ifName string, metric int, isDispensable bool) error {
	setting := sysctl.OfInterface("ipv6", ifName, "ra_defrtr_metric")
	present, err := sysctl.Get(setting)
	switch lacksSetting := errors.Is(err, fs.ErrNotExist); {
	case lacksSetting && isDispensable:
		return sysctl.SetIfPresent(sysctl.OfInterface("ipv6", ifName, "accept_ra_defrtr"), "0")
	case lacksSetting:
		return nil
	case present != strconv.Itoa(DeclaredMetric) && present != strconv.Itoa(BehindDeclared):
		return err
	}
	return sysctl.Set(setting, strconv.Itoa(metric))
}

// rankRouters applies [Settings.RouterMetric]. Before Linux 5.12, an interface that may be left as the pod's only way out
// goes on learning default routes. Its kernel does not ask for routers then, because their answer would collide with the
// declared route. The node's upkeep asks when the plugins have ended.
func (i *Interface) rankRouters(s Settings) error {
	if s.MayLoseDefaultRoute && !ranksRouters() {
		routes, err := netns.Dump(func() ([]netlink.Route, error) { return netlink.RouteList(nil, netlink.FAMILY_V6) })
		if err != nil {
			return err
		}
		if !slices.ContainsFunc(routes, func(r netlink.Route) bool { return r.Dst == nil || r.Dst.IP.IsUnspecified() }) {
			return sysctl.SetIfPresent(i.setting("ipv6", "router_solicitations"), "0")
		}
	}
	return RankRouters(i.Name, s.RouterMetric, true)
}

func ranksRouters() bool {
	_, err := sysctl.Get(sysctl.OfInterface("ipv6", "default", "ra_defrtr_metric"))
	return !errors.Is(err, fs.ErrNotExist)
}
