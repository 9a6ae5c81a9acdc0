// Package elected exposes the cluster's controllers under the names that the first releases used.
//
// Deprecated: the program is package controller, and its parts are internal.
package elected

import (
	"cmp"
	"context"
	"log/slog"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/rest"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/base/metrics"
	"github.com/holdfast-ipam/holdfast/internal/controller/admission"
	"github.com/holdfast-ipam/holdfast/internal/controller/fence"
	"github.com/holdfast-ipam/holdfast/internal/controller/gc"
	"github.com/holdfast-ipam/holdfast/internal/controller/multus"
	"github.com/holdfast-ipam/holdfast/internal/feature/machines"
	"github.com/holdfast-ipam/holdfast/internal/ipam/forecast"
	"github.com/holdfast-ipam/holdfast/internal/ipam/keep"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/daemon"
	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
	"github.com/holdfast-ipam/holdfast/internal/kube/restore"
	"github.com/holdfast-ipam/holdfast/internal/manager"
	"github.com/holdfast-ipam/holdfast/lease"
)

// Config is the configuration of the elected agent.
//
// Deprecated: it is internal to the controller.
type Config struct {
	Cluster                *cluster.Client
	Namespace              string
	Identity               string
	Preferred              bool
	History                *restore.History
	EnableStatefulSet      bool
	EnableKubevirtStaticIP bool
	StableOwners           *identity.StablePodOwnerKinds
	HoldDown               time.Duration
	Resync                 time.Duration
	CiliumConfigMap        string
	Survey                 time.Duration
	Rules                  admission.Rules
	Selection              forecast.Settings
	PluginNamespaces       string
	Webhook                bool
	Metrics                *metrics.Cluster
	Log                    *slog.Logger
}

// Duties are the controllers that the leader runs.
//
// Deprecated: they are internal to the controller.
type Duties struct{ controller *manager.Controller }

// New returns the controllers.
func New(c Config) *Duties {
	d := &daemon.Daemon{
		Options: daemon.Options{Namespace: c.Namespace, PodName: c.Identity}, Log: c.Log, Now: time.Now,
		History: c.History, Cluster: c.Cluster, Kube: c.Cluster.Kube(), Kinds: c.Cluster.Kinds(), Metrics: metrics.New("", metrics.NewWorkQueues()),
	}
	if d.History == nil {
		d.History = restore.New(restore.State{}, func(restore.State) error { return nil })
	}
	settings := daemon.DefaultConfig()
	settings.EnableIPv4, settings.EnableIPv6 = !c.Rules.NoIPv4, !c.Rules.NoIPv6
	settings.PodResourceInject = c.Rules.Inject
	settings.EnableStatefulSet, settings.EnableKubevirtStaticIP, settings.StableOwners = c.EnableStatefulSet, c.EnableKubevirtStaticIP, c.StableOwners
	settings.HoldDown.Duration, settings.GC.Interval.Duration = c.HoldDown, cmp.Or(c.Resync, settings.GC.Interval.Duration)
	settings.CiliumConfigMap = cmp.Or(c.CiliumConfigMap, settings.CiliumConfigMap)
	settings.PluginNamespaces = c.PluginNamespaces
	settings.ClusterNetwork, settings.SharedNamespaces = c.Selection.ClusterNetwork, c.Selection.SharedNamespaces
	return &Duties{manager.New(d, manager.Options{InAgent: !c.Preferred}, settings)}
}

// Run takes part in the leader election until ctx ends, and runs the controllers while this agent is the
// leader.
func (d *Duties) Run(ctx context.Context) error { return d.controller.Lead(ctx) }

// Window is the range of ordinals that a StatefulSet wants, [Start, Start+Replicas).
//
// Deprecated: it is internal to the agent.
type Window identity.StatefulSetOrdinals

// WindowOf returns the ordinals that the StatefulSet wants.
//
// Deprecated: it is internal to the agent.
func WindowOf(set *appsv1.StatefulSet) Window { return Window(identity.StatefulSetOrdinalsOf(set)) }

// Wants reports whether the ordinal lies in the window.
func (w Window) Wants(ordinal int32) bool { return identity.StatefulSetOrdinals(w).Wants(ordinal) }

// SplitPodName splits the name of a StatefulSet's pod into the name of the StatefulSet
// and the ordinal.
//
// Deprecated: it is internal to the agent.
func SplitPodName(pod string) (statefulSet string, ordinal int32, ok bool) {
	return identity.SplitStatefulSetPodName(pod)
}

// KindMachine is the kind of the identities of virtual machines.
//
// Deprecated: it is internal to the agent.
const KindMachine = identity.KindMachine

// MachineOf returns the name of the VirtualMachineInstance that the pod runs.
//
// Deprecated: it is internal to the agent.
func MachineOf(pod metav1.Object) (name string, ok bool) { return identity.VirtualMachineNameOf(pod) }

