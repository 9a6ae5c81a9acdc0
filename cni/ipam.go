package cni

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/containernetworking/cni/pkg/skel"
	"github.com/containernetworking/cni/pkg/types"
	"github.com/containernetworking/cni/pkg/version"

	"github.com/holdfast-ipam/holdfast/cni/internal/announce"
	"github.com/holdfast-ipam/holdfast/cni/internal/podlink"
	"github.com/holdfast-ipam/holdfast/cni/internal/uplink"
)

// Versions returns the versions of the CNI specification that the plugins of this module support: 0.3.0,
// 0.3.1, 0.4.0, 1.0.0 and 1.1.0. Versions 0.1.0 and 0.2.0 are left out, because their results hold only one
// address of each IP family and no interfaces.
func Versions() version.PluginInfo {
	return version.VersionsStartingFrom("0.3.0")
}

// Add implements ADD (CNI spec, section 2). It requests the addresses of an interface from the agent and
// prints them in the CNI version of the configuration. Add first checks the node's link (link.go), prepares the
// pod's (prepare.go), and probes whether the addresses are in use (conflictprobe.go). All verbs return errors of type
// *types.Error. The messages of Add's errors contain [AddFailed].
func Add(ctx context.Context, args *skel.CmdArgs) error {
	conf, err := parseConfig(args.StdinData)
	if err != nil {
		return asAddError(err)
	}
	link := &podlink.Interface{Netns: args.Netns, Name: args.IfName}
	answer, err := conf.allocate(ctx, args, link, false)
	if err != nil {
		return asAddError(err)
	}
	// A virtual machine may still run on another node.
	if !answer.Machine && !conf.IPAM.hasCoordinator() {
		err = announce.Result(ctx, args, answer.Result())
	}
	// The plugin bridge turns IPv6 on by itself, after it has turned off the duplicate address detection for which it
	// would otherwise wait.
	if leavesIPv6Off := conf.Type == "bridge" && answer.hasIPv6(); err == nil && !leavesIPv6Off {
		err = link.ReleaseIPv6()
	}
	if err != nil {
		return asAddError(Printable(cmp.Or(macInUseError(err), err), ""))
	}
	cniVersion, err := new(version.ConfigDecoder).Decode(args.StdinData)
	if err != nil {
		return err
	}
	return types.PrintResult(answer.Result(), cniVersion)
}

// Allocate requests addresses as [Add] does, and passes them to configure instead of printing them. It is meant for a
// plugin that configures the interface itself. IPv6 may be off on the interface until configure has returned.
func Allocate(ctx context.Context, args *skel.CmdArgs, configure func(*AddResult) error) error {
	conf, err := parseConfig(args.StdinData)
	if err != nil {
		return asAddError(err)
	}
	link := &podlink.Interface{Netns: args.Netns, Name: args.IfName}
	answer, err := conf.allocate(ctx, args, link, true)
	if err != nil {
		return asAddError(err)
	}
	if err := configure(answer); err != nil {
		return err
	}
	return Printable(link.ReleaseIPv6(), "")
}

// asAddError makes the message of a *types.Error contain [AddFailed].
func asAddError(err error) error {
	if cause, ok := errors.AsType[*types.Error](err); ok && !strings.Contains(cause.Msg, AddFailed) {
		return types.NewError(cause.Code, AddFailed+": "+cause.Msg, cause.Details)
	}
	return err
}

func (c *networkConfig) allocate(ctx context.Context, args *skel.CmdArgs, podLink *podlink.Interface, derivesMachineMAC bool) (*AddResult, error) {
	pod, err := ParsePod(args.Args)
	if err != nil {
		return nil, err
	}
	master, err := c.masterForSubnetMatch()
	if err != nil {
		return nil, err
	}
	static, err := c.staticAddresses(args.Args)
	if err != nil {
		return nil, err
	}
	former, err := c.loadFormerSection(args.StdinData, len(static) > 0)
	if err != nil {
		return nil, err
	}
	wishes := linkWishes{ipam: c.IPAM, ifName: args.IfName, derivesMachineMAC: derivesMachineMAC, former: former}
	if wishes.namedMAC, err = NamedMAC(args); err != nil {
		return nil, err
	}
	isCleanGatewayImplied := c.IPAM.CleanGateway == nil && former.impliesCleanGateway(args.IfName)
	cleanGateway := cmp.Or(c.IPAM.CleanGateway, &isCleanGatewayImplied)
	ctx, cancel := context.WithTimeout(ctx, AddTimeout)
	defer cancel()
	link := uplink.Describe(args.StdinData, args.Netns, args.IfName)
	answer, err := addWithoutConflict(ctx, c.newAgentClient(AddPatience), AddRequest{
		ContainerID: args.ContainerID, Interface: args.IfName, Pod: pod,
		Network:             c.Name,
		Plugin:              c.Type,
		IsGateway:           link.IsGateway || link.IsDefaultGateway,
		Link:                c.parentNameWithVLAN(),
		Netns:               args.Netns,
		DefaultIPv4Pools:    c.IPAM.DefaultIPv4Pools,
		DefaultIPv6Pools:    c.IPAM.DefaultIPv6Pools,
		CleanGateway:        *cleanGateway,
		CleanGatewayImplied: isCleanGatewayImplied,
		Master:              master,
		Chosen:              append(static, former.ranges.Static()...),
		Ranges:              former.ranges,
		Routes:              former.competing,
	}, link, c.IPAM.CoordinatorIsNext, func(answer *AddResult) error { return wishes.prepare(podLink, answer) })
	if err != nil {
		return nil, Printable(former.explainStaticAddressError(err), "")
	}
	if err := former.applyTo(answer); err != nil {
		return nil, err // The runtime sends a DEL, which releases the addresses.
	}
	if len(answer.SameSubnet) > 0 {
		err = restrictARPToOwnAddresses(args.Netns, append(answer.SameSubnet, args.IfName))
	}
	return answer, Printable(err, "")
}

