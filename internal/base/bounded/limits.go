package bounded

import (
	"errors"
	"fmt"
	"time"
)

// These constants limit what is decoded. A value is a member of a JSON object, or an element of a list. Values
// are counted because an element of two bytes can become a struct of hundreds.
const (
	// TextBytes and TextValues limit an annotation or a CNI configuration.
	TextBytes  = 262144
	TextValues = 16384
	// YAMLBytes and YAMLAliases limit a text in YAML, in which each alias can double the size.
	YAMLBytes   = 1024
	YAMLAliases = 4
	// ReviewedValues limits an object that the webhook is asked about.
	ReviewedValues = 32768
	// ObjectValues limits an object that is read as JSON, such as a virtual machine.
	ObjectValues = 131072
)

// These constants limit what a pod or a workload asks for.
const (
	// Interfaces limits the interfaces that an annotation lists.
	Interfaces = 256
	// NameBytes limits the name of a network or a link. No object has a longer name.
	NameBytes = 253
	// PoolNames limits a list of pools. Patterns and PatternBytes limit its names with wildcards, each of which
	// is compared with all pools.
	PoolNames    = 1024
	Patterns     = 32
	PatternBytes = 1024
	// Routes limits the routes of a pod's annotation.
	Routes = 1024
	// Ranges limits the ranges and exclusions of a network's "ipam" by which addresses are chosen.
	Ranges = 1024
	// Labels limits the labels of a pod that are compared with selectors.
	Labels = 256
	// ReportedAddresses and ReportedPerInterface limit the addresses that count in Multus' network status.
	ReportedAddresses    = 1024
	ReportedPerInterface = 16
	// PlacedInterfaces and AffinityBytes limit a pod that gets node affinity. The bytes are those of its own
	// required terms, once for each term that they are combined with.
	PlacedInterfaces = 64
	AffinityBytes    = 262144
	// SubnetInterfaces limits the interfaces for which a workload names subnets.
	SubnetInterfaces = 64
	// AutomaticPools limits the pools of one namespace in one subnet, because every agent caches all pools.
	AutomaticPools = 4096
	// ListedJobs limits the Jobs that an automatic pool lists.
	ListedJobs = 64
)

// These constants limit what Holdfast spends on the objects of a namespace.
const (
	// NamedAddresses limits the static addresses that are kept for one workload.
	NamedAddresses = 1024
	// CheckedBlocks limits the blocks that the webhook reads for the static addresses of one workload.
	CheckedBlocks = 512
	// NetworkReads limits the networks that are read one by one for a warning or a count.
	NetworkReads = 64
	// WorkTime limits the computing for a warning or a count, whose cost is a product of numbers of objects.
	WorkTime = 1 * time.Second
	// CachedBytes limits a network or a selector that stays in a cache.
	CachedBytes = 16384
	// PageBytes limits a page of a list that has more than one object.
	PageBytes = 8388608
	// MessageBytes limits an event or a warning. LogBytes limits a value in the log, and the text of a refusal.
	MessageBytes = 2048
	LogBytes     = 16384
)

// These constants limit the Services that ask for EndpointSlices. Each counts something that the controller would
// otherwise multiply: a Service may need a watch, and its labels and ports are copied into each of its slices.
const (
	Services               = 256
	ServiceSlices          = 256
	ServiceLabels          = 64
	ServicePorts           = 256
	ServiceAnnotationBytes = 8192
)

// These constants limit NetworkPolicies, whose rules every node may have to hold. Nothing beyond a limit is allowed.
const (
	// PolicyBytes limits the spec of a policy.
	PolicyBytes = 65536
	// PolicyTerms limits the pairs of a peer and a port in the policies of a namespace.
	PolicyTerms = 4096
	// OwnSelectors and WideSelectors limit the different selectors and named ports in the policies of a namespace: those
	// for its own pods, and all others.
	OwnSelectors  = 256
	WideSelectors = 64
	// PoliciesOfPod limits the policies that allow something to one interface in one direction.
	PoliciesOfPod = 64
	// NamedPorts limits the named ports of a pod.
	NamedPorts = 64
	// SetBytes limits the addresses of one selector, as text.
	SetBytes = 1000000
)

// Error says that a text or an object is beyond a limit.
type Error struct {
	limit int
	unit  string
}

// Error returns a clause that follows the name of the text or object.
func (e *Error) Error() string {
	return fmt.Sprintf("it has more than %d %s, which is Holdfast's limit", e.limit, e.unit)
}

// Check returns an [*Error] if count is above the limit. unit names what was counted, in the plural.
func Check(count, limit int, unit string) error {
	if count > limit {
		return &Error{limit, unit}
	}
	return nil
}

// IsExceeded reports whether err wraps an [*Error].
func IsExceeded(err error) bool {
	_, ok := errors.AsType[*Error](err)
	return ok
}
