package cni

import (
	"net/netip"
	"time"
)

// DefaultSocket is where the agent listens when a network configuration
// names no ipam_unix_socket_path.
const DefaultSocket = "/var/run/spidernet/spiderpool.sock"

// The paths of the agent's HTTP API on its unix socket. Requests and answers
// are JSON. A failed request is answered with a status of 400 or above and an
// [Error]. `curl --unix-socket` is a complete client:
//
//	curl --unix-socket /var/run/spidernet/spiderpool.sock http://holdfast/v1/status
//
// Requests are idempotent: the plugin or the runtime may repeat one after its
// answer was lost, and the same attachment gets the same answer. The agent
// answers 503 (Service Unavailable) while it starts or stops. The plugin then
// retries for [AddPatience] or [DelPatience] before it prints the Error. It
// prints the Error of any other status at once.
const (
	PathAdd      = "/v1/add"      // POST AddRequest: 200 AddResult
	PathConflict = "/v1/conflict" // POST ConflictRequest: 200 ConflictResult
	PathDel      = "/v1/del"      // POST DelRequest: 204
	PathCheck    = "/v1/check"    // POST CheckRequest: 204
	PathGC       = "/v1/gc"       // POST GCRequest: 204
	PathStatus   = "/v1/status"   // GET: 200 Status

	PathCoordination = "/v1/coordination" // POST CoordinationRequest: 200 Coordination

	// PathJournal answers GET with the entries of the node's journal, for
	// operators and tests. Their fields are those of lease.Entry.
	PathJournal = "/v1/journal"
)

// Timeouts of the plugin. What the agent itself waits for (a claim, a pod in
// its cache) must time out well before, or the plugin never reads the agent's
// error. The kubelet waits for a sandbox with all its interfaces for twice its
// runtimeRequestTimeout, four minutes by default.
const (
	// AddPatience is how long ADD, CHECK, GC, STATUS and the report of a
	// conflict are retried while no agent answers. An upgrade replaces the
	// agent's pod within this time, so pods that start meanwhile do not fail.
	AddPatience = 10 * time.Second
	// AddTimeout limits each of these requests, retries included.
	AddTimeout = 30 * time.Second
	// DelPatience and DelTimeout are the same for DEL. DelPatience is longer: a
	// DEL delays only the end of its own pod, and the runtime may not repeat
	// it, because Multus forgets an attachment after a failed DEL.
	DelPatience = 15 * time.Second
	DelTimeout  = 20 * time.Second
)

// AddFailed begins every message that says why a pod got no address. Users find
// it in the pod's events. The plugin adds it when no agent answers, the agent
// to the Message of its own Error.
const AddFailed = "spiderpool IP allocation error"

// Attachment names one interface of one pod sandbox.
type Attachment struct {
	// ContainerID is CNI_CONTAINERID, the sandbox and not a container in it.
	ContainerID string `json:"containerID"`
	// Interface is CNI_IFNAME, as the pod sees it.
	Interface string `json:"interface"`
	// Pod is the pod in CNI_ARGS. ADD requires it. In DEL and CHECK it may be
	// the zero value: container ID and interface identify the attachment.
	Pod Pod `json:"pod"`
}

// Pod is the pod that the runtime names in CNI_ARGS (K8S_POD_NAMESPACE,
// K8S_POD_NAME, K8S_POD_UID). UID is empty if the runtime does not pass it.
type Pod struct {
	Namespace string `json:"namespace"`
	Name      string `json:"name"`
	UID       string `json:"uid,omitempty"`
}

// AddRequest asks for the addresses of one interface (CNI spec, ADD).
type AddRequest struct {
	Attachment
	// Network is the "name" of the network configuration; GC names it again.
	Network string `json:"network"`
	// Plugin is the main plugin, such as macvlan; empty from plugins of earlier releases.
	Plugin string `json:"plugin,omitempty"`
	// Link is the master or the bridge in the configuration, with a dot and the VLAN ID if it
	// has one: ens192.120. It is empty if there is none, and from plugins of earlier releases.
	Link string `json:"link,omitempty"`
	// Netns is CNI_NETNS, the path of the sandbox's network namespace.
	Netns string `json:"netns,omitempty"`
	// DefaultIPv4Pools and DefaultIPv6Pools are default_ipv4_ippool and
	// default_ipv6_ippool of the network configuration. They apply if neither
	// the pod nor its namespace names a pool.
	DefaultIPv4Pools []string `json:"defaultIPv4Pools,omitempty"`
	DefaultIPv6Pools []string `json:"defaultIPv6Pools,omitempty"`
	// CleanGateway omits the default route from the result.
	CleanGateway bool `json:"cleanGateway,omitempty"`
	// Master is set if the configuration has match_master_subnet. Only pools of
	// a subnet in which the master has an address are used.
	Master *Master `json:"master,omitempty"`
	// Chosen are the addresses that the runtime asks for. The pod gets these, at
	// most one of each IP version, or an error that says why not.
	Chosen []netip.Addr `json:"chosen,omitempty"`
}

