package agentapi

import (
	"context"
	"log/slog"
	"net/netip"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/cni"
	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
	"github.com/holdfast-ipam/holdfast/internal/kube/daemon"
	"github.com/holdfast-ipam/holdfast/internal/kube/watch"
	"github.com/holdfast-ipam/holdfast/lease"
	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

// Features are the optional features of an agent.
type Features struct {
	PoolSources []selection.Source
	// New makes the features, once the agent has its parts.
	New func(*Parts) []Feature
}

// Feature is what an optional feature does on a node. It embeds [NoFeature], and implements what it needs.
type Feature interface {
	// Serve answers the feature's own clients, from the agent's start until ctx ends. An error ends the agent.
	Serve(ctx context.Context) error
	// Watch registers event handlers. It is called once, when the agent may assign addresses.
	Watch() error
	// Loops lists the work that runs from then on.
	Loops() []Loop
	// Resync is called each time the agent has compared its leases with the blocks.
	Resync()
	// Join is called once for each CNI ADD that the journal cannot answer. An error fails the ADD.
	Join(context.Context, Addition) (Joined, error)
	// Handle says how the plugins have to handle an interface of a known pod that has got these entries.
	Handle(context.Context, *cni.AddRequest, *selection.Pod, []lessee.Entry) (Handling, error)
	// Admit is the last step of each ADD, also of one that the journal answers. The pod may be nil then. An error fails the ADD.
	Admit(context.Context, *cni.AddRequest, *selection.Pod, []lessee.Entry) error
}

// Joined is what a feature brings to an ADD.
type Joined struct {
	// Part is nil if the feature has none in this ADD.
	Part Part
	// IPAMClaim is the one that the interface names, or the zero value.
	IPAMClaim selection.IPAMClaim
	// Profile is [selection.Input.Profile].
	Profile []string
}

// Handling says in which ways an interface differs from that of an ordinary pod.
type Handling struct {
	// ForGuest is set if a virtual machine takes the interface over, with its addresses.
	ForGuest bool
	// InUseElsewhere is set if another pod has the addresses on purpose, so that a probe would find it.
	InUseElsewhere bool
}

// Loop is work that runs until ctx ends. An error ends the agent.
type Loop func(ctx context.Context) error

// NoFeature is the [Feature] that does nothing.
type NoFeature struct{}

func (NoFeature) Serve(context.Context) error                    { return nil }
func (NoFeature) Watch() error                                   { return nil }
func (NoFeature) Loops() []Loop                                  { return nil }
func (NoFeature) Resync()                                        {}
func (NoFeature) Join(context.Context, Addition) (Joined, error) { return Joined{}, nil }
func (NoFeature) Handle(context.Context, *cni.AddRequest, *selection.Pod, []lessee.Entry) (Handling, error) {
	return Handling{}, nil
}

func (NoFeature) Admit(context.Context, *cni.AddRequest, *selection.Pod, []lessee.Entry) error {
	return nil
}

// Parts is what a feature may use of the agent.
type Parts struct {
	*daemon.Daemon
	Config *daemon.Config
	// Node is the name and UID under which Lessee leases.
	Node   lease.Node
	Lessee *lessee.Lessee

	// Socket is the path of the agent's socket. NodeNetwork is that of the container node-network, or empty without it.
	Socket, NodeNetwork string
	// NodeAddresses returns the node's addresses on its LANs, and PodCIDRs the networks of the cluster's own pods.
	NodeAddresses func() []netip.Prefix
	PodCIDRs      func() []string

	Pods       *Pods
	OwnNode    *OwnNode
	Namespaces watch.Informer[*metav1.PartialObjectMetadata]
	// Pools is not running yet while the features are made, so they can add indexes.
	Pools watch.Informer[*v2beta1.SpiderIPPool]

	// ReadEndpoint reads a SpiderEndpoint. AwaitedEndpoint returns it as the agent has last read it while it awaited its
	// first pod, or else an empty one. RewriteEndpoint queues a write of it.
	ReadEndpoint    func(ctx context.Context, namespace, name string) (lease.Endpoint, error)
	AwaitedEndpoint func(namespace, name string) *lease.Endpoint
	RewriteEndpoint func(namespace, name string)
	// UsePool counts a pool as in use on this node. ReconcileLeases lets the node lease what it lacks, and yield the rest.
	UsePool         func(name string)
	ReconcileLeases func()
	// Add and Del handle a request as if it had come from the CNI plugin.
	Add func(context.Context, *cni.AddRequest) (*cni.AddResult, error)
	Del func(context.Context, *cni.DelRequest) error
}

// Every returns the loop that runs a step periodically, and logs its errors.
func Every(period time.Duration, log *slog.Logger, name string, step func(context.Context) error) Loop {
	return func(ctx context.Context) error { return daemon.RunPeriodically(ctx, period, log, name, step) }
}
