package coordinator

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"strings"

	"github.com/containernetworking/cni/pkg/skel"
	"github.com/containernetworking/cni/pkg/types"
	current "github.com/containernetworking/cni/pkg/types/100"
	"github.com/containernetworking/plugins/pkg/ns"
	"github.com/vishvananda/netlink"
	"go4.org/netipx"
	"golang.org/x/sys/unix"

	"github.com/holdfast-ipam/holdfast/cni"
	"github.com/holdfast-ipam/holdfast/cni/internal/announce"
	"github.com/holdfast-ipam/holdfast/cni/internal/netns"
)

// Failed is the prefix of the plugin's error messages, except for errors in its configuration.
const Failed = "the coordinator failed: "

// Add implements ADD (CNI spec, section 2). It connects the pod with its node according to the coordinator's
// mode, and announces the interface's addresses on the link. It prints prevResult, updated with the
// interface's MAC address if that changed. Add can be repeated after a partial run. The errors of all CNI
// verbs are *types.Error.
func Add(ctx context.Context, args *skel.CmdArgs) error {
	ctx, cancel := context.WithTimeout(ctx, cni.AddTimeout)
	defer cancel()
	conf, s, err := loadSettings(ctx, "ADD", args)
	if err != nil {
		return err
	}
	if s == nil {
		if err := conf.announceIfDisabledByCluster(ctx, args); err != nil {
			return toCNIError(err)
		}
		return types.PrintResult(conf.PrevResult, conf.CNIVersion)
	}
	result, err := conf.connectPodToNode(ctx, s, args)
	if err == nil {
		err = conf.runPortmap(ctx, "ADD", result)
	}
	if err != nil {
		return toCNIError(err)
	}
	return types.PrintResult(result, conf.CNIVersion)
}

// loadSettings decodes the network configuration and prevResult of an ADD or CHECK, and returns them with the
// interface's settings. The settings are nil if the mode is disabled.
func loadSettings(ctx context.Context, verb string, args *skel.CmdArgs) (*networkConfig, *interfaceSettings, error) {
	conf, err := parseConfig(args.StdinData)
	if err != nil {
		return nil, nil, err
	}
	if err := conf.parsePrevResult(verb); err != nil || conf.Mode == modeDisabled {
		return conf, nil, err
	}
	attachment := cni.Attachment{ContainerID: args.ContainerID, Interface: args.IfName}
	if attachment.Pod, err = cni.ParsePod(args.Args); err != nil {
		return nil, nil, err
	}
	agent := &cni.Client{Socket: conf.Socket, Patience: cni.AddPatience}
	cluster, err := agent.Coordination(ctx, cni.CoordinationRequest{Attachment: attachment, Mode: conf.Mode})
	if err != nil {
		return nil, nil, cni.Printable(err, Failed)
	}
	s, err := conf.mergeSettings(cluster)
	if err != nil || s.mode == modeDisabled {
		return conf, nil, err
	}
	if s.macPrefix != nil {
		if named, _ := cni.NamedMAC(args); named != nil { // An invalid one has failed an earlier plugin.
			s.macPrefix = nil
		}
	}
	return conf, s, nil
}

// connectPodToNode connects the pod's interface with the node, and returns the result to print.
func (c *networkConfig) connectPodToNode(ctx context.Context, s *interfaceSettings, args *skel.CmdArgs) (types.Result, error) {
	r, err := c.newPlanInput(s, args.ContainerID, args.IfName)
	if err != nil {
		return nil, err
	}
	node, pod, err := openNodeAndPod(args.Netns)
	if err != nil {
		return nil, err
	}
	defer node.close()
	defer pod.close()
	nic, err := linkByNameOrNil(pod, args.IfName)
	if err == nil && nic != nil { // The planner reports a missing interface.
		err = pod.setLinkUp(new(linkFromNetlink(nic)))
	}
	if err != nil {
		return nil, err
	}
	changesMAC := nic != nil && !bytes.HasPrefix(nic.Attrs().HardwareAddr, s.macPrefix)
	if changesMAC {
		if err := c.endProbe(ctx, args, r.result); err != nil {
			return nil, err
		}
	}
	p, err := c.planAndApply(&r, args.StdinData, node, pod)
	if err == nil && !changesMAC {
		err = c.endProbe(ctx, args, r.result)
	}
	if err != nil {
		return nil, err
	}
	// Each address of the interface is announced, whichever IPAM has assigned it.
	if err := announce.Addresses(ctx, args, r.pod.link(args.IfName).globalIPs(), r.result, p.misinformed); err != nil {
		return nil, err
	}
	// The main plugin has noted the MAC address before it called the IPAM.
	mac, result := cmp.Or(p.mac.String(), r.pod.link(args.IfName).mac), c.PrevResult
	for _, i := range r.result.Interfaces {
		if i.Name == args.IfName && i.Sandbox != "" && i.Mac != mac && (i.Mac != "" || p.mac != nil) {
			i.Mac, result = mac, r.result
		}
	}
	return result, nil
}

