package reconcile

import (
	"context"
	"time"

	nadv1 "github.com/k8snetworkplumbingwg/network-attachment-definition-client/pkg/apis/k8s.cni.cncf.io/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"

	"github.com/holdfast-ipam/holdfast/internal/base/bounded"
	"github.com/holdfast-ipam/holdfast/internal/base/clock"
	"github.com/holdfast-ipam/holdfast/internal/kube"
	"github.com/holdfast-ipam/holdfast/internal/kube/watch"
)

// networkKindPoll is how often the controller checks whether Multus has been installed.
const networkKindPoll = 5 * time.Second

// Networks is the cache of NetworkAttachmentDefinitions. It stays empty and does not sync while their CRD is missing,
// or while the chart's values give no right to list them.
type Networks struct {
	watch.Informer[*Network]
	// OnMissing, if set before the cache runs, gets the error of the first list.
	OnMissing func(error)

	client  *kube.Clients
	digests []func(*nadv1.NetworkAttachmentDefinition) any
}

// Network is the form in which a NetworkAttachmentDefinition is cached. A tenant can write large ones. These are
// reduced to a stub, which has only [bounded.Meta] and no generation.
type Network struct {
	nadv1.NetworkAttachmentDefinition
	digests []any
}

// DeepCopyObject implements [runtime.Object]. Digests never change.
func (n *Network) DeepCopyObject() runtime.Object { return &Network{*n.DeepCopy(), n.digests} }

// Digest has the cache keep a small fact about each network, even about a stub. It returns the function that reads
// this fact, and must be called before the cache runs.
func Digest[T any](networks *Networks, digest func(*nadv1.NetworkAttachmentDefinition) T) func(*Network) T {
	i := len(networks.digests)
	networks.digests = append(networks.digests, func(whole *nadv1.NetworkAttachmentDefinition) any { return digest(whole) })
	return func(n *Network) (fact T) {
		if i < len(n.digests) { // There are none after a panic.
			fact = n.digests[i].(T)
		}
		return fact
	}
}

func newNetworks(client *kube.Clients) *Networks {
	n := &Networks{client: client}
	n.Informer = watch.NewDecodingInformer(client.Networks(metav1.NamespaceAll), &nadv1.NetworkAttachmentDefinition{}, n.Decode,
		watch.Options[*Network]{Resync: defaultResyncPeriod})
	return n
}

// Decode returns the form in which a network is cached.
func (n *Networks) Decode(stored *nadv1.NetworkAttachmentDefinition) *Network {
	cached := &Network{NetworkAttachmentDefinition: *stored}
	for _, digest := range n.digests {
		cached.digests = append(cached.digests, digest(stored))
	}
	if cached.ManagedFields = nil; bounded.Size(&cached.NetworkAttachmentDefinition) > bounded.CachedBytes {
		cached.NetworkAttachmentDefinition = nadv1.NetworkAttachmentDefinition{ObjectMeta: bounded.Meta(&stored.ObjectMeta)}
		cached.Generation = 0
	}
	return cached
}

// Run keeps the cache current until ctx ends. It first waits until networks can be listed, because an informer that
// started earlier would fill the log.
func (n *Networks) Run(ctx context.Context) {
	for isFirst := true; ; isFirst = false {
		_, err := n.client.Networks(metav1.NamespaceAll).List(ctx, metav1.ListOptions{Limit: 1})
		if err == nil {
			n.RunWithContext(ctx)
			return
		}
		if isFirst && n.OnMissing != nil && ctx.Err() == nil {
			n.OnMissing(err)
		}
		if !clock.Sleep(ctx, networkKindPoll, nil) {
			return
		}
	}
}
