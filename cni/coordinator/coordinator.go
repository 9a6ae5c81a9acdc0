package coordinator

import (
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
	s, err := conf.fetchSettings(ctx, args)
	if err != nil || s.mode == modeDisabled {
		return conf, nil, err
	}
	return conf, s, nil
}

// fetchSettings fetches the cluster-wide settings from the agent, and merges them with the network's.
func (c *networkConfig) fetchSettings(ctx context.Context, args *skel.CmdArgs) (*interfaceSettings, error) {
	attachment := cni.Attachment{ContainerID: args.ContainerID, Interface: args.IfName}
	var err error
	if attachment.Pod, err = cni.ParsePod(args.Args); err != nil {
		return nil, err
	}
	client := &cni.Client{Socket: c.Socket, Patience: cni.AddPatience}
	cluster, err := client.Coordination(ctx, cni.CoordinationRequest{Attachment: attachment, Mode: c.Mode})
	if err != nil {
		return nil, cni.Printable(err, Failed)
	}
	return c.mergeSettings(cluster)
}

// connectPodToNode connects the pod's interface with the node, and returns the result to print.
func (c *networkConfig) connectPodToNode(ctx context.Context, s *interfaceSettings, args *skel.CmdArgs) (types.Result, error) {
	result, err := current.NewResultFromResult(c.PrevResult)
	if err != nil {
		return nil, types.NewError(types.ErrDecodingFailure, "invalid prevResult", err.Error())
	}
	node, pod, err := openNodeAndPod(args.Netns)
	if err != nil {
		return nil, err
	}
	defer node.close()
	defer pod.close()
	if err := setLinkUpIfExists(pod, args.IfName); err != nil {
		return nil, err
	}
	r := c.newPlanInput(s, args.ContainerID, args.IfName, result)
	p, err := c.planAndApply(&r, args.StdinData, node, pod)
	if err != nil {
		return nil, err
	}
	if err := announceAddresses(ctx, args, r.pod.link(args.IfName), result, p.misinformed); err != nil {
		return nil, err
	}
	if p.mac == "" {
		return c.PrevResult, nil
	}
	for _, i := range result.Interfaces {
		if i.Name == args.IfName && i.Sandbox != "" {
			i.Mac = p.mac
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
	p, err := r.lockNodeAndPlan(netns.LockShared, node, pod)
	if err != nil {
		return nil, err
	}
	hasTables := hasMasqueradeTables(conn, p.node.routes)
	if !hasTables {
		// The node may change while the ADD waits for the exclusive lock, so the ADD plans again.
		if p, err = r.lockNodeAndPlan(netns.Lock, node, pod); err != nil {
			return nil, err
		}
		hasTables = hasMasqueradeTables(conn, p.node.routes)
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

// lockNodeAndPlan takes the node's lock by calling lock, and returns the plan of an interface.
func (r *planInput) lockNodeAndPlan(lock func(ns.NetNS) error, node, pod *netnsHandle) (*interfacePlan, error) {
	if err := lock(node.netns); err != nil {
		return nil, err
	}
	return r.readSnapshotsAndPlan(node, pod)
}

// newPlanInput returns the input for planning an interface. The caller adds the snapshots of the pod's and the
// node's network namespace.
func (c *networkConfig) newPlanInput(s *interfaceSettings, container, ifName string, result *current.Result) planInput {
	r := planInput{interfaceSettings: s, containerID: container, network: c.Name, ifName: ifName}
	r.routeGateways, r.addressGateways = gatewaysFromResult(result, ifName)
	for _, gateway := range s.agentSettings.WithheldGateways {
		if _, hasDefaultRoute := r.routeGateways[familyOf(gateway)]; !hasDefaultRoute {
			r.routeGateways[familyOf(gateway)] = gateway
		}
	}
	return r
}

// readSnapshotsAndPlan reads the state of both namespaces and returns the plan of an interface.
func (r *planInput) readSnapshotsAndPlan(node, pod *netnsHandle) (p *interfacePlan, err error) {
	if r.pod, err = pod.readSnapshotWithoutNeighbours(); err != nil {
		return nil, fmt.Errorf("read the network state of the pod: %w", err)
	}
	if r.node, err = node.readSnapshotForPod(hostVethName(r.containerID), r.pod.link(r.firstNIC), r.pod.link(r.ifName)); err != nil {
		return nil, fmt.Errorf("read the network state of the node: %w", err)
	}
	return newPlan(*r)
}

// gatewaysFromResult returns an interface's gateways in a CNI result, by IP family. The map ofDefaultRoutes
// holds the gateways of the default routes. The map ofAddresses holds the gateways listed with the addresses.
func gatewaysFromResult(result *current.Result, ifName string) (ofDefaultRoutes, ofAddresses map[ipFamily]netip.Addr) {
	ofDefaultRoutes, ofAddresses = make(map[ipFamily]netip.Addr), make(map[ipFamily]netip.Addr)
	for _, ip := range result.IPs {
		if i := ip.Interface; i != nil {
			inRange := *i >= 0 && *i < len(result.Interfaces)
			if !inRange || result.Interfaces[*i].Name != ifName {
				continue
			}
		}
		if gateway := addrFromNetIP(ip.Gateway); gateway.IsValid() && !ofAddresses[familyOf(gateway)].IsValid() {
			ofAddresses[familyOf(gateway)] = gateway
		}
	}
	for _, r := range result.Routes {
		to, ok := netipx.FromStdIPNet(&r.Dst)
		if !ok || to.Bits() != 0 {
			continue
		}
		f := familyOf(to.Addr())
		ofDefaultRoutes[f] = firstNonZero(addrFromNetIP(r.GW), ofAddresses[f])
	}
	return ofDefaultRoutes, ofAddresses
}

// setLinkUpIfExists sets the pod's interface up, unless it is missing.
func setLinkUpIfExists(pod *netnsHandle, ifName string) error {
	l, err := linkByNameOrNil(pod, ifName)
	if err != nil || l == nil {
		return err // newPlan reports a missing interface.
	}
	return pod.setLinkUp(new(linkFromNetlink(l)))
}

// openNodeAndPod opens the node's and the pod's namespaces.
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
	result, err := current.NewResultFromResult(c.PrevResult)
	if err != nil {
		return nil, types.NewError(types.ErrDecodingFailure, "invalid prevResult", err.Error())
	}
	node, pod, err := openNodeAndPod(args.Netns)
	if err != nil {
		return nil, err
	}
	defer node.close()
	defer pod.close()
	r := c.newPlanInput(s, args.ContainerID, args.IfName, result)
	p, err := r.readSnapshotsAndPlan(node, pod)
	if err != nil {
		return nil, err
	}
	return p.describeMissingConfig(node, pod)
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
	removeRequestFiles(listRequestFiles(RequestsDir(conf.Socket), func(f requestFile) bool { return f.containerID == args.ContainerID && f.ifName == args.IfName }))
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
