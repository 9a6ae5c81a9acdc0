package reader

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/sets"

	"github.com/holdfast-ipam/holdfast/cmd/kubectl-holdfast/internal/inventory"
	"github.com/holdfast-ipam/holdfast/cmd/kubectl-holdfast/internal/manifest"
	"github.com/holdfast-ipam/holdfast/cmd/kubectl-holdfast/internal/why"
	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/diagnose/view"
	"github.com/holdfast-ipam/holdfast/internal/ipam/holder"
)

const maxConcurrentRequests = 32

// AddressRecords holds the records that were read about one address, or about the addresses of a pod, a pool or a
// node.
type AddressRecords struct {
	inventory.Records
	// Addresses lists, in order, the address that was looked up, or the addresses of the pod, pool or node.
	Addresses []netip.Addr
	// Origin is the subnet and application of the pool that was looked up.
	Origin view.Origin
	// Warnings tell the operator which records are missing, and why.
	Warnings []string
}

// addressRecordsLoader collects the API objects and journals that describe some addresses. Its methods may be
// called from many goroutines.
type addressRecordsLoader struct {
	*Reader
	mu    sync.Mutex
	found AddressRecords
	// namespace is the one that the user works in, if the command has one.
	namespace string
	// askedNodes is the set of nodes whose journal was already requested. Only loadJournals uses it.
	askedNodes sets.Set[string]
	// files holds objects that count as applied. It is nil except for `kubectl holdfast why -f`.
	files *manifest.Files
	// endpointsByNamespace holds the SpiderEndpoints by name, at least those that the files may concern.
	endpointsByNamespace map[string]map[string]*v2beta1.SpiderEndpoint
	// members holds what may belong to each workload of the files.
	members map[*why.Workload]*members
}

func newAddressRecordsLoader(r *Reader, addrs ...netip.Addr) *addressRecordsLoader {
	return &addressRecordsLoader{Reader: r, found: AddressRecords{Addresses: addrs}, askedNodes: sets.New[string]()}
}

// runParallel calls the functions concurrently, and returns the first error.
func runParallel(calls ...func() error) error {
	group := errgroup.Group{}
	group.SetLimit(maxConcurrentRequests)
	for _, call := range calls {
		group.Go(call)
	}
	return group.Wait()
}

// turnForbiddenIntoWarning lets the command continue with the readable records. It explains any other error.
func (l *addressRecordsLoader) turnForbiddenIntoWarning(what string, err error) error {
	err = l.explainAPIError(what, err)
	if !isForbidden(err) {
		return err
	}
	l.addWarning(err)
	return nil
}

func (l *addressRecordsLoader) addWarning(err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if text := err.Error(); !slices.Contains(l.found.Warnings, text) {
		l.found.Warnings = append(l.found.Warnings, text)
	}
}

// store calls add under the lock if a list could be read. what names the list for the operator.
func (l *addressRecordsLoader) store(what string, err error, add func()) error {
	if err != nil {
		return l.turnForbiddenIntoWarning(what, err)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	add()
	return nil
}

// loadJournals reads the journals of the nodes, each once. An agent that does not answer causes a warning.
func (l *addressRecordsLoader) loadJournals(ctx context.Context, nodes []string) {
	if nodes = sets.List(sets.New(nodes...).Difference(l.askedNodes)); len(nodes) == 0 {
		return
	}
	agents, err := l.AgentPodsByNode(ctx, nodes...)
	if err != nil {
		if !isForbidden(err) { // A developer's roles lack this right on purpose, and the table shows the times as unknown.
			l.addWarning(fmt.Errorf("the age of the addresses is unknown: %w", err))
		}
		return
	}
	var asked []*corev1.Pod
	for _, node := range nodes {
		if l.askedNodes.Insert(node); agents[node] != nil {
			asked = append(asked, agents[node])
		} else {
			l.found.SilentNodes = append(l.found.SilentNodes, node)
			l.addWarning(fmt.Errorf("node %s has no agent: the age of its addresses is unknown", node))
		}
	}
	l.forEachAgent(ctx, asked, func(ctx context.Context, agent *corev1.Pod) {
		entries, err := l.fetchJournal(ctx, agent)
		if err != nil {
			l.addWarning(err)
		}
		l.mu.Lock()
		defer l.mu.Unlock()
		switch _, isForbidden := errors.AsType[*forbiddenError](err); {
		case isForbidden:
		case err != nil:
			l.found.SilentNodes = append(l.found.SilentNodes, agent.Spec.NodeName)
		case l.found.Journals == nil:
			l.found.Journals = map[string][]view.JournalEntry{agent.Spec.NodeName: entries}
		default:
			l.found.Journals[agent.Spec.NodeName] = entries
		}
	})
}

func (l *addressRecordsLoader) loadEndpoints(ctx context.Context, namespace, fields string) error {
	return l.storeEndpoints(l.endpoints(ctx, namespace, fields))
}

func (l *addressRecordsLoader) storeEndpoints(list []*v2beta1.SpiderEndpoint, err error) error {
	return l.store("SpiderEndpoints", err, func() { l.found.AddEndpoints(list) })
}

func (l *addressRecordsLoader) loadPods(ctx context.Context, namespace, fields string) error {
	pods, err := l.pods(ctx, namespace, fields, "")
	return l.store("pods", err, func() { l.found.AddPods(pods) })
}

// addressesInPodStatus returns each address in a pod's status, with the pod and interface that have it. It returns
// nil if the pod has no sandbox.
func addressesInPodStatus(pod *corev1.Pod) []holder.Evidence {
	if p, ok := holder.PodOf(pod); ok && p.HasSandbox {
		return holder.EvidenceFromPod(&p)
	}
	return nil
}

// loadStatefulSetsOf also finds out whether the user may release what those of a single namespace retain.
func (l *addressRecordsLoader) loadStatefulSetsOf(ctx context.Context, namespace string) error {
	if namespace != metav1.NamespaceAll {
		l.noteRightToRelease(ctx, namespace)
	}
	return l.loadStatefulSets(ctx, namespace, "")
}

func (l *addressRecordsLoader) loadStatefulSets(ctx context.Context, namespace, fields string) error {
	list, err := l.statefulSets(ctx, namespace, fields)
	return l.store("StatefulSets", err, func() { l.found.AddStatefulSets(list) })
}

func (l *addressRecordsLoader) loadAllNodes(ctx context.Context) error {
	nodes, err := l.nodes(ctx, "")
	return l.store("nodes", err, func() { l.found.Nodes = append([]*corev1.Node{}, nodes...) })
}

// loadNamespaceLabels reads the labels of all namespaces. selectors names the objects that need them.
func (l *addressRecordsLoader) loadNamespaceLabels(ctx context.Context, selectors string) error {
	namespaces, err := l.ListMetadata(ctx, corev1.SchemeGroupVersion.WithResource("namespaces"), "")
	return l.store("all namespaces, which "+selectors+" select by their labels", err, func() {
		l.found.NamespaceLabels = map[string]map[string]string{}
		for _, n := range namespaces {
			l.found.NamespaceLabels[n.Name] = n.Labels
		}
	})
}

// loadLabelsForPools reads the labels of all namespaces, if one of the loaded pools selects by them.
func (l *addressRecordsLoader) loadLabelsForPools(ctx context.Context) error {
	if !slices.ContainsFunc(l.found.StoredPools, func(p *v2beta1.SpiderIPPool) bool { return p.Spec.NamespaceAffinity != nil }) {
		return nil
	}
	return l.loadNamespaceLabels(ctx, "pools")
}
