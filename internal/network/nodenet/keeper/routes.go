package keeper

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"sync"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/holdfast-ipam/holdfast/internal/network/nodenet"
)

const (
	// RouteProtocolNumber is the routing protocol number that marks the routes to pods of other nodes: `ip
	// route flush proto 73` removes them.
	RouteProtocolNumber = 73
	// routeMetric is the metric of the routes to pods of other nodes. It is higher than 1024, the kernel's
	// default for IPv6, so that these routes never collide with a local pod's route.
	routeMetric = 7300
	// hostBitsPerIPBlock is the number of host bits in a block of addresses. No route covers more than one block.
	hostBitsPerIPBlock = 4
	// maxRouteDumpRetries limits how often a route dump is repeated after concurrent changes have interrupted it.
	maxRouteDumpRetries = 10
	// maxReportedProblems limits the number of errors in a report.
	maxReportedProblems = 3
)

// routeManager maintains a node's routes to the pods of other nodes. The routes are in the main routing table
// and have their own protocol number.
//
// Foreign routes, which other programs have added, are never changed. If a foreign route other than the
// default route already covers a destination, the manager adds no route for it: the foreign route may belong
// to a tunnel, a routing daemon, or a network that the node is connected to.
//
// The ptp plugin adds a route to each pod of the node, and fails if a route with the same destination and
// metric exists. The manager's routes therefore have a higher metric than all usual routes.
type routeManager struct {
	kernel *netlink.Handle

	mu sync.Mutex
	// desired maps the destination of each route that the agent asks for to the address of the node that gets
	// the packets. It is nil until the agent has sent its routes.
	desired map[netip.Prefix]netip.Addr
	// foreign holds the routes of other programs, as last read from the kernel. report lists the problems
	// that were found with the desired routes.
	foreign *otherProgramsRoutes
	report  nodenet.ProblemReport
}

// newRouteManager returns a manager for the caller's network namespace. Routes that an earlier process
// installed stay untouched until the agent sends its routes.
func newRouteManager() (*routeManager, error) {
	kernel, err := netlink.NewHandle(unix.NETLINK_ROUTE)
	if err != nil {
		return nil, fmt.Errorf("connect to the kernel's routing: %w", err)
	}
	return &routeManager{kernel: kernel}, nil
}

// needsSyncAfterRouteChange reports whether the routes must be synced after a kernel route has changed. A
// sync is needed if the agent has asked for that route, or if it is another program's route to more than one
// address. A host route of another program counts only for an address that belongs to another node, because
// each pod of this node has such a route.
func (r *routeManager) needsSyncAfterRouteChange(destination netip.Prefix, protocol int) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	_, wanted := r.desired[destination]
	isDesired := wanted && protocol == RouteProtocolNumber
	isForeignNetwork := len(r.desired) > 0 && protocol != RouteProtocolNumber && !destination.IsSingleIP()
	via, _ := r.desiredNextHop(destination.Addr())
	_, wasTaken := r.report.Taken[destination]
	isForeignHost := protocol != RouteProtocolNumber && via.IsValid()
	return isDesired || isForeignNetwork || isForeignHost || wasTaken
}

// desiredNextHop returns the node to which the agent wants an address routed, and whether any desired route
// covers the address. The caller holds r.mu.
func (r *routeManager) desiredNextHop(addr netip.Addr) (via netip.Addr, wanted bool) {
	for bits := addr.BitLen(); bits >= addr.BitLen()-hostBitsPerIPBlock && !wanted; bits-- {
		via, wanted = r.desired[netip.PrefixFrom(addr, bits).Masked()]
	}
	return via, wanted
}

// isRoutedAddress reports whether an address belongs to the routed network.
func (r *routeManager) isRoutedAddress(addr netip.Addr) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	_, wanted := r.desiredNextHop(addr)
	return wanted
}

// restoreLostRoutes syncs the kernel's routes with the desired routes. It does nothing until the agent has
// sent its routes.
func (r *routeManager) restoreLostRoutes() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.desired == nil {
		return nil
	}
	err := r.syncKernelRoutes()
	if err != nil {
		r.report.Problems = []string{err.Error()}
	}
	return err
}

// apply installs and removes the routes of a change, and returns a report on all routes.
func (r *routeManager) apply(c nodenet.DesiredStateChange) nodenet.ProblemReport {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.desired == nil && !c.Whole && len(c.Put)+len(c.Remove) > 0 {
		return nodenet.ProblemReport{Problems: []string{"the connection does not begin with all routes"}}
	}
	if c.Whole {
		r.desired = make(map[netip.Prefix]netip.Addr, len(c.Put))
	}
	for _, route := range c.Put {
		r.desired[route.Destination] = route.Via
	}
	for _, destination := range c.Remove {
		delete(r.desired, destination)
	}
	var failed []error
	if c.Whole {
		failed = append(failed, r.syncKernelRoutes())
	} else {
		for _, route := range c.Put {
			failed = append(failed, r.installRoute(route))
		}
		for _, destination := range c.Remove {
			failed = append(failed, r.removeRoute(destination))
		}
	}
	report := r.report
	report.Taken, report.Problems = maps.Clone(report.Taken), slices.Clone(report.Problems)
	if err := errors.Join(failed...); err != nil {
		report.Problems = append(report.Problems, err.Error())
	}
	return report
}