// Del implements DEL (CNI spec, section 2). It releases the addresses of an
// interface and succeeds if there are none.
//
// While no agent answers, Del fails with ErrTryAgainLater and the runtime retries: the pod stays Terminating
// until the agent is back. If Del succeeded instead, the address would stay assigned until the agent's own
// check found it, and the next pod of a StatefulSet would start while the journal still names the previous
// pod.
func Del(ctx context.Context, args *skel.CmdArgs) error {
	conf, err := parseConfig(args.StdinData)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, DelTimeout)
	defer cancel()
	request := DelRequest{Attachment: attachmentOf(args)}
	if request.Master = conf.requiredMaster(); request.Master != "" {
		request.Network = conf.Name
	}
	return Printable(conf.newAgentClient(DelPatience).Del(ctx, request), "")
}

// Check implements CHECK (CNI spec, section 2). It fails if the addresses in
// prevResult are no longer assigned to the interface.
func Check(ctx context.Context, args *skel.CmdArgs) error {
	conf, err := parseConfig(args.StdinData)
	if err != nil {
		return err
	}
	addresses, err := conf.prevResultAddresses(args.IfName)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, AddTimeout)
	defer cancel()
	err = conf.newAgentClient(AddPatience).Check(ctx, CheckRequest{Attachment: attachmentOf(args), Addresses: addresses})
	return Printable(err, "")
}

// GC implements GC (CNI spec 1.1.0, section 2). It releases the addresses of all attachments of the network
// that are not in cni.dev/valid-attachments. It refuses a configuration without that list, because no
// attachment is then known to be stale.
func GC(ctx context.Context, args *skel.CmdArgs) error {
	conf, err := parseConfig(args.StdinData)
	if err != nil {
		return err
	}
	if !conf.ValidAttachments.Given {
		return types.NewError(types.ErrInvalidNetworkConfig, "GC needs the list cni.dev/valid-attachments, and the network configuration has none",
			"no address was released; a runtime without attachments must pass an empty list")
	}
	request := GCRequest{Network: conf.Name, Valid: []ValidAttachment{}}
	for _, valid := range conf.ValidAttachments.List {
		request.Valid = append(request.Valid, ValidAttachment{ContainerID: valid.ContainerID, Interface: valid.IfName})
	}
	ctx, cancel := context.WithTimeout(ctx, AddTimeout)
	defer cancel()
	return Printable(conf.newAgentClient(AddPatience).GC(ctx, request), "")
}

// Ready implements STATUS (CNI spec 1.1.0, section 2). It fails while an ADD
// would fail. Like an ADD it waits for an agent that is being replaced, because
// containerd reports the node as NotReady when STATUS fails.
//
// The error code is 50 and not 51 (limited connectivity): running pods keep
// their network without an agent.
func Ready(ctx context.Context, args *skel.CmdArgs) error {
	conf, err := parseConfig(args.StdinData)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, AddTimeout)
	defer cancel()
	return conf.newAgentClient(AddPatience).Ready(ctx)
}

// Ready returns nil if the agent can serve an ADD. Otherwise it returns the *types.Error with which the CNI
// verb STATUS fails.
func (c *Client) Ready(ctx context.Context) error {
	status, err := c.Status(ctx)
	if cause, ok := errors.AsType[*Error](err); ok {
		code := types.ErrPluginNotAvailable
		if cause.Code == types.ErrLimitedConnectivity {
			code = cause.Code
		}
		return types.NewError(code, cause.Message, cause.Details)
	}
	if err != nil {
		return types.NewError(types.ErrPluginNotAvailable, err.Error(),
			"no pod can start on this node until it does: check that the agent's pod on this node is running, and read its log")
	}
	if !status.Ready {
		return types.NewError(types.ErrPluginNotAvailable,
			fmt.Sprintf("the Holdfast agent of node %s is not ready", status.Node), status.Reason)
	}
	return nil
}

func (c *networkConfig) newAgentClient(patience time.Duration) *Client {
	return &Client{Socket: c.IPAM.Socket, Patience: patience}
}

// attachmentOf returns the sandbox, interface and pod that a DEL or CHECK is about. If CNI_ARGS is invalid,
// the pod stays empty, because the container ID and the interface name suffice. An error here would make
// every retry of the DEL fail too.
func attachmentOf(args *skel.CmdArgs) Attachment {
	pod, _ := ParsePod(args.Args)
	return Attachment{ContainerID: args.ContainerID, Interface: args.IfName, Pod: pod}
}

// Printable converts an error of a [Client] to a CNI error that the plugin can print. An [Error] that the
// agent sent keeps its message. Any other message is preceded by prefix.
func Printable(err error, prefix string) error {
	if err == nil {
		return nil
	}
	if cause, ok := errors.AsType[*Error](err); ok {
		return types.NewError(cause.Code, cause.Message, cause.Details)
	}
	switch {
	case errors.Is(err, ErrNoAnswer):
		return types.NewError(types.ErrTryAgainLater, prefix+err.Error(),
			"the request is retried; if it keeps failing, check that the agent's pod on this node is running, read its log, and compare ipam_unix_socket_path with the agent's socket")
	case errors.Is(err, ErrNotUnderstood):
		return types.NewError(types.ErrDecodingFailure, prefix+err.Error(),
			"check which program listens on the socket, and restart the agent's pod on this node, which installs the plugin of its own version")
	default:
		return types.NewError(types.ErrInternal, prefix+err.Error(), "")
	}
}
