package node

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/spf13/pflag"
	"golang.org/x/sync/errgroup"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/util/wait"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/cache"
	"k8s.io/client-go/util/workqueue"

	"github.com/holdfast-ipam/holdfast/agent/internal/endpoints"
	"github.com/holdfast-ipam/holdfast/agent/internal/routing"
	"github.com/holdfast-ipam/holdfast/agent/journal"
	"github.com/holdfast-ipam/holdfast/cni"
	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/clock"
	"github.com/holdfast-ipam/holdfast/internal/daemon"
	"github.com/holdfast-ipam/holdfast/internal/kube/restore"
	"github.com/holdfast-ipam/holdfast/internal/kube/watch"
	"github.com/holdfast-ipam/holdfast/internal/metrics"
	"github.com/holdfast-ipam/holdfast/lease"
)

// startRetry is the pause between two tries to read the Node or its leases at start, and
// at most twice as long by jitter.
const startRetry = time.Second

// Options are the settings that differ between nodes and between starts.
type Options struct {
	daemon.Options
	// Socket is the path of the unix socket, Journal that of the journal. Files beside the
	// journal have what else outlives the agent.
	Socket  string
	Journal string
	// NetnsDir is the directory in which the runtime keeps the network namespaces of
	// sandboxes, at the same path as on the node; empty for none.
	NetnsDir string
	// NodeNetwork is the path of the unix socket of the container that changes the node's network;
	// empty for none.
	NodeNetwork string
	// DRANET is the path of the unix socket on which DRANET asks for addresses; empty for none.
	DRANET string
}

// Agent is the agent of one node: see the package comment.
type Agent struct {
	*daemon.Daemon
	options Options
	config  daemon.Config
	metrics *metrics.Node

	// Made by New.
	endpointView *endpoints.View
	pods         *pods
	pools        *pools
	demand       *demand
	surveys      *surveys
	nodes        *ownNode
	namespaces   *namespaces
	coordinators *coordinators
	leaks        *leaks
	ipamClaims   *ipamClaims
	netns        netnsDir

	// node is set by findNode.
	node lease.Node

	// Made by use, for the node.
	lessee    *lease.Lessee
	blocks    *blocks
	leases    *leaseLoop
	endpoints *endpoints.Writer
	network   *routing.Network

	// complete marks a lost journal as rebuilt.
	complete func() error
	// learned is set when the lessee knows the leases of this node.
	learned atomic.Bool
	// preparing counts the calls of prepare.
	preparing sync.WaitGroup
	// restating is set during [Agent.restate].
	restating atomic.Bool
	// unclaimed has the blocks in which the lessee has yet to lease addresses of this node's pods again.
	unclaimed blockList
}

// Run runs the agent until ctx ends, and returns nil then. It returns an error if the
// process has to restart, for example because the Node was deleted or replaced. If the API
// server was set back, Run starts the agent anew: see [Agent.restate].
func Run(ctx context.Context, rc *rest.Config, o Options, c daemon.Config, log *slog.Logger) error {
	o.History = o.Journal + ".history"
	return daemon.Run(ctx, rc, o.Options, log, func(ctx context.Context, d *daemon.Daemon) error {
		return New(d, o, c).Run(ctx, nil)
	})
}

// New returns an agent. Its caches are filled from [Agent.Run] on.
func New(d *daemon.Daemon, o Options, c daemon.Config) *Agent {
	a := &Agent{Daemon: d, options: o, config: c, metrics: metrics.NewNode(d.Metrics)}
	d.History.Use(d.Kube.Leases(d.Namespace), a.missesBlock)
	a.pods = newPods(d.Kube, d.NodeName)
	a.nodes = newOwnNode(d.Kube, d.NodeName)
	a.pools = newPools(d.Kinds, a.nodes.cached)
	a.surveys = newSurveys(d.Cluster, a.pools, c.Identities())
	a.demand = newDemand(a.pools, a.surveys.surveyor.IsSurveyed, d.Now)
	a.namespaces = newNamespaces(d.Metadata)
	a.coordinators = newCoordinators(d.Kinds)
	a.endpointView = endpoints.NewView(d.Cluster)
	a.leaks = newLeaks(d.Now, c.GC.Delay.Duration)
	a.ipamClaims = newIPAMClaims()
	a.netns = netnsDir(o.NetnsDir)
	return a
}

