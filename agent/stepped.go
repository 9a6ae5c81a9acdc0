package agent

import (
	"context"
	"net/netip"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/util/workqueue"

	"github.com/holdfast-ipam/holdfast/agent/internal/endpoints"
	"github.com/holdfast-ipam/holdfast/agent/internal/history"
	"github.com/holdfast-ipam/holdfast/cni"
	"github.com/holdfast-ipam/holdfast/crds/holdfast/v1alpha1"
	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/agentapi"
	"github.com/holdfast-ipam/holdfast/internal/kube/watch"
	"github.com/holdfast-ipam/holdfast/internal/network/nodenet"
	"github.com/holdfast-ipam/holdfast/lease"
	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

// Stepped is an agent that starts no goroutine of its own. Its caller feeds its caches, and runs each step of its
// loops. Package agent/sim decides their order so.
type Stepped struct {
	*Agent
	// [Stepped.Open] sets these fields.
	Node      lease.Node
	Lessee    *lessee.Lessee
	Endpoints *endpoints.Writer
	Recorder  *history.Recorder
	Features  []agentapi.Feature
}

// Surroundings take the place of the informers, and of what an agent reads from its host.
type Surroundings struct {
	Pods         watch.Informer[*corev1.Pod]
	Node         watch.Informer[*corev1.Node]
	Pools        watch.Informer[*v2beta1.SpiderIPPool]
	ReservedIPs  watch.Informer[*v2beta1.SpiderReservedIP]
	Namespaces   watch.Informer[*metav1.PartialObjectMetadata]
	Coordinators watch.Informer[*v2beta1.SpiderCoordinator]

	FindInSandboxes func(context.Context, []netip.Addr) ([]netip.Addr, error)
	WithdrawAddress func(context.Context, nodenet.Attachment) error
	// Boot differs for each boot of the node.
	Boot string
}

// Step returns a new agent as a stepped one.
func Step(a *Agent, s Surroundings) *Stepped {
	a.pods.Informer, a.ownNode.Informer, a.namespaces = s.Pods, s.Node, s.Namespaces
	a.pools.informer, a.pools.reservedIPs, a.coordinators = s.Pools, s.ReservedIPs, s.Coordinators
	a.findInSandboxes, a.nodeAddresses = s.FindInSandboxes, func() []netip.Prefix { return nil }
	a.netns.boot = s.Boot
	a.withdrawAddress = s.WithdrawAddress
	return &Stepped{Agent: a}
}

// ReadNode reads the agent's Node.
func (s *Stepped) ReadNode(ctx context.Context) (*corev1.Node, error) { return s.ownNode.Fetch(ctx) }

// Open gives the agent its journal. rebuilt is called when a new journal has all that a lost one had.
func (s *Stepped) Open(node lease.Node, disk lessee.Disk, isNew bool, rebuilt func() error, queue workqueue.TypedRateLimitingInterface[string]) error {
	s.node, s.journalIsNew, s.markJournalRebuilt = node, isNew, rebuilt
	err := s.initLessee(disk, queue)
	s.Node, s.Lessee, s.Endpoints, s.Recorder, s.Features = node, s.lessee, s.endpoints, s.assignments, s.features
	return err
}

// WatchBlocks takes the place of the informer of the node's blocks.
func (s *Stepped) WatchBlocks(blocks watch.Informer[*v1alpha1.IPBlock]) {
	s.blocks.informer, s.network.Blocks = blocks, blocks
}

// Start replays the journal if etcd was restored, loads the leases, and allows new assignments.
func (s *Stepped) Start(ctx context.Context) error {
	s.replay.run(ctx, s.journalIsNew)
	if err := s.loadLeases(ctx, s.journalIsNew); err != nil {
		return err
	}
	return s.becomeReady(ctx)
}

// Beat is one heartbeat. An error ends the agent.
func (s *Stepped) Beat(ctx context.Context) error {
	_, err := s.heartbeat.beat(ctx)
	return err
}

// These methods are the steps of the other loops.

func (s *Stepped) ReconcileLeases(ctx context.Context) error   { return s.leaseLoop.reconcile(ctx) }
func (s *Stepped) FindLeaks(ctx context.Context) error         { return s.leaks.check(ctx) }
func (s *Stepped) CheckDisk(ctx context.Context) error         { return s.disk.check(ctx) }
func (s *Stepped) WithdrawAddresses(ctx context.Context) error { return s.withdrawer.check(ctx) }
func (s *Stepped) ResyncBlocks(ctx context.Context) error      { return s.resyncBlocks(ctx) }
func (s *Stepped) LabelBlocks(ctx context.Context) error       { return s.network.UpdateBlockLabels(ctx) }

// These methods answer the requests on the socket.

func (s *Stepped) Add(ctx context.Context, q *cni.AddRequest) (*cni.AddResult, error) {
	return s.handleCNIAdd(ctx, q)
}

func (s *Stepped) Conflict(ctx context.Context, q *cni.ConflictRequest) (*cni.ConflictResult, error) {
	return s.handleIPConflictReport(ctx, q)
}

func (s *Stepped) Del(ctx context.Context, q *cni.DelRequest) error {
	_, err := s.handleCNIDel(ctx, q)
	return err
}

func (s *Stepped) GC(ctx context.Context, q *cni.GCRequest) error {
	_, err := s.handleCNIGC(ctx, q)
	return err
}

func (s *Stepped) Release(ctx context.Context, q *cni.ReleaseRequest) (*cni.ReleaseResult, error) {
	return s.handleManualAddressRelease(ctx, q)
}
