package endpoints

import (
	"encoding/json"
	"net/netip"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
	"github.com/holdfast-ipam/holdfast/lease"
	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

// A subject is an endpoint that is to be judged.
type subject struct {
	namespace, name string
	// key is the name in the queue. It differs from name if it is that of a virtual machine's pod.
	key      string
	occasion occasion
}

// An occasion is the reason why an endpoint is judged.
type occasion int

const (
	queued occasion = iota
	// pinningFailed is like queued, but it is still open whether the pod's addresses outlive it.
	pinningFailed
	// periodic trusts the cache, and only decides whether the endpoint is queued.
	periodic
	etcdRestored
)

// facts are all that [next] may look at. None is older than the version of the stored endpoint, and the write fails
// if that version has changed. So a block shows each pin that was written before the endpoint named its address.
type facts struct {
	subject
	cacheEntry

	// The agent's settings, and lookups in its caches of pools and namespaces. [Config] describes them.
	node                           lease.Node
	identities                     identity.AddressKeepingRules
	stickyOnly, canSearchSandboxes bool
	detailOf                       func(netip.Addr) json.RawMessage
	isSurveyed                     func(netip.Addr) bool
	namespaceMayUse                func(string, netip.Addr) bool
	hasNetworkGroup                func(string) bool

	// pod is the pod of the key on this node, or nil.
	pod *corev1.Pod
	id  identity.Identity
	// journal has the entries of the pod, of both names, and of the stored addresses. entries are those that belong
	// in the pod's endpoint, and readiness is the result of [lessee.Lessee.Ready].
	journal, entries []lessee.Entry
	readiness        error

	// These cost a request each, and are fetched once a rule needs them.
	read        fact[lease.Endpoint]
	podAt       fact[lease.PodAt]
	machinePods fact[[]corev1.Pod]
	blocks      map[netip.Prefix]fact[lease.Block]
	inSandboxes fact[[]netip.Addr]
}

// A fact is the outcome of a request, or the zero value before it is made.
type fact[T any] struct {
	value T
	err   error
	known bool
}

func answer[T any](value T, err error) fact[T] { return fact[T]{value, err, true} }

// get returns the outcome, or else a [need] for it.
func (x *fact[T]) get(addrs ...netip.Addr) (T, error) {
	if !x.known {
		return x.value, &need{x, addrs}
	}
	return x.value, x.err
}

// A need is the error by which a rule asks for a fact, about these addresses.
type need struct {
	fact  any
	addrs []netip.Addr
}

func (*need) Error() string { return "a rule needs a fact" }

// requireRead returns nil if the stored endpoint was just read, or if the occasion trusts the cache.
func (f *facts) requireRead() error {
	if f.occasion == periodic {
		return nil
	}
	_, err := f.read.get()
	return err
}

func (f *facts) blockOf(addr netip.Addr) (lease.Block, error) {
	return new(f.blocks[lease.BlockOf(addr)]).get(addr)
}

// isPodCurrent reports whether the API server still has the pod. A newer pod with the same name may run on another
// node, whose agent then writes the endpoint.
func (f *facts) isPodCurrent() (bool, error) {
	at, err := f.podAt.get()
	return err == nil && at.UID == string(f.pod.UID), err
}

// namesPod reports whether an endpoint was last written for the pod.
func (f *facts) namesPod(e *lease.Endpoint) bool { return e.PodUID == string(f.pod.UID) }

func (f *facts) isOfPod(e *lessee.Entry) bool {
	return f.pod != nil && e.Namespace == f.namespace && e.Owner.PodUID == identity.RuntimePodUID(f.pod)
}

func (f *facts) where(match func(*lessee.Entry) bool) (matching []lessee.Entry) {
	for i := range f.journal {
		if match(&f.journal[i]) {
			matching = append(matching, f.journal[i])
		}
	}
	return matching
}

// entryAt returns the journal entry of an address, or the zero value.
func (f *facts) entryAt(addr netip.Addr) *lessee.Entry {
	if i := slices.IndexFunc(f.journal, func(e lessee.Entry) bool { return e.Addr == addr }); i >= 0 {
		return &f.journal[i]
	}
	return &lessee.Entry{}
}

// subjects returns the endpoints that a queue key stands for: the one of its name, and before it that of the pod's
// virtual machine. The journal and the pod name different machines only if a tenant has changed the pod.
func (f *facts) subjects() (all []subject) {
	names := []string{"", f.id.Name, f.key}
	if len(f.entries) > 0 {
		names[0] = f.entries[0].Pod
	}
	for i, name := range names {
		if name != "" && slices.Index(names, name) == i {
			all = append(all, subject{f.namespace, name, f.key, f.occasion})
		}
	}
	return all
}