// planAndApply plans the configuration of an interface and applies it. ADDs of different pods run side by side under
// the node's shared lock, because they only add to the rules and sets that all pods use. DEL, GC and [Upkeep] remove
// from those, and take the exclusive lock. So does an ADD that has to build the node's nftables table.
func (c *networkConfig) planAndApply(r *planInput, stdin []byte, node, pod *netnsHandle) (*interfacePlan, error) {
	conn, err := node.nftables()
	if err != nil {
		return nil, err
	}
	defer conn.close()               // Closing may wait for the kernel, so the locks are released first.
	if pod.inode() != node.inode() { // A second lock on the same namespace would wait forever.
		if err := netns.Lock(pod.netns); err != nil {
			return nil, err
		}
		defer netns.Unlock(pod.netns)
	}
	defer netns.Unlock(node.netns)
	var p *interfacePlan
	var hasTables bool
	// The node may change while an ADD that misses a table waits for the exclusive lock, so that ADD plans again.
	for _, lock := range []func(ns.NetNS) error{netns.LockShared, netns.Lock} {
		if err := lock(node.netns); err != nil {
			return nil, err
		}
		planner, err := r.readSnapshotsAndPlan(node, pod)
		if err != nil {
			return nil, err
		}
		p = planner.plan
		if hasTables = hasMasqueradeTables(conn, p.node.routes); hasTables {
			break
		}
	}
	if err := p.apply(node, pod, r.node, r.pod); err != nil {
		return nil, err
	}
	// The error is ignored, so that a pod can start even if the disk is full. Without its saved request, the
	// pod keeps its initial network configuration.
	_ = r.save(c.Socket, stdin, pod)
	if !hasTables {
		return p, node.syncMasqueradeAndRules()
	}
	return p, node.masqueradePod(conn, &netnsSnapshot{links: r.node.links, routes: p.node.routes})
}

// newPlanInput returns the input for planning an interface. The caller adds the snapshots of the pod's and the
// node's network namespace.
func (c *networkConfig) newPlanInput(s *interfaceSettings, container, ifName string) (planInput, error) {
	result, err := current.NewResultFromResult(c.PrevResult)
	if err != nil {
		return planInput{}, types.NewError(types.ErrDecodingFailure, "invalid prevResult", err.Error())
	}
	r := planInput{
		interfaceSettings: s, containerID: container, network: c.Name, ifName: ifName, result: result,
		routeGateways: make(map[ipFamily]netip.Addr), addressGateways: make(map[ipFamily]netip.Addr),
	}
	for ip := range announce.ConfigurationsOf(result, ifName) {
		if gateway := addrFromNetIP(ip.Gateway); gateway.IsValid() && !r.addressGateways[familyOf(gateway)].IsValid() {
			r.addressGateways[familyOf(gateway)] = gateway
		}
	}
	for _, route := range result.Routes {
		if to, ok := netipx.FromStdIPNet(&route.Dst); ok && to.Bits() == 0 {
			f := familyOf(to.Addr())
			r.routeGateways[f] = cmp.Or(addrFromNetIP(route.GW), r.addressGateways[f])
		}
	}
	for _, gateway := range s.agentSettings.WithheldGateways {
		if _, hasDefaultRoute := r.routeGateways[familyOf(gateway)]; !hasDefaultRoute {
			r.routeGateways[familyOf(gateway)] = gateway
		}
	}
	return r, nil
}

func (r *planInput) readSnapshotsAndPlan(node, pod *netnsHandle) (_ *interfacePlanner, err error) {
	if r.pod, err = pod.readSnapshotWithoutNeighbours(); err != nil {
		return nil, fmt.Errorf("read the network state of the pod: %w", err)
	}
	r.pod = r.pod.withoutLearned()
	if r.node, err = node.readSnapshotForPod(hostVethName(r.containerID), r.pod.link(r.firstNIC), r.pod.link(r.ifName)); err != nil {
		return nil, fmt.Errorf("read the network state of the node: %w", err)
	}
	return newPlanner(*r)
}

func openNodeAndPod(path string) (node, pod *netnsHandle, err error) {
	if node, err = openNode(); err != nil {
		return nil, nil, err
	}
	if pod, err = openPod(path); err != nil {
		node.close()
		return nil, nil, err
	}
	return node, pod, nil
}

