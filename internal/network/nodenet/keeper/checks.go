package keeper

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/holdfast-ipam/holdfast/internal/base/clock"
	"github.com/holdfast-ipam/holdfast/internal/base/host"
	"github.com/holdfast-ipam/holdfast/internal/network/nodenet"
)

const (
	// nodeCheckInterval is the longest time between two checks of the node's sysctls, rules and firewall.
	// minNodeCheckInterval is the shortest, which limits the cost of a program that keeps changing them.
	nodeCheckInterval, minNodeCheckInterval = 10 * time.Second, time.Second
	// repairReportedFor is how long the reports mention a repair, so that the agent cannot miss it.
	repairReportedFor = time.Minute
)

// nodeChecker looks for settings of the node that make pods lose packets. It corrects the settings that are
// Holdfast's, and reports the others.
type nodeChecker struct {
	Options
	kernel *netlink.Handle
	routes *routeManager
	// firewall is nil where the kernel has no nftables.
	firewall *firewall
	bridges  *bridgeFinder
	wake     chan struct{}
	// repairs holds the latest repair of each kind.
	repairs map[string]repair
	// clusterHasIPv6 is set if pods reach an IPv6 network through their node.
	clusterHasIPv6 atomic.Bool

	mu          sync.Mutex
	underlays   []nodenet.Underlay
	attachments []nodenet.Attachment
	findings    []finding
}

// finding is a cause of packet loss.
type finding struct {
	message string
	// isForwarding is set if the cause is that the node does not forward packets.
	isForwarding bool
}

// repair is a cause of packet loss that the checker has removed.
type repair struct {
	finding
	at time.Time
}

// newNodeChecker returns a checker for the caller's network namespace.
func newNodeChecker(o Options, routes *routeManager) (*nodeChecker, error) {
	kernel, err := netlink.NewHandle(unix.NETLINK_ROUTE)
	if err != nil {
		return nil, fmt.Errorf("connect to the kernel's routing: %w", err)
	}
	c := &nodeChecker{Options: o, kernel: kernel, routes: routes, wake: make(chan struct{}, 1), repairs: map[string]repair{}}
	c.bridges = &bridgeFinder{node: kernel, netnsDir: o.NetnsDir}
	c.firewall, _ = newFirewall()
	return c, nil
}

// apply stores the checker's part of a change from the agent, and adds the current findings to the report.
func (c *nodeChecker) apply(change nodenet.DesiredStateChange, report *nodenet.ProblemReport) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if cluster := change.Cluster; cluster != nil {
		networks := slices.Concat(cluster.PodCIDR, cluster.ServiceCIDR, cluster.HijackCIDR)
		c.clusterHasIPv6.Store(slices.ContainsFunc(networks, func(p netip.Prefix) bool { return p.Addr().Is6() }))
	}
	if change.Underlays != nil {
		c.underlays = change.Underlays
		clock.Wake(c.wake)
	}
	if change.Attachments != nil {
		c.attachments = change.Attachments
		clock.Wake(c.wake)
	}
	for _, f := range c.findings {
		if f.isForwarding {
			report.Forwarding = append(report.Forwarding, f.message)
		} else {
			report.Problems = append(report.Problems, f.message)
		}
	}
}

func (c *nodeChecker) run(ctx context.Context) error {
	defer c.kernel.Close()
	c.check()
	for clock.Sleep(ctx, minNodeCheckInterval, nil) && clock.Sleep(ctx, nodeCheckInterval-minNodeCheckInterval, c.wake) {
		c.check()
	}
	if c.firewall == nil {
		return nil
	}
	return c.firewall.conn.CloseLasting()
}

// check runs all checks once, and logs each new finding.
func (c *nodeChecker) check() {
	c.mu.Lock()
	underlays, attachments, known := c.underlays, c.attachments, c.findings
	c.mu.Unlock()
	var found []finding
	add := func(findings []finding, err error) {
		found = append(found, findings...)
		// A dump that changes have interrupted is repeated by the next check.
		if err != nil && !errors.Is(err, netlink.ErrDumpInterrupted) {
			found = append(found, finding{message: err.Error()})
		}
	}
	if c.ProcDir != "" {
		add(nil, c.retuneSysctls())
		add(nil, c.syncReturnRoute(underlays))
	}
	for _, family := range []int{netlink.FAMILY_V4, netlink.FAMILY_V6} {
		// A healthy node needs no dump of its routes, so the dump waits for its first use.
		routes := sync.OnceValues(func() (*podRouting, error) { return readPodRouting(c.kernel, family, c.routes.isRoutedAddress) })
		add(c.checkForwarding(family, routes))
		add(c.checkForeignRules(family, routes))
		add(c.checkFirewalld(family, routes, attachments))
	}
	add(nil, c.openFirewall(attachments))
	maps.DeleteFunc(c.repairs, func(_ string, r repair) bool { return time.Since(r.at) > repairReportedFor })
	for _, kind := range slices.Sorted(maps.Keys(c.repairs)) {
		found = append(found, c.repairs[kind].finding)
	}
	for _, f := range found {
		if !slices.Contains(known, f) {
			c.Print(f.message)
		}
	}
	c.mu.Lock()
	c.findings = found
	c.mu.Unlock()
}

// recordRepair adds a repair to the next reports. The message gets the time, so that the agent records each
// repair of the same kind as a new event.
func (c *nodeChecker) recordRepair(kind string, f finding) {
	now := time.Now()
	f.message = fmt.Sprintf("at %s UTC, %s", now.UTC().Format(time.TimeOnly), f.message)
	c.repairs[kind] = repair{f, now}
}

// retuneSysctls sets the sysctls of the container tune-node again, if the chart has that container.
func (c *nodeChecker) retuneSysctls() error {
	if !c.TuneSysctls {
		return nil
	}
	changed, err := host.TuneSysctls(c.ProcDir)
	if len(changed) > 0 {
		c.recordRepair("tuning", finding{message: "another program had changed the sysctls of spiderpoolAgent.tuneSysctlConfig, and Holdfast set " +
			strings.Join(changed, ", ") + " again: look in /etc/sysctl.d for other values"})
	}
	return err
}

// openFirewall accepts the packets of pods in the node's firewall.
func (c *nodeChecker) openFirewall(attachments []nodenet.Attachment) error {
	if c.firewall == nil {
		return nil
	}
	chains, err := c.firewall.addMissingRules(sync.OnceValue(func() []string { return c.bridges.findBridges(attachments) }))
	if len(chains) > 0 {
		c.recordRepair("firewall", finding{message: "the firewall dropped forwarded packets by default, and Holdfast accepted those of pods in the chain " +
			strings.Join(chains, ", ")})
	}
	return err
}