// syncKernelRoutes adds, replaces and removes kernel routes until they match the desired routes. The caller holds
// r.mu.
func (r *routeManager) syncKernelRoutes() error {
	existing, err := r.readMainTable()
	if err != nil {
		return err
	}
	r.report = nodenet.ProblemReport{}
	var failed []error
	// Longer prefixes are installed first, so that no packet takes a wrong route between two steps.
	byLength := slices.SortedFunc(maps.Keys(r.desired), func(x, y netip.Prefix) int { return y.Bits() - x.Bits() })
	for _, destination := range byLength {
		route := r.toKernelRoute(nodenet.Route{Destination: destination, Via: r.desired[destination]})
		if route == nil {
			continue
		}
		if old := existing[destination]; old == nil || !isSameRoute(old, route) {
			failed = append(failed, r.replaceRoute(route))
		}
		delete(existing, destination)
	}
	for destination := range existing {
		failed = append(failed, r.removeRoute(destination))
	}
	r.reportForeignHostRoutes()
	failed = slices.DeleteFunc(failed, func(err error) bool { return err == nil })
	return errors.Join(failed[:min(len(failed), maxReportedProblems)]...)
}

// readMainTable reads the main routing table. It returns this package's routes, and stores the others in
// r.foreign. The caller holds r.mu.
func (r *routeManager) readMainTable() (map[netip.Prefix]*netlink.Route, error) {
	listed, err := r.kernel.RouteListFiltered(netlink.FAMILY_ALL, &netlink.Route{Table: unix.RT_TABLE_MAIN}, netlink.RT_FILTER_TABLE)
	for range maxRouteDumpRetries {
		if !errors.Is(err, netlink.ErrDumpInterrupted) {
			break
		}
		listed, err = r.kernel.RouteListFiltered(netlink.FAMILY_ALL, &netlink.Route{Table: unix.RT_TABLE_MAIN}, netlink.RT_FILTER_TABLE)
	}
	if err != nil {
		return nil, fmt.Errorf("list the routes of the node: %w", err)
	}
	existing := map[netip.Prefix]*netlink.Route{}
	r.foreign = &otherProgramsRoutes{}
	for i := range listed {
		destination, ok := destinationOf(&listed[i])
		switch {
		case !ok:
		case listed[i].Protocol == RouteProtocolNumber:
			existing[destination] = &listed[i]
		default:
			r.foreign.add(destination, &listed[i])
		}
	}
	return existing, nil
}

// toKernelRoute converts a route that the agent asks for to a kernel route. It returns nil if a route of
// another program covers the destination, or if this node has no route to route.Via. If packets will not go
// straight to route.Via, it notes that in r.report.
func (r *routeManager) toKernelRoute(route nodenet.Route) *netlink.Route {
	// The most specific route that covers all of the destination counts, except the default route and host routes.
	for covering, h := range r.foreign.Supernets(route.Destination) {
		if covering.Bits() > 0 && !covering.IsSingleIP() {
			r.reportForeignRoute(covering, h)
			return nil
		}
	}
	if !route.Via.IsValid() {
		return newKernelRoute(route.Destination, nil)
	}
	h, ok := r.foreign.Lookup(route.Via)
	if !ok {
		return nil
	}
	h.gateway = cmp.Or(h.gateway, route.Via) // Without a gateway, the other node is on one of this node's links.
	if i, known := slices.BinarySearchFunc(r.report.Apart, route.Via, netip.Addr.Compare); h.gateway != route.Via && !known {
		r.report.Apart = slices.Insert(slices.Clip(r.report.Apart), i, route.Via)
	}
	return newKernelRoute(route.Destination, &h)
}

// reportForeignHostRoutes adds to r.report each host route of another program that discards packets, or
// leads to a different node than the agent asks for. Such a route wins over this package's route.
func (r *routeManager) reportForeignHostRoutes() {
	for destination, h := range r.foreign.All() {
		leadsToLocalPod := !h.gateway.IsValid() && !h.discards
		if !destination.IsSingleIP() || leadsToLocalPod {
			continue
		}
		via, wanted := r.desiredNextHop(destination.Addr())
		if leadsElsewhere := h.discards || via != h.gateway; wanted && leadsElsewhere {
			r.reportForeignRoute(destination, h)
		}
	}
}

func (r *routeManager) reportForeignRoute(destination netip.Prefix, h nextHop) {
	how := ""
	if h.discards {
		how = ", which discards packets"
	} else if h.gateway.IsValid() {
		how = " via " + h.gateway.String()
	}
	if r.report.Taken == nil {
		r.report.Taken = map[netip.Prefix]string{}
	}
	r.report.Taken[destination] = fmt.Sprintf("%s%s, protocol %s", destination, how, h.protocol)
}

// installRoute adds or replaces the kernel route for a route that the agent asks for. If the route cannot be
// installed (see toKernelRoute), the old route to its destination is removed. The caller holds r.mu.
func (r *routeManager) installRoute(route nodenet.Route) error {
	if placed := r.toKernelRoute(route); placed != nil {
		return r.replaceRoute(placed)
	}
	return r.removeRoute(route.Destination)
}

func (r *routeManager) replaceRoute(route *netlink.Route) error {
	if err := r.kernel.RouteReplace(route); err != nil {
		return fmt.Errorf("make the route %s: %w", route, err)
	}
	return nil
}

// removeRoute removes the route of this package to a destination, if there is one.
func (r *routeManager) removeRoute(destination netip.Prefix) error {
	route := newKernelRoute(destination, nil)
	route.Type = unix.RTN_UNSPEC // The deletion matches a route of any type.
	if err := r.kernel.RouteDel(route); err != nil && !errors.Is(err, unix.ESRCH) {
		return fmt.Errorf("remove the route to %s: %w", destination, err)
	}
	return nil
}
