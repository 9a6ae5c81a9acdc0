package autopools

import (
	"context"
	"maps"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/tools/cache"

	"github.com/holdfast-ipam/holdfast/internal/base/bounded"
	"github.com/holdfast-ipam/holdfast/internal/feature/subnets/subnetdemand"
	"github.com/holdfast-ipam/holdfast/internal/feature/subnets/subnetplan"
	"github.com/holdfast-ipam/holdfast/internal/kube"
	"github.com/holdfast-ipam/holdfast/internal/kube/application"
	"github.com/holdfast-ipam/holdfast/internal/kube/watch"
	stored "github.com/holdfast-ipam/holdfast/internal/kube/workloads"
)

const (
	indexBySubnet      = "subnet"
	indexByApplication = "application"
	indexByParent      = "parent"
	// workloadResync repeats the events about invalid annotations.
	workloadResync = 10 * time.Minute
)

// workloads caches the cluster's workloads and the labels of its namespaces. A workload without a subnet takes only
// its name and a few numbers.
type workloads struct {
	byKind     map[schema.GroupKind]watch.Informer[*subnetdemand.Workload]
	namespaces watch.Informer[*corev1.Namespace]
	// restored has the pods from a backup that have not started.
	restored watch.Informer[*subnetplan.RestoredPod]

	mu sync.Mutex
	// deleted holds the last version of each workload that named a subnet and was deleted lately.
	deleted map[application.ID]*subnetdemand.Workload
}

func newWorkloads(c *kube.Clients, settings *application.Settings) *workloads {
	w := &workloads{byKind: map[schema.GroupKind]watch.Informer[*subnetdemand.Workload]{}, deleted: map[application.ID]*subnetdemand.Workload{}}
	for _, kind := range settings.Kinds() {
		client := stored.Client{REST: c.REST(), Kind: kind}
		decode := func(o *stored.Object) *subnetdemand.Workload {
			return subnetdemand.DecodeFields(kind, o, o.Fields().Value)
		}
		w.byKind[kind.GroupKind()] = watch.NewDecodingInformer(client, &stored.Object{}, decode, watch.Options[*subnetdemand.Workload]{
			Resync: workloadResync, Indexers: cache.TypedIndexers[*subnetdemand.Workload]{
				indexBySubnet:      func(w *subnetdemand.Workload) ([]string, error) { return subnetsOf(w), nil },
				indexByApplication: shortenedID,
				indexByParent:      parentID,
			}})
	}
	w.namespaces = watch.New(c.Namespaces(), &corev1.Namespace{}, watch.Options[*corev1.Namespace]{
		Slim: func(n *corev1.Namespace) { n.ObjectMeta = bounded.NamespaceMeta(&n.ObjectMeta) },
	})
	w.restored = watch.NewDecodingInformer(c.Pods(metav1.NamespaceAll), &corev1.Pod{}, subnetplan.NewRestoredPod, watch.Options[*subnetplan.RestoredPod]{
		Narrow: func(o *metav1.ListOptions) {
			o.LabelSelector, o.FieldSelector = application.RestoreLabel, "status.phase!=Running"
		},
		Indexers: cache.TypedIndexers[*subnetplan.RestoredPod]{indexBySubnet: func(p *subnetplan.RestoredPod) ([]string, error) { return p.Subnets(), nil }},
	})
	return w
}

// subnetsOf returns the subnets that a workload names. The workload may be nil.
func subnetsOf(w *subnetdemand.Workload) (names []string) {
	if w != nil {
		for _, use := range w.Request.Uses {
			names = append(names, use.Subnet)
		}
	}
	return names
}

// shortenedID indexes the workloads whose application has another name. The cache's own key finds all others.
func shortenedID(w *subnetdemand.Workload) ([]string, error) {
	if id := w.ID(); id.Name != w.Name {
		return []string{id.Namespace + "/" + id.Name}, nil
	}
	return nil, nil
}

func parentID(w *subnetdemand.Workload) ([]string, error) {
	if w.Parent == (application.ID{}) {
		return nil, nil
	}
	return []string{w.Parent.IndexKey()}, nil
}

// run keeps the caches current until ctx ends. It calls synced whenever one of them has been filled.
func (w *workloads) run(ctx context.Context, synced func()) {
	informers := []cache.SharedInformer{w.namespaces, w.restored}
	for _, informer := range w.byKind {
		informers = append(informers, informer)
	}
	var wg sync.WaitGroup
	defer wg.Wait()
	for _, informer := range informers {
		wg.Go(func() { informer.RunWithContext(ctx) })
		wg.Go(func() {
			if watch.WaitForCacheSync(ctx, informer) {
				synced()
			}
		})
	}
}

// naming returns the workloads that name a subnet.
func (w *workloads) naming(subnet string) (all []*subnetdemand.Workload) {
	for _, informer := range w.byKind {
		if informer.HasSynced() {
			all = append(all, informer.By(indexBySubnet, subnet)...)
		}
	}
	return all
}

// find implements [subnetdemand.Catalog.FindWorkload].
func (w *workloads) find(id application.ID) (found *subnetdemand.Workload, known bool) {
	informer, ok := w.byKind[id.GroupKind()]
	if known = ok && informer.HasSynced(); known {
		key := id.Namespace + "/" + id.Name
		if shortened := informer.By(indexByApplication, key); len(shortened) > 0 {
			return shortened[0], true
		}
		if found, ok = informer.Get(key); ok {
			return found, true
		}
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.deleted[id], known
}

// membersOf implements [subnetdemand.Catalog.MembersOf].
func (w *workloads) membersOf(id application.ID) (members []*subnetdemand.Workload) {
	for _, informer := range w.byKind {
		members = append(members, informer.By(indexByParent, id.IndexKey())...)
	}
	return members
}

// namespaceLabels implements [subnetplan.State.NamespaceLabels].
func (w *workloads) namespaceLabels(name string) (map[string]string, bool) {
	if namespace, ok := w.namespaces.Get(name); ok {
		return namespace.Labels, true
	}
	return nil, false
}

func (w *workloads) rememberDeleted(last *subnetdemand.Workload) {
	deleted := *last
	deleted.DeletionTimestamp = new(metav1.Now())
	w.mu.Lock()
	defer w.mu.Unlock()
	w.deleted[last.ID()] = &deleted
	if last.Parent != (application.ID{}) && last.Kind == "ReplicaSet" { // It may have been the last to stand in.
		parent := deleted
		parent.Name, w.deleted[last.Parent] = last.Parent.Name, &parent
	}
}

// forgetDeleted drops the deleted workloads whose pools no longer wait for a restore.
func (w *workloads) forgetDeleted(now time.Time) {
	w.mu.Lock()
	defer w.mu.Unlock()
	maps.DeleteFunc(w.deleted, func(_ application.ID, deleted *subnetdemand.Workload) bool {
		return now.Sub(deleted.DeletionTimestamp.Time) > subnetplan.RestoreGrace
	})
}

// fetchWorkload returns a workload by a quorum read.
func fetchWorkload(ctx context.Context, c *kube.Clients, kind application.Kind, namespace, name string) (*subnetdemand.Workload, error) {
	o, err := stored.Client{REST: c.REST(), Kind: kind}.Get(ctx, namespace, name)
	if err != nil {
		return nil, err
	}
	return subnetdemand.DecodeFields(kind, o, o.Fields().Value), nil
}
