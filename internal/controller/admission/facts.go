package admission

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/validate/content"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/validation"
	apiwatch "k8s.io/apimachinery/pkg/watch"
	"k8s.io/client-go/tools/cache"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/base/bounded"
	"github.com/holdfast-ipam/holdfast/internal/ipam/forecast"
	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/ipamclaim"
	"github.com/holdfast-ipam/holdfast/internal/kube/watch"
)

// FactsReader reads the facts for the forecast of a new pod. It caches all pools, and the
// namespaces, networks and Nodes that pods have used recently. The caller must call [FactsReader.Run].
type FactsReader struct {
	client *cluster.Client
	// facts has what is the same for all pods.
	facts forecast.Facts
	// renderNetwork returns the CNI configuration that the controller renders from a SpiderMultusConfig.
	renderNetwork func(*v2beta1.SpiderMultusConfig) (string, error)
	pools         watch.Informer[*v2beta1.SpiderIPPool]
	namespaces    watchedObjects[metav1.PartialObjectMetadata]
	networks      watchedObjects[forecast.Network]
	nodes         watchedObjects[corev1.Node]
	// watches passes the caches' background work to Run, which starts and ends it.
	watches chan func(context.Context)
}

// Each of these indexes has the single key "", or none. They spare a pod the look at all pools.
const indexOfDefaultPools, indexOfLimitedPools = "default", "limited"

func indexPoolsThat(match func(*v2beta1.SpiderIPPool) bool) func(*v2beta1.SpiderIPPool) ([]string, error) {
	return func(pool *v2beta1.SpiderIPPool) ([]string, error) {
		if !match(pool) {
			return nil, nil
		}
		return []string{""}, nil
	}
}

// NewFactsReader returns a reader that has read nothing yet.
func NewFactsReader(client *cluster.Client, facts forecast.Facts, renderNetwork func(*v2beta1.SpiderMultusConfig) (string, error)) *FactsReader {
	r := &FactsReader{client: client, facts: facts, renderNetwork: renderNetwork, watches: make(chan func(context.Context))}
	r.pools = watch.New(client.Kinds().IPPools(), &v2beta1.SpiderIPPool{}, watch.Options[*v2beta1.SpiderIPPool]{Slim: func(p *v2beta1.SpiderIPPool) {
		p.Status = v2beta1.IPPoolStatus{Conditions: p.Status.Conditions, AllocatedIPCount: p.Status.AllocatedIPCount} // The list grows with the pods.
	}, Indexers: cache.TypedIndexers[*v2beta1.SpiderIPPool]{
		indexOfDefaultPools: indexPoolsThat(func(p *v2beta1.SpiderIPPool) bool { return p.Spec.Default }),
		indexOfLimitedPools: indexPoolsThat(forecast.LimitsNodes),
	}})
	r.namespaces.read, r.networks.read, r.nodes.read = r.readNamespace, r.readNetwork, r.readNode
	r.nodes.watch = func(ctx context.Context, _ string, o metav1.ListOptions) (apiwatch.Interface, error) {
		return client.Kube().Nodes().Watch(ctx, o)
	}
	r.namespaces.watch = func(ctx context.Context, _ string, o metav1.ListOptions) (apiwatch.Interface, error) {
		return client.Kube().Namespaces().Watch(ctx, o)
	}
	r.networks.watch = func(ctx context.Context, namespace string, o metav1.ListOptions) (apiwatch.Interface, error) {
		return client.Kube().Networks(namespace).Watch(ctx, o)
	}
	return r
}

// Run keeps the caches current until ctx ends.
func (r *FactsReader) Run(ctx context.Context) {
	var running sync.WaitGroup
	defer running.Wait()
	running.Go(func() { r.pools.RunWithContext(ctx) })
	for {
		select {
		case work := <-r.watches:
			running.Go(func() { work(ctx) })
		case <-ctx.Done():
			return
		}
	}
}

