package named

import (
	"context"
	"maps"
	"net/netip"
	"reflect"
	"slices"
	"sync"

	nadv1 "github.com/k8snetworkplumbingwg/network-attachment-definition-client/pkg/apis/k8s.cni.cncf.io/v1"

	"github.com/holdfast-ipam/holdfast/internal/controller/reconcile"
	"github.com/holdfast-ipam/holdfast/internal/ipam/forecast"
	"github.com/holdfast-ipam/holdfast/internal/ipam/naming"
	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
	"github.com/holdfast-ipam/holdfast/internal/kube/application"
	"github.com/holdfast-ipam/holdfast/internal/kube/watch"
	"github.com/holdfast-ipam/holdfast/internal/kube/workloads"
	"github.com/holdfast-ipam/holdfast/lease"
)

// sources knows the objects that name addresses, and keeps nothing of any other.
type sources struct {
	// changed is called for each block in which a source has changed, and read when a kind is known for the first time.
	changed func(netip.Prefix)
	read    func()

	mu      sync.Mutex
	byKey   map[sourceKey]*naming.Source
	byBlock map[netip.Prefix]map[sourceKey]bool
	// unread has the kinds whose first list has not come.
	unread map[string]bool
}

// sourceKey identifies an object among those that one feed delivers.
type sourceKey struct{ feed, namespace, name string }

func newSources(changed func(netip.Prefix), read func()) *sources {
	return &sources{
		changed: changed, read: read,
		byKey: map[sourceKey]*naming.Source{}, byBlock: map[netip.Prefix]map[sourceKey]bool{}, unread: map[string]bool{},
	}
}

// put replaces what an object names. is is nil if it names nothing.
func (s *sources) put(key sourceKey, is *naming.Source) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.putLocked(key, is)
}

func (s *sources) putLocked(key sourceKey, is *naming.Source) {
	was := s.byKey[key]
	if reflect.DeepEqual(was, is) {
		return
	}
	for _, prefix := range blocksOf(was) {
		if delete(s.byBlock[prefix], key); len(s.byBlock[prefix]) == 0 {
			delete(s.byBlock, prefix)
		}
		s.changed(prefix)
	}
	if delete(s.byKey, key); is != nil {
		s.byKey[key] = is
	}
	for _, prefix := range blocksOf(is) {
		if s.byBlock[prefix] == nil {
			s.byBlock[prefix] = map[sourceKey]bool{}
		}
		s.byBlock[prefix][key] = true
		s.changed(prefix)
	}
}

func blocksOf(source *naming.Source) (prefixes []netip.Prefix) {
	if source != nil {
		for _, addr := range source.Addrs {
			prefixes = append(prefixes, lease.BlockOf(addr))
		}
	}
	return slices.Compact(prefixes)
}

type putFunc = func(sourceKey, *naming.Source)

// replace sets all sources of a kind, which is known from then on. No other change comes between the calls of list.
func (s *sources) replace(kind string, list func(putFunc)) {
	s.mu.Lock()
	listed := map[sourceKey]bool{}
	list(func(key sourceKey, source *naming.Source) {
		s.putLocked(key, source)
		listed[key] = true
	})
	for key := range s.byKey {
		if key.feed == kind && !listed[key] {
			s.putLocked(key, nil)
		}
	}
	isFirst := s.unread[kind]
	delete(s.unread, kind)
	s.mu.Unlock()
	if isFirst {
		s.read()
	}
}

// isUnread reports whether objects may be unknown that name addresses for a kind of workload. A ReplicaSet does so for its parent.
func (s *sources) isUnread(kind string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.unread[kind] || s.unread["ReplicaSet"]
}

func (s *sources) inBlock(prefix netip.Prefix) (all []*naming.Source) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for key := range s.byBlock[prefix] {
		all = append(all, s.byKey[key])
	}
	return all
}

func (s *sources) blocksWithin(subnet netip.Prefix) []netip.Prefix {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.DeleteFunc(slices.Collect(maps.Keys(s.byBlock)), func(prefix netip.Prefix) bool { return !subnet.Overlaps(prefix) })
}

// watch returns the loops that fill the sources. It has to be called before the shared caches run.
func (s *sources) watch(t reconcile.Term, c Config) (feeds []reconcile.Loop, err error) {
	for _, kind := range naming.Kinds(c.Machines) {
		if c.WatchesAllKinds || kind.Kind == "StatefulSet" {
			s.unread[kind.Kind] = true
			feeds = append(feeds, func(ctx context.Context) { s.followKind(ctx, t, kind) })
		}
	}
	followNetworks, err := s.watchNetworks(t.Networks)
	return append(feeds, followNetworks), err
}

func (s *sources) followKind(ctx context.Context, t reconcile.Term, kind application.Kind) {
	keyOf := func(o *workloads.Object) sourceKey { return sourceKey{kind.Kind, o.Namespace, o.Name} }
	sourceOf := func(o *workloads.Object) *naming.Source {
		source, _ := o.Digest(func() any { return naming.SourceOfTemplate(kind, o, o.Fields().Value) }).(*naming.Source)
		return source
	}
	client := workloads.Client{REST: t.Cluster.Kube().REST(), Kind: kind, OnMissing: func() { s.replace(kind.Kind, func(putFunc) {}) }}
	watch.StreamToFeed(ctx, client, &workloads.Object{}, watch.Feed[*workloads.Object]{
		Slim:   func(o *workloads.Object) { sourceOf(o) },
		Put:    func(o *workloads.Object) { s.put(keyOf(o), sourceOf(o)) },
		Remove: func(o *workloads.Object) { s.put(keyOf(o), nil) },
		Replace: func(listed []*workloads.Object) {
			s.replace(kind.Kind, func(put putFunc) {
				for _, o := range listed {
					put(keyOf(o), sourceOf(o))
				}
			})
		},
	})
}

// watchNetworks follows the networks whose configuration names the address of their pod.
func (s *sources) watchNetworks(networks *reconcile.Networks) (reconcile.Loop, error) {
	sourceOf := reconcile.Digest(networks, func(n *nadv1.NetworkAttachmentDefinition) *naming.Source {
		network, _ := forecast.ParseNetwork("", n.Spec.Config) // An invalid network names nothing.
		if network.IPAM != forecast.OwnIPAM {
			return nil
		}
		addrs := slices.Concat(network.Config.Ranges.Static(), selection.ParseStaticAddresses(network.StaticAddresses))
		slices.SortFunc(addrs, netip.Addr.Compare)
		return naming.NewSource(nadv1.SchemeGroupVersion.String(), naming.KindNetwork, n, selection.Listed{Addrs: addrs})
	})
	keyOf := func(n *reconcile.Network) sourceKey { return sourceKey{naming.KindNetwork, n.Namespace, n.Name} }
	s.unread[naming.KindNetwork] = true
	awaitList := func(ctx context.Context) {
		if watch.WaitForCacheSync(ctx, networks) {
			s.replace(naming.KindNetwork, func(put putFunc) { // The handler may not have seen them yet.
				for _, n := range networks.All() {
					put(keyOf(n), sourceOf(n))
				}
			})
		}
		<-ctx.Done()
	}
	return awaitList, networks.On(func(_, is *reconcile.Network) { s.put(keyOf(is), sourceOf(is)) }, func(was *reconcile.Network) { s.put(keyOf(was), nil) })
}