// Run runs the agent until ctx ends, or until it has to start anew. beside runs too, once the agent may
// assign addresses; nil for nothing.
func (a *Agent) Run(ctx context.Context, beside func(context.Context) error) error {
	if err := a.findNode(ctx); err != nil {
		return err
	}
	disk, fresh, err := journal.Open(a.options.Journal, a.node.UID)
	if err != nil {
		return err
	}
	if notice := disk.Notice(); notice != nil {
		a.Log.Warn("the old journal was set aside", "err", notice)
	}
	a.complete = disk.Complete
	err = a.work(ctx, disk, fresh, beside)
	return errors.Join(err, disk.Close())
}

// findNode finds out the UID of the Node: from its object, or from the journal if the API
// server cannot be reached. In the latter case the agent answers the pods that the journal
// knows, and assigns nothing new until a heartbeat has found the Node in order.
func (a *Agent) findNode(ctx context.Context) error {
	for {
		node, err := a.nodes.read(ctx)
		if err == nil {
			a.node = lease.Node{Name: node.Name, UID: string(node.UID)}
			return nil
		}
		if errors.Is(err, restore.ErrSetBack) {
			return err
		}
		if uid, unknown := journal.NodeUID(a.options.Journal); unknown == nil && !apierrors.IsNotFound(err) {
			a.Log.Warn("the API server cannot be reached: using the journal's node UID", "node", a.options.NodeName, "nodeUID", uid, "err", err)
			a.node = lease.Node{Name: a.options.NodeName, UID: uid}
			return nil
		}
		a.Log.Info("waiting for the Node object", "node", a.options.NodeName, "err", err)
		if !clock.Sleep(ctx, wait.Jitter(startRetry, 1), nil) {
			return fmt.Errorf("read node %s: %w", a.options.NodeName, err)
		}
	}
}

// use makes the lessee of the node's journal, and the parts that work with the lessee.
func (a *Agent) use(disk lease.Disk, endpointQueue workqueue.TypedRateLimitingInterface[string]) (err error) {
	a.lessee, err = lease.New(lease.Config{
		Node: a.node, Cluster: a.endpointView, Disk: a.metrics.Disk(disk), Now: a.Now, CoolDown: a.config.CoolDown.Duration,
	})
	if err != nil {
		return err
	}
	a.blocks = newBlocks(a.Cluster, a.node.UID)
	a.leases = &leaseLoop{
		lessee: a.lessee, demand: a.demand, now: a.Now, log: a.Log,
		rests: newEarlyRests(a.pods, a.netns, &a.config),
		wake:  make(chan struct{}, 1),
	}
	a.endpoints = endpoints.New(endpoints.Config{
		Node: a.node, Cluster: a.Cluster, View: a.endpointView, Lessee: a.lessee, Pods: a.pods.informer, DetailOf: a.pools.detailOf,
		Open: a.isOpen, InGroup: a.namespaces.namesGroup,
		Identities: a.config.Identities(), StickyOnly: a.config.Endpoints == daemon.EndpointsStatefulSet,
		Now: a.Now, Log: a.Log, Queue: endpointQueue,
	})
	a.network = routing.New(routing.Config{
		Socket: a.options.NodeNetwork, Routed: a.config.RoutedNetwork, Node: a.node, Nodes: a.nodes.informer,
		Lessee: a.lessee, Cluster: a.Cluster, Blocks: a.blocks.informer,
		Pools: a.pools.informer, Ranges: a.pools.ranges, Subnets: a.pools.subnets,
		Coordinators: a.coordinators.informer, Coordinator: a.coordinators.effective,
		Settings: func(sc *v2beta1.SpiderCoordinator) (*cni.Coordination, error) { return settings(sc, "auto") },
		Events:   a.Events, Log: a.Log,
	})
	return nil
}

// work starts all goroutines of the agent, and returns when they have ended.
func (a *Agent) work(ctx context.Context, disk lease.Disk, fresh bool, beside func(context.Context) error) error {
	if err := a.use(disk, endpoints.NewQueue()); err != nil {
		return err
	}
	defer a.endpoints.Queue.ShutDown()
	a.metrics.Watch(a.lessee)
	listener, err := listen(a.options.Socket)
	if err != nil {
		return err
	}
	group, ctx := errgroup.WithContext(ctx)
	group.Go(func() error { return a.serve(ctx, listener, a.socketHandler()) })
	group.Go(func() error { return a.serveDRANET(ctx) })
	group.Go(func() error { return a.Serve(ctx, a.ready) })
	for _, informer := range a.informers() {
		group.Go(func() error { informer.RunWithContext(ctx); return nil })
	}
	// Unlike the others, this cache need not be filled before the first ADD.
	group.Go(func() error { a.coordinators.informer.RunWithContext(ctx); return nil })
	group.Go(func() error { return a.network.Run(ctx) })
	group.Go(func() error { return a.heartbeat(ctx) })
	group.Go(func() error { return a.History.Run(ctx) })
	group.Go(func() error { return a.begin(ctx, group, fresh, beside) })
	err = group.Wait()
	a.preparing.Wait()
	return err
}