// Check implements CHECK (CNI spec, section 2). Its error lists everything that
// an ADD configures and that is missing.
func Check(ctx context.Context, args *skel.CmdArgs) error {
	ctx, cancel := context.WithTimeout(ctx, cni.AddTimeout)
	defer cancel()
	conf, s, err := loadSettings(ctx, "CHECK", args)
	if err != nil || s == nil {
		return err
	}
	missing, err := conf.describeMissingConfig(s, args)
	if err != nil {
		return toCNIError(err)
	}
	if len(missing) > 0 {
		return types.NewError(types.ErrInternal, fmt.Sprintf("%s of the pod lacks %s", args.IfName, strings.Join(missing, "; ")),
			"it was removed after the pod's start: recreate the pod to restore it")
	}
	return toCNIError(conf.runPortmap(ctx, "CHECK", conf.PrevResult))
}

func (c *networkConfig) describeMissingConfig(s *interfaceSettings, args *skel.CmdArgs) ([]string, error) {
	r, err := c.newPlanInput(s, args.ContainerID, args.IfName)
	if err != nil {
		return nil, err
	}
	node, pod, err := openNodeAndPod(args.Netns)
	if err != nil {
		return nil, err
	}
	defer node.close()
	defer pod.close()
	p, err := r.readSnapshotsAndPlan(node, pod)
	if err != nil {
		return nil, err
	}
	return p.plan.describeMissingConfig(node, pod)
}

// Del implements DEL (CNI spec, section 2). It removes the configuration of an
// ADD from the node. It needs no agent, pod or prevResult, and succeeds if
// there is nothing to remove.
//
// For the pod's first interface, it removes the veth pair, which it finds by
// the container ID; the kernel then removes the routes. For another interface,
// it removes only the routes to that interface's addresses, which it reads from
// the pod's namespace. If the namespace is gone, so are the routes.
func Del(args *skel.CmdArgs) error {
	conf, err := parseConfig(args.StdinData)
	if err != nil {
		// A DEL has to clean up even if the configuration is no longer valid.
		conf = &networkConfig{PodDefaultCniNIC: defaultFirstNICName, Socket: cni.DefaultSocket}
	}
	removeRequestFiles(RequestsDir(conf.Socket), func(f requestFile) bool { return f.containerID == args.ContainerID && f.ifName == args.IfName })
	ctx, cancel := context.WithTimeout(context.Background(), cni.AddTimeout)
	defer cancel()
	return toCNIError(errors.Join(conf.runPortmap(ctx, "DEL", nil), conf.removeConfigFromNode(args)))
}

// GC implements GC (CNI spec 1.1.0, section 2). It removes the veth pairs of all sandboxes of the network
// that are not in cni.dev/valid-attachments. It refuses a configuration without that list, because no sandbox
// is then known to be stale.
func GC(args *skel.CmdArgs) error {
	conf, err := parseConfig(args.StdinData)
	if err != nil {
		return err
	}
	if !conf.ValidAttachments.Given {
		return configError("GC needs the list cni.dev/valid-attachments, and the network configuration has none",
			"nothing was removed; a runtime without attachments must pass an empty list")
	}
	return toCNIError(conf.collectGarbage())
}

// Ready implements STATUS (CNI spec 1.1.0, section 2). It fails while the
// agent, which an ADD needs, is not ready.
func Ready(ctx context.Context, args *skel.CmdArgs) error {
	conf, err := parseConfig(args.StdinData)
	if err != nil || conf.Mode == modeDisabled {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, cni.AddTimeout)
	defer cancel()
	return (&cni.Client{Socket: conf.Socket, Patience: cni.AddPatience}).Ready(ctx)
}

// toCNIError converts an error to a CNI error, with advice for the user.
func toCNIError(err error) error {
	if err == nil {
		return nil
	}
	if cniErr, ok := errors.AsType[*types.Error](err); ok {
		return cniErr
	}
	advice := "the request is retried; if it keeps failing, read the kernel's log on this node"
	switch {
	case errors.Is(err, fs.ErrNotExist):
		advice = "the pod is gone, or the kernel of this node lacks a feature"
	case errors.Is(err, unix.EPERM):
		advice = "the container runtime must start the plugin as root, in the network namespace of the node"
	case errors.Is(err, unix.EOPNOTSUPP):
		advice = "the node's kernel lacks the driver, or the type of the interface does not support the setting: remove the setting"
	case errors.Is(err, netlink.ErrDumpInterrupted):
		advice = "the node's network configuration changes too often to be read; the request is retried"
	}
	return types.NewError(types.ErrInternal, Failed+err.Error(), advice)
}