// Master is the node's interface below that of the pod: for an SR-IOV virtual
// function, the interface of its physical function.
type Master struct {
	Name string `json:"name"`
	// Addresses are the addresses of the interface, without link-local ones.
	Addresses []netip.Prefix `json:"addresses"`
}

// AddResult has the addresses and routes of an interface, IPv4 before IPv6.
type AddResult struct {
	Addresses []Address `json:"addresses"`
	Routes    []Route   `json:"routes,omitempty"`
	// LinkDetection tells the plugin to fail if the node's interface below that of
	// the pod is down or has no carrier.
	LinkDetection bool `json:"enableLinkDetection,omitempty"`
	// Machine is set if a virtual machine takes the interface over, so that the pod
	// itself need not send on it.
	Machine bool `json:"machine,omitempty"`
	// SameSubnet are the pod's other interfaces in the IPv4 subnet of this one.
	SameSubnet []string `json:"sameSubnet,omitempty"`
}

// Address is one address with its pool.
type Address struct {
	// Prefix is the address with the prefix length of the pool's subnet, as in
	// 10.6.168.101/16.
	Prefix netip.Prefix `json:"prefix"`
	// Gateway is the gateway of the pool, or the zero Addr if it has none.
	Gateway netip.Addr `json:"gateway,omitzero"`
	Pool    string     `json:"pool"`
	// ConflictDetection tells the plugin to probe whether another machine uses
	// the address, GatewayDetection whether Gateway answers, before the plugin
	// answers the runtime.
	ConflictDetection bool `json:"enableIPConflictDetection,omitempty"`
	GatewayDetection  bool `json:"enableGatewayDetection,omitempty"`
}

// Route is a route of the interface.
type Route struct {
	Destination netip.Prefix `json:"destination"`
	Gateway     netip.Addr   `json:"gateway,omitzero"`
}

// ConflictRequest reports that external hosts use addresses that
// the agent assigned to this attachment. The agent refuses a report about
// addresses of another sandbox.
type ConflictRequest struct {
	Attachment
	Conflicts []Conflict `json:"conflicts"`
}

// Conflict is an address that another machine uses.
type Conflict struct {
	Address netip.Addr `json:"address"`
	// MAC is the MAC address of that machine.
	MAC string `json:"mac"`
}

// ConflictResult is what the agent did with the addresses.
type ConflictResult struct {
	// SetAside is true if the addresses are quarantined. The next ADD of the
	// attachment then gets other ones. If it is false, the attachment keeps its
	// addresses and the ADD fails.
	SetAside bool `json:"setAside"`
	// Reason says why the attachment keeps its addresses.
	Reason string `json:"reason,omitempty"`
}

// DelRequest releases the addresses of an interface (CNI spec, DEL). It
// succeeds if there are none.
type DelRequest struct {
	Attachment
}

// CheckRequest asks whether the addresses are still assigned to the attachment
// (CNI spec, CHECK).
type CheckRequest struct {
	Attachment
	// Addresses are those of prevResult.
	Addresses []netip.Prefix `json:"addresses"`
}

// GCRequest lists the valid attachments of a network (CNI spec, GC). The agent
// releases the addresses of all its other attachments on this node.
type GCRequest struct {
	Network string            `json:"network"`
	Valid   []ValidAttachment `json:"valid"`
}

// ValidAttachment is an element of cni.dev/valid-attachments.
type ValidAttachment struct {
	ContainerID string `json:"containerID"`
	Interface   string `json:"interface"`
}

// Status says whether the agent can serve an ADD (CNI spec, STATUS).
type Status struct {
	Ready bool `json:"ready"`
	// Reason says why the agent is not ready.
	Reason string `json:"reason,omitempty"`
	// Node is the name of the agent's node.
	Node string `json:"node"`
	// Version is the agent's version.
	Version string `json:"version"`
}

// Error is an error of the agent. It has the fields of a CNI error result (CNI
// spec, "Error"), which the plugin prints unchanged.
type Error struct {
	Code    uint   `json:"code"`
	Message string `json:"msg"`
	Details string `json:"details,omitempty"`
}

// Error returns message and details on one line.
func (e *Error) Error() string {
	if e.Details == "" {
		return e.Message
	}
	return e.Message + ": " + e.Details
}