// informers are the caches that must be filled before an address is assigned.
func (a *Agent) informers() []cache.SharedIndexInformer {
	return []cache.SharedIndexInformer{
		a.pods.informer, a.pools.informer, a.pools.reserved,
		a.nodes.informer, a.namespaces.informer, a.blocks.informer,
	}
}

// begin makes the agent ready for new assignments, and starts its background work.
func (a *Agent) begin(ctx context.Context, group *errgroup.Group, fresh bool, beside func(context.Context) error) error {
	for _, informer := range a.informers() {
		if !watch.Synced(ctx, informer) {
			return nil // ctx has ended
		}
	}
	a.restate(ctx, fresh)
	if a.learnRetrying(ctx, fresh); ctx.Err() != nil {
		return nil
	}
	if err := a.start(ctx); err != nil {
		return err
	}
	group.Go(func() error { return a.leases.run(ctx) })
	group.Go(func() error { a.endpoints.Run(ctx); return nil })
	group.Go(func() error { return a.watchLeaks(ctx) })
	group.Go(func() error {
		return daemon.Every(ctx, lostPeriod, a.Log, "read blocks missing in the watch", a.findLost)
	})
	group.Go(func() error {
		return daemon.Every(ctx, migrationPeriod, a.Log, "take addresses back after a failed migration", a.takeBack)
	})
	group.Go(func() error { return a.keepIPAMClaims(ctx) })
	group.Go(func() error { return a.keepOwn(ctx) })
	group.Go(func() error { return a.reviewSettings(ctx) })
	group.Go(func() error { return a.network.KeepLabels(ctx) })
	group.Go(func() error { return a.History.Follow(ctx) })
	if beside != nil {
		group.Go(func() error { return beside(ctx) })
	}
	return nil
}

// learnRetrying calls learn until it succeeds. Meanwhile the agent answers the pods that
// the journal knows. If it ended instead, the kubelet would delay its restart by minutes.
func (a *Agent) learnRetrying(ctx context.Context, fresh bool) {
	for {
		err := a.learn(ctx, fresh)
		if err == nil || ctx.Err() != nil {
			return
		}
		a.Log.Warn("read the node's leases", "outcome", "retry", "err", err)
		clock.Sleep(ctx, wait.Jitter(startRetry, 1), nil)
	}
}

// start makes the agent ready after its caches are filled and its leases are known, and
// starts handling the events of its watches.
func (a *Agent) start(ctx context.Context) error {
	if _, err := a.beat(ctx); err != nil {
		return err
	}
	if err := a.watchBlocks(ctx); err != nil {
		return err
	}
	a.Log.Info("ready", "node", a.node.Name, "nodeUID", a.node.UID, "version", a.options.Version)
	if err := errors.Join(a.watchPods(ctx), a.watchPools()); err != nil {
		return err
	}
	a.demand.resume(a.lessee.Entries())
	a.leases.trigger()
	a.endpoints.Begin()
	return nil
}

// Flags adds a flag for each option that only agents have.
func (o *Options) Flags(f *pflag.FlagSet) {
	f.StringVar(&o.Socket, "socket", cni.DefaultSocket, "`path` of the unix socket for the CNI plugins")
	f.StringVar(&o.Journal, "journal", "/var/lib/holdfast/journal.db", "`path` of the journal, in a directory of the node that persists")
	f.StringVar(&o.NetnsDir, "netns-dir", "/var/run/netns", "`path` of the runtime's directory of network namespaces, the same as on the node; empty for none")
	f.StringVar(&o.DRANET, "dranet-socket", os.Getenv("HOLDFAST_DRANET_SOCKET"), "`path` of a unix socket for DRANET's --webhook-url, with the role node; empty for none [$HOLDFAST_DRANET_SOCKET]")
	f.StringVar(&o.NodeNetwork, "node-network", os.Getenv("HOLDFAST_NODE_NETWORK"), "`path` of the unix socket of the container that changes the node's network; empty for none [$HOLDFAST_NODE_NETWORK]")
}