// WithPools returns the facts that are the same for all pods, and the cached pools. These count as none once ctx has ended.
func (r *FactsReader) WithPools(ctx context.Context) (forecast.Facts, error) {
	if !watch.WaitForCacheSync(ctx, r.pools) {
		return forecast.Facts{}, fmt.Errorf("list SpiderIPPools: %w", ctx.Err())
	}
	facts := r.facts
	facts.Pools = cachedPools{r.pools, ctx}
	return facts, nil
}

// SomePoolLimitsNodes reports whether the addresses of any cached pool work only on some nodes.
func (r *FactsReader) SomePoolLimitsNodes() bool {
	return len(r.pools.GetIndexer().ListIndexFuncValues(indexOfLimitedPools)) > 0
}

// Complete adds the pod's namespace, networks and IPAMClaims to the facts. A pod with too many interfaces gets no network.
func (r *FactsReader) Complete(ctx context.Context, facts *forecast.Facts, pod *selection.Pod) (err error) {
	namespace := pod.Object.Namespace
	if facts.Namespace, err = r.namespaces.get(ctx, objectKey{name: namespace}, r.watches); err != nil {
		return fmt.Errorf("read namespace %s: %w", namespace, err)
	}
	if interfaces, _ := pod.Interfaces(); len(interfaces) > bounded.PlacedInterfaces {
		return nil
	}
	facts.Networks = map[string]forecast.Network{}
	for _, name := range forecast.NetworkNames(pod, facts.Settings.ClusterNetwork) {
		if facts.Networks[name], err = r.findNetwork(ctx, name); err != nil {
			return fmt.Errorf("read network %s: %w", name, err)
		}
	}
	return r.readIPAMClaims(ctx, pod, facts)
}

// FindNode returns the name and the labels of a Node, or nil if it does not exist.
func (r *FactsReader) FindNode(ctx context.Context, name string) (*corev1.Node, error) {
	if !isObjectName(name) {
		return nil, nil
	}
	return r.nodes.get(ctx, objectKey{name: name}, r.watches)
}

func (r *FactsReader) readNode(ctx context.Context, _ string, o metav1.ListOptions) (*corev1.Node, string, error) {
	list, err := r.client.Kube().Nodes().List(ctx, o)
	if err != nil || len(list.Items) == 0 {
		return nil, "", err
	}
	return &corev1.Node{Name: list.Items[0].Name, Labels: list.Items[0].Labels}, list.ResourceVersion, nil
}

// readIPAMClaims adds the pod's IPAMClaims to the facts. Each serves only one pod, so a cache would save no request.
func (r *FactsReader) readIPAMClaims(ctx context.Context, pod *selection.Pod, in *forecast.Facts) error {
	namespace := pod.Object.Namespace
	in.IPAMClaims = map[string]*ipamclaim.IPAMClaim{}
	for _, name := range pod.IPAMClaims {
		if !isObjectName(name) {
			continue
		}
		var options metav1.ListOptions
		SelectByObjectName(name)(&options) // The controller may list IPAMClaims, but not get them.
		list, err := r.client.Kube().IPAMClaims(namespace).List(ctx, options)
		if err == nil && len(list.Items) > 0 {
			list.Items[0].Slim()
			in.IPAMClaims[name] = &list.Items[0]
		} else if err != nil && !apierrors.IsNotFound(err) {
			return fmt.Errorf("read IPAMClaim %s: %w", name, err)
		}
	}
	return r.readGeneratedIPAMClaims(ctx, pod, in)
}

// readGeneratedIPAMClaims adds the IPAMClaims that KubeVirt's ipam-extensions have created for the pod's machine. Their
// webhook runs after Holdfast's, so a new pod does not refer to them yet.
func (r *FactsReader) readGeneratedIPAMClaims(ctx context.Context, pod *selection.Pod, in *forecast.Facts) error {
	allowed := slices.ContainsFunc(slices.Collect(maps.Values(in.Networks)), func(n forecast.Network) bool { return n.AllowsPersistentIPs })
	if !allowed || pod.Machine == "" || len(content.IsLabelValue(pod.Machine)) > 0 {
		return nil
	}
	options, listed := metav1.ListOptions{LabelSelector: ipamclaim.MachineLabel + "=" + pod.Machine}, 0
	_, err := bounded.List(ctx, r.client.Kube().IPAMClaims(pod.Object.Namespace).List, options, func(stored *ipamclaim.IPAMClaim) bool {
		stored.Slim()
		in.IPAMClaims[stored.Name] = new(*stored)
		listed++
		return listed < bounded.PlacedInterfaces
	})
	if err != nil && !apierrors.IsNotFound(err) {
		return fmt.Errorf("read the IPAMClaims of virtual machine %s: %w", pod.Machine, err)
	}
	return nil
}

