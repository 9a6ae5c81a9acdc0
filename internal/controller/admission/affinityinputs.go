package admission

import (
	"context"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"sync"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/validation"
	apiwatch "k8s.io/apimachinery/pkg/watch"
	"k8s.io/client-go/tools/cache"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/base/bounded"
	"github.com/holdfast-ipam/holdfast/internal/feature/placement/affinity"
	"github.com/holdfast-ipam/holdfast/internal/ipam/forecast"
	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/ipamclaim"
	"github.com/holdfast-ipam/holdfast/internal/kube/watch"
)

// AffinityReader reads the objects that decide a new pod's node affinity. It caches all pools, and the
// namespaces, networks and Nodes that pods have used recently. The caller must call [AffinityReader.Run].
type AffinityReader struct {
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

// NewAffinityReader returns a reader that has read nothing yet.
func NewAffinityReader(client *cluster.Client, facts forecast.Facts, renderNetwork func(*v2beta1.SpiderMultusConfig) (string, error)) *AffinityReader {
	r := &AffinityReader{client: client, facts: facts, renderNetwork: renderNetwork, watches: make(chan func(context.Context))}
	r.pools = watch.New(client.Kinds().IPPools(), &v2beta1.SpiderIPPool{}, watch.Options[*v2beta1.SpiderIPPool]{Slim: func(p *v2beta1.SpiderIPPool) {
		p.Status = v2beta1.IPPoolStatus{Conditions: p.Status.Conditions} // The other fields grow with the pods.
	}, Indexers: cache.TypedIndexers[*v2beta1.SpiderIPPool]{
		indexOfDefaultPools: indexPoolsThat(func(p *v2beta1.SpiderIPPool) bool { return p.Spec.Default }),
		indexOfLimitedPools: indexPoolsThat(affinity.LimitsNodes),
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
func (r *AffinityReader) Run(ctx context.Context) {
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

// ReadInputs returns the objects that decide a pod's node affinity. It reads nothing but the pools while none of them
// limits its nodes, unless the pod has an added affinity. cachedNode is nil if the caller has no cache of Nodes.
func (r *AffinityReader) ReadInputs(ctx context.Context, pod *corev1.Pod, cachedNode func(string) (*corev1.Node, bool)) (*affinity.Inputs, error) {
	if !watch.WaitForCacheSync(ctx, r.pools) {
		return nil, fmt.Errorf("list SpiderIPPools: %w", ctx.Err())
	}
	in := &affinity.Inputs{Facts: r.facts, Expired: ctx.Done()}
	in.Pools, in.Networks = cachedPools{r.pools, ctx.Done()}, map[string]forecast.Network{}
	if mayBeLimited := affinity.HasAdded(pod) || len(r.pools.GetIndexer().ListIndexFuncValues(indexOfLimitedPools)) > 0; !mayBeLimited || !affinity.Applies(pod) {
		return in, nil
	}
	var err error
	if in.Namespace, err = r.namespaces.get(ctx, objectKey{name: pod.Namespace}, r.watches); err != nil {
		return nil, fmt.Errorf("read namespace %s: %w", pod.Namespace, err)
	}
	for _, name := range affinity.NetworkNames(pod, r.facts.Settings.ClusterNetwork) {
		if in.Networks[name], err = r.findNetwork(ctx, name); err != nil {
			return nil, fmt.Errorf("read network %s: %w", name, err)
		}
	}
	if err := r.readKeptAddresses(ctx, affinity.DecodePod(pod, r.facts.Keeping), in); err != nil {
		return nil, err
	}
	in.LesseeOf = func(addr netip.Addr) string { return cluster.LesseeName(ctx, r.client, addr) }
	in.Nodes = map[string]*corev1.Node{}
	for _, name := range in.NodeNames(pod) {
		if cachedNode != nil {
			in.Nodes[name], _ = cachedNode(name)
		} else if in.Nodes[name], err = r.findNode(ctx, name); err != nil {
			return nil, fmt.Errorf("read Node %s: %w", name, err)
		}
	}
	return in, nil
}

// findNode returns the name and the labels of a Node, or nil if it does not exist.
func (r *AffinityReader) findNode(ctx context.Context, name string) (*corev1.Node, error) {
	if !isObjectName(name) {
		return nil, nil
	}
	return r.nodes.get(ctx, objectKey{name: name}, r.watches)
}

func (r *AffinityReader) readNode(ctx context.Context, _ string, o metav1.ListOptions) (*corev1.Node, string, error) {
	list, err := r.client.Kube().Nodes().List(ctx, o)
	if err != nil || len(list.Items) == 0 {
		return nil, "", err
	}
	return &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: list.Items[0].Name, Labels: list.Items[0].Labels}}, list.ResourceVersion, nil
}

// readKeptAddresses adds the pod's SpiderEndpoint and IPAMClaims to the inputs. Each of them serves only one pod,
// so a cache would save no request.
func (r *AffinityReader) readKeptAddresses(ctx context.Context, pod *selection.Pod, in *affinity.Inputs) error {
	namespace := pod.Object.Namespace
	if pod.Identity.Sticky && isObjectName(pod.Identity.Name) {
		endpoint, err := r.client.Kinds().Endpoints(namespace).Get(ctx, pod.Identity.Name, metav1.GetOptions{})
		if err == nil {
			in.Endpoint = endpoint
		} else if !apierrors.IsNotFound(err) {
			return fmt.Errorf("read SpiderEndpoint %s: %w", pod.Identity.Name, err)
		}
	}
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
func (r *AffinityReader) readGeneratedIPAMClaims(ctx context.Context, pod *selection.Pod, in *affinity.Inputs) error {
	allowed := slices.ContainsFunc(slices.Collect(maps.Values(in.Networks)), func(n forecast.Network) bool { return n.AllowsPersistentIPs })
	if !allowed || pod.Machine == "" || len(validation.IsValidLabelValue(pod.Machine)) > 0 {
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
func (r *AffinityReader) findNetwork(ctx context.Context, fullName string) (forecast.Network, error) {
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

func (r *AffinityReader) readNetwork(ctx context.Context, namespace string, o metav1.ListOptions) (*forecast.Network, string, error) {
	list, err := r.client.Kube().Networks(namespace).List(ctx, o)
	if apierrors.IsNotFound(err) { // Multus is not installed.
		return nil, "", nil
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

func (r *AffinityReader) readNamespace(ctx context.Context, _ string, o metav1.ListOptions) (*metav1.PartialObjectMetadata, string, error) {
	list, err := r.client.Kube().Namespaces().List(ctx, o)
	if err != nil || len(list.Items) == 0 {
		return nil, "", err
	}
	stored := &list.Items[0]
	return &metav1.PartialObjectMetadata{ObjectMeta: bounded.NamespaceMeta(&stored.ObjectMeta)}, list.ResourceVersion, nil
}

// cachedPools implements [selection.Pools] for one admission request.
type cachedPools struct {
	informer watch.Informer[*v2beta1.SpiderIPPool]
	// expired is closed when the request's time is over.
	expired <-chan struct{}
}

// Get returns a pool by name.
func (c cachedPools) Get(name string) (*v2beta1.SpiderIPPool, bool) { return c.informer.Get(name) }

// List returns all pools, or none once the request's time is over. That ends the work on a pod with
// wildcards.
func (c cachedPools) List() []*v2beta1.SpiderIPPool {
	if c.hasExpired() {
		return nil
	}
	return c.informer.All()
}

func (c cachedPools) hasExpired() bool {
	select {
	case <-c.expired:
		return true
	default:
		return false
	}
}

// Default returns the pools that have spec.default set.
func (c cachedPools) Default() []*v2beta1.SpiderIPPool {
	if c.hasExpired() {
		return nil
	}
	return c.informer.By(indexOfDefaultPools, "")
}