// Machine is the state of a virtual machine.
//
// Deprecated: it is internal to the agent.
type Machine gc.Owner

// FindMachine returns a function that looks up virtual machines for a [Collector].
//
// Deprecated: it is internal to the agent.
func FindMachine(client rest.Interface, held bool) func(ctx context.Context, namespace, name string) (Machine, error) {
	find := machines.OwnerKind(client, held, nil).Find
	return func(ctx context.Context, namespace, name string) (Machine, error) {
		m, err := find(ctx, namespace, name, true)
		return Machine(m), err
	}
}

// Collector removes the pins and endpoints that no identity needs any more.
//
// Deprecated: it is internal to the agent.
type Collector struct {
	// Cluster reads and writes the blocks and endpoints.
	Cluster lease.Cluster
	// StatefulSet returns the ordinals that a StatefulSet wants, or [lease.ErrNotFound].
	StatefulSet func(ctx context.Context, namespace, name string) (Window, error)
	// Machine looks up a virtual machine. If it is nil, the addresses of virtual machines are kept.
	Machine func(ctx context.Context, namespace, name string) (Machine, error)
	// Stateless is set if StatefulSets own no addresses.
	Stateless bool
}

func (c *Collector) collector() *gc.Collector {
	of := &gc.Collector{Cluster: c.Cluster, Stateless: c.Stateless}
	of.StatefulSet = func(ctx context.Context, namespace, name string) (keep.StatefulSet, error) {
		w, err := c.StatefulSet(ctx, namespace, name)
		return keep.StatefulSet{StatefulSetOrdinals: identity.StatefulSetOrdinals(w)}, err
	}
	if c.Machine != nil {
		find := func(ctx context.Context, namespace, name string, _ bool) (gc.Owner, error) {
			m, err := c.Machine(ctx, namespace, name)
			return gc.Owner(m), err
		}
		of.Kinds = []gc.OwnerKind{{Name: KindMachine, Find: find}}
	}
	return of
}

// Collected is the result of [Collector.Block].
//
// Deprecated: it is internal to the agent.
type Collected gc.BlockCleanupResult

// Block removes the pins of a block that no identity needs.
func (c *Collector) Block(ctx context.Context, name string, suspect func(lease.Pin) bool) (Collected, error) {
	done, err := c.collector().RemoveUnneededPins(ctx, name, suspect)
	return Collected(done), err
}

// Pod is the name of a pod.
//
// Deprecated: it is internal to the agent.
type Pod struct{ Namespace, Name string }

func convertPods[To, From ~struct{ Namespace, Name string }](pods []From) []To {
	var converted []To
	for _, p := range pods {
		converted = append(converted, To(p))
	}
	return converted
}

// Pointers removes from each pod's endpoint the addresses that are not pinned to that pod.
func (c *Collector) Pointers(ctx context.Context, pods []Pod) (waiting, failed []Pod, err error) {
	w, f, err := c.collector().CleanUpEndpoints(ctx, convertPods[gc.Pod](pods))
	return convertPods[Pod](w), convertPods[Pod](f), err
}

// Pointer removes from one pod's endpoint the addresses that are not pinned to that pod.
func (c *Collector) Pointer(ctx context.Context, namespace, pod string) (waits bool, err error) {
	return c.collector().CleanUpEndpoint(ctx, namespace, pod)
}

// Restore creates the endpoint of an identity again after a user has deleted it.
func (c *Collector) Restore(ctx context.Context, deleted lease.Endpoint) error {
	return c.collector().RecreateEndpoint(ctx, deleted)
}

// Fencer ends the leases of nodes that are gone.
//
// Deprecated: it is internal to the agent.
type Fencer fence.Fencer

// Fenced is the result of [Fencer.Fence].
//
// Deprecated: it is internal to the agent.
type Fenced fence.EndedLeasesReport

// Glance passes the cached Node of a lessee to the Fencer, and returns true if the node has just been found
// gone.
func (f *Fencer) Glance(lessee lease.Node, node *corev1.Node) (news bool) {
	return (*fence.Fencer)(f).ObserveNode(lessee, node)
}

// Fence ends the leases of a node in the named blocks, if it is gone.
func (f *Fencer) Fence(ctx context.Context, lessee lease.Node, blocks []string) (Fenced, error) {
	done, err := (*fence.Fencer)(f).Fence(ctx, lessee, blocks)
	return Fenced(done), err
}

// Definition holds the rendered fields of a NetworkAttachmentDefinition.
//
// Deprecated: it is internal to the agent.
type Definition multus.RenderedNetworkAttachment

// Render returns the NetworkAttachmentDefinition for a SpiderMultusConfig.
//
// Deprecated: it is internal to the agent.
func Render(smc *v2beta1.SpiderMultusConfig) (Definition, error) {
	d, err := multus.Render(smc)
	return Definition(d), err
}