func isObjectName(name string) bool { return len(validation.IsDNS1123Subdomain(name)) == 0 }

// findNetwork returns the network namespace/name, which may be missing. A network that is
// applied together with its pods may not be rendered yet, so its SpiderMultusConfig counts too.
func (r *FactsReader) findNetwork(ctx context.Context, fullName string) (forecast.Network, error) {
	namespace, name, _ := strings.Cut(fullName, "/")
	if !isObjectName(namespace) || !isObjectName(name) {
		return forecast.Network{}, nil
	}
	network, err := r.networks.get(ctx, objectKey{namespace, name}, r.watches)
	if err != nil {
		return forecast.Network{}, err
	}
	if network != nil {
		return *network, nil
	}
	smc, err := r.client.Kinds().MultusConfigs(namespace).Get(ctx, name, metav1.GetOptions{})
	if err != nil && !apierrors.IsNotFound(err) {
		return forecast.Network{}, err
	}
	if err != nil || smc.DefinitionName() != name {
		return forecast.Network{Name: fullName, Missing: true}, nil
	}
	config, _ := r.renderNetwork(smc) // The configuration of an invalid network is empty, and counts as unknown.
	parsed, _ := forecast.ParseNetwork(fullName, config)
	return parsed, nil
}

func (r *FactsReader) readNetwork(ctx context.Context, namespace string, o metav1.ListOptions) (*forecast.Network, string, error) {
	list, err := r.client.Kube().Networks(namespace).List(ctx, o)
	if apierrors.IsNotFound(err) { // Multus is not installed.
		return nil, "", nil
	}
	if apierrors.IsForbidden(err) { // The chart may give no right to networks, which are unknown then.
		return &forecast.Network{}, "", nil
	}
	if err != nil || len(list.Items) == 0 {
		return nil, "", err
	}
	if len(list.Items[0].Spec.Config) > bounded.CachedBytes {
		list.ResourceVersion = ""
	}
	parsed, _ := forecast.ParseNetwork(namespace+"/"+list.Items[0].Name, list.Items[0].Spec.Config) // The result says what is invalid.
	return &parsed, list.ResourceVersion, nil
}

func (r *FactsReader) readNamespace(ctx context.Context, _ string, o metav1.ListOptions) (*metav1.PartialObjectMetadata, string, error) {
	list, err := r.client.Kube().Namespaces().List(ctx, o)
	if err != nil || len(list.Items) == 0 {
		return nil, "", err
	}
	return &metav1.PartialObjectMetadata{ObjectMeta: bounded.NamespaceMeta(&list.Items[0].ObjectMeta)}, list.ResourceVersion, nil
}

// cachedPools implements [selection.Pools] for one admission request.
type cachedPools struct {
	informer watch.Informer[*v2beta1.SpiderIPPool]
	request  context.Context
}

// Get returns a pool by name.
func (c cachedPools) Get(name string) (*v2beta1.SpiderIPPool, bool) { return c.informer.Get(name) }

// List returns all pools, or none once the request's time is over. That ends the work on a pod with
// wildcards.
func (c cachedPools) List() []*v2beta1.SpiderIPPool {
	if c.request.Err() != nil {
		return nil
	}
	return c.informer.All()
}

// Default returns the pools that have spec.default set.
func (c cachedPools) Default() []*v2beta1.SpiderIPPool {
	if c.request.Err() != nil {
		return nil
	}
	return c.informer.By(indexOfDefaultPools, "")
}
