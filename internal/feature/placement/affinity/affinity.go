// Package affinity computes the node affinity that sends a new pod to the nodes where its addresses work. It is a
// pure function of API objects, which the admission webhook and `kubectl holdfast why` share.
//
// Package selection selects the pools of each interface without regard to the node. The pod must then go to a
// node of one of these pools, for each interface and IP version. It prefers the nodes where its kept addresses
// work, or requires them if it says so in [ModeAnnotation] or runs a virtual machine.
//
// A pod's affinity cannot be changed later. So, apart from that requirement, the affinity never excludes a node
// on which the agent would serve the pod, and whatever is unknown or invalid adds no term. [Inputs.Explain]
// finds the pods whose affinity has become outdated, and the controller replaces them.
package affinity

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/base/bounded"
	"github.com/holdfast-ipam/holdfast/internal/ipam/forecast"
	"github.com/holdfast-ipam/holdfast/internal/ipam/holder"
	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
)

// ModeAnnotation is the pod annotation that says how the pod is tied to the nodes where its kept addresses work:
// "preferred", which is the default, or "required". With "none", the pod gets no node affinity at all.
const ModeAnnotation = selection.NodeAffinityAnnotation

const (
	modePreferred = "preferred"
	modeRequired  = selection.AffinityRequired
	modeNone      = "none"
)

// These are the weights of the preferred terms. Kubernetes allows 1 to 100.
const (
	keptAddressWeight = 100
	freeAddressWeight = 10
)

// Inputs holds the objects, other than the pod, that a pod's affinity depends on. The facts have only the networks that
// [NetworkNames] lists.
type Inputs struct {
	forecast.Facts
	// Endpoint is the SpiderEndpoint of the pod's name or virtual machine, or nil.
	Endpoint *v2beta1.SpiderEndpoint
	// Nodes holds the nodes that [Inputs.NodeNames] lists, as far as they exist.
	Nodes map[string]*corev1.Node
	// LesseeOf returns the name of the node that leases an address, or "" if that is unknown. It may be nil. It is
	// asked only about a kept address whose pool excludes the endpoint's node.
	LesseeOf func(netip.Addr) string
	// Expired is closed when the time for the pod is over, and may be nil. The work on the pod then ends, and its
	// plan must not be used.
	Expired <-chan struct{}
	// OneNodeIsEnough ends the lists of nodes at the first allowed one, in the explanation of a pod on a wrong node.
	OneNodeIsEnough bool
}

// Applies reports whether a pod may get an affinity. The pod must name a pool, a network or a static address,
// and its node must be the scheduler's choice. The chart's match conditions test the same.
func Applies(pod *corev1.Pod) bool {
	namesSomething := selection.NetworkOrPoolAnnotationKey(pod) != "" || pod.Annotations[selection.AddressesAnnotation] != ""
	ofDaemonSet := slices.ContainsFunc(pod.OwnerReferences, func(o metav1.OwnerReference) bool { return o.Kind == "DaemonSet" })
	hasNode := pod.Spec.NodeName != "" || ofDaemonSet
	return namesSomething && !hasNode && !pod.Spec.HostNetwork && pod.Annotations[ModeAnnotation] != modeNone
}

// NetworkNames returns the namespace/name of each Multus network of a pod.
func NetworkNames(pod *corev1.Pod, clusterNetwork string) []string {
	if decoded := selection.DecodePod(pod, identity.AddressKeepingRules{}); interfaceNames(decoded) != nil {
		return forecast.NetworkNames(decoded, clusterNetwork)
	}
	return nil
}

// interfaceNames returns the names of a pod's interfaces, or nil if they are too many or Multus would reject
// the pod's annotation.
func interfaceNames(pod *selection.Pod) []string {
	if names, _ := pod.Interfaces(); len(names) <= bounded.PlacedInterfaces {
		return names
	}
	return nil
}

// podInterface is one interface of a pod, with the pools and kept addresses that it may get.
type podInterface struct {
	// input has no node.
	input   selection.Input
	network forecast.Network
	// isAnnotated is set if the pod's annotations show that this interface is meant to use pools.
	isAnnotated bool
	// selected has the pools that can be used on some node.
	selected selection.SelectedPools
	kept     []keptAddress
	// heir is nil until a kept address is judged.
	heir *selection.Heir
	// expired is [Inputs.Expired].
	expired <-chan struct{}
}

// hasExpired reports whether the time for the pod is over. The work is a product of interfaces, pools and kept
// addresses, so each step that is repeated for them asks.
func (i *podInterface) hasExpired() bool { return isClosed(i.expired) }

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// holdfastInterfaces returns the pod's interfaces that get their addresses from Holdfast.
func (in *Inputs) holdfastInterfaces(pod *selection.Pod) []*podInterface {
	var all []*podInterface
	candidates := 0
	for _, ifname := range interfaceNames(pod) {
		i := &podInterface{expired: in.Expired}
		if i.hasExpired() {
			i.input = in.Gather(pod, nil, &forecast.Attachment{Name: ifname})
		} else { // The pools are selected as the agent would, but for any node. It reports any error in an event on the pod.
			foreseen := in.Foresee(pod, ifname, nil)
			i.input, i.network, i.selected = foreseen.Input, foreseen.Network, foreseen.Selected
		}
		if all = append(all, i); !i.network.HasOtherIPAM() {
			candidates++
		}
	}
	namesPools := pod.Object.Annotations[selection.PoolAnnotation] != "" || pod.Object.Annotations[selection.PoolListAnnotation] != ""
	annotated, isOnlyUserOfPools := pod.InterfacesWithAnnotatedPools(), namesPools && candidates == 1
	for _, i := range all {
		hasStaticAddress := slices.ContainsFunc(i.selected.Chosen, func(s selection.StaticAddress) bool { return s.Binding })
		i.isAnnotated = isOnlyUserOfPools || hasStaticAddress || slices.Contains(annotated, i.input.Interface)
	}
	distributeKeptAddresses(in.keptAddresses(pod), all)
	return slices.DeleteFunc(all, func(i *podInterface) bool {
		if i.network.IPAM != "" {
			return i.network.HasOtherIPAM()
		}
		// The network's configuration is a file on the nodes, or does not exist yet. The interface counts if
		// the pod's annotations or its endpoint show that it is meant to use pools.
		return !i.isAnnotated && len(i.kept) == 0
	})
}

// nodesOfPools returns the nodes on which the interface can get an address from one of the pools. The pools
// have the same IP version.
func (i *podInterface) nodesOfPools(pools []*v2beta1.SpiderIPPool) (nodes nodeSet) {
	for _, pool := range pools {
		if i.hasExpired() {
			return nil
		}
		var static netip.Addr
		for _, s := range i.selected.Chosen {
			if pool.Spec.Has(s.Addr) {
				static = s.Addr
			}
		}
		nodes = nodes.union(nodesOfPool(pool, static))
	}
	return nodes
}

// poolsByVersion returns the selected pools, one list for each IP version that has any.
func (i *podInterface) poolsByVersion() [][]*v2beta1.SpiderIPPool {
	return slices.DeleteFunc([][]*v2beta1.SpiderIPPool{i.selected.IPv4, i.selected.IPv6}, func(pools []*v2beta1.SpiderIPPool) bool { return len(pools) == 0 })
}

// servingNodes returns the nodes on which the agent would give the interface an address of each IP version.
func (i *podInterface) servingNodes(in *Inputs) nodeSet {
	nodes := allNodes()
	for _, version := range []int64{4, 6} {
		if !i.selected.AsksFor(version) {
			continue
		}
		serving := i.nodesOfPools(i.selected.Of(version))
		for _, k := range i.keptFor(version) { // The agent serves a kept address even where no named pool works.
			keptNodes, _ := i.nodesOfKeptAddress(k)
			serving = serving.union(keptNodes)
			// The agent checks a kept address's own pool only after a move, so a pod with a local volume can stay on a node
			// that the pool has lost. Only such a node is named, because Karpenter ignores a pod that requires a name.
			if previous := in.Nodes[k.previousNode]; previous != nil && !serving.has(previous) && in.wasUsedOnPreviousNode(k) {
				serving = serving.union(nodesNamed(previous.Name))
			}
		}
		if len(serving) > 0 || !i.selected.IsUnserved(version) {
			nodes = nodes.intersect(serving)
		}
	}
	return nodes
}

// wasUsedOnPreviousNode reports whether a kept address may have reached the node of its endpoint. The endpoint also
// names a node on which a pod got only its other addresses.
func (in *Inputs) wasUsedOnPreviousNode(k keptAddress) bool {
	return in.LesseeOf == nil || cmp.Or(in.LesseeOf(k.Addr), k.previousNode) == k.previousNode
}

// keptFor returns the kept addresses with which the interface needs no new one of an IP version. If its only address
// is of a version that it does not ask for, it is content with that.
func (i *podInterface) keptFor(version int64) []keptAddress {
	if len(i.kept) == 1 && i.selected.AsksOnlyForOtherVersion(i.kept[0].Addr) {
		return i.kept
	}
	return slices.DeleteFunc(slices.Clone(i.kept), func(k keptAddress) bool { return selection.IPVersionOf(k.Addr) != version })
}

// lacksPool reports whether the interface has neither a pool nor a kept address, at all or for one of its IP versions.
func (i *podInterface) lacksPool() bool {
	hasNothing := len(i.poolsByVersion())+len(i.kept) == 0
	return hasNothing || slices.ContainsFunc(i.selected.Unserved, func(u selection.UnservedVersion) bool { return len(i.keptFor(u.Version)) == 0 })
}

// Plan is the node affinity that a pod needs for its addresses. [Inputs.Plan] computes it.
type Plan struct {
	required  nodeSet
	preferred []corev1.PreferredSchedulingTerm
	// reasons has one sentence for each pool or address that contributes terms.
	reasons []string
	// pools lists the pools that the pod may use.
	pools []*v2beta1.SpiderIPPool
	// isIncomplete is set if a network is missing, or an interface has neither a pool nor a kept address.
	isIncomplete bool
	// Warnings says which limits the affinity leaves out, and which annotation is invalid.
	Warnings []string
}

// Plan returns the node affinity that a pod needs for its addresses.
func (in *Inputs) Plan(pod *corev1.Pod) *Plan {
	p := &Plan{required: allNodes()}
	if !Applies(pod) {
		return p
	}
	mode := cmp.Or(pod.Annotations[ModeAnnotation], modePreferred)
	if mode != modePreferred && mode != modeRequired {
		p.warn("annotation %s is %.40q and has no effect: want %q, %q or %q", ModeAnnotation, mode, modePreferred, modeRequired, modeNone)
	}
	decoded := DecodePod(pod, in.Keeping)
	names, err := decoded.Interfaces()
	if err := cmp.Or(err, bounded.Check(len(names), bounded.PlacedInterfaces, "interfaces")); bounded.IsExceeded(err) {
		p.warn("the pod gets no node affinity for its addresses: %v", err)
		return p
	}
	interfaces := in.holdfastInterfaces(decoded)
	for name, network := range in.Networks {
		if network.Missing && name != in.Settings.ClusterNetwork { // The cluster's network may be a file.
			p.isIncomplete = true
		}
	}
	if len(interfaces) > 0 { // On another node, the pod would start at once, without its networks.
		p.require(nodesMatchingSelector(in.agentNodes()), "Holdfast runs only on the nodes with "+in.Settings.AgentNodes)
	}
	// Kept addresses come next, so that their requirement prevails over a contradicting one.
	if decoded.Identity.Traits().KeepsAddressesAnywhere || mode == modeRequired {
		for _, i := range interfaces {
			i.forEachKeptAddress(p.require)
		}
	}
	for _, i := range interfaces {
		if pools := slices.Concat(i.selected.IPv4, i.selected.IPv6); len(pools) > 0 {
			p.require(i.servingNodes(in), fmt.Sprintf("%s gets its address from %s", i.input.Interface, describePools(pools)))
			p.pools = append(p.pools, pools...)
		}
		p.isIncomplete = p.isIncomplete || i.lacksPool()
	}
	for _, i := range interfaces {
		i.forEachKeptAddress(func(nodes nodeSet, reason string) { p.prefer(nodes, keptAddressWeight, reason) })
		p.preferFreeAddresses(i)
	}
	return p
}

// agentNodes returns the selector of the nodes with an agent, or nil for all nodes.
func (in *Inputs) agentNodes() *metav1.LabelSelector {
	set, err := labels.ConvertSelectorToLabelsMap(in.Settings.AgentNodes)
	if err != nil || len(set) == 0 { // The API server has accepted them in the agents' DaemonSet.
		return nil
	}
	return &metav1.LabelSelector{MatchLabels: set}
}

// forEachKeptAddress calls use with the nodes of each kept address that still works on some node.
func (i *podInterface) forEachKeptAddress(use func(nodes nodeSet, reason string)) {
	for _, k := range i.kept {
		if nodes, pool := i.nodesOfKeptAddress(k); len(nodes) > 0 {
			use(nodes, fmt.Sprintf("%s keeps %s of pool %s", i.input.Interface, k.Addr, pool))
		}
	}
}

// preferFreeAddresses prefers the nodes of the pools that are not exhausted, for each IP version in which the
// interface needs a new address. That is never a requirement, because addresses become free again.
func (p *Plan) preferFreeAddresses(i *podInterface) {
	for _, pools := range i.poolsByVersion() {
		free := slices.DeleteFunc(slices.Clone(pools), func(pool *v2beta1.SpiderIPPool) bool {
			return meta.IsStatusConditionTrue(pool.Status.Conditions, v2beta1.ConditionExhausted)
		})
		mayLackAddress := len(free) < len(pools) || len(i.kept) > 0
		if mayLackAddress && !i.keepsAddressOfVersion(pools[0].Spec.Family() == 6) {
			p.prefer(i.nodesOfPools(free), freeAddressWeight, fmt.Sprintf("%s finds a free address in %s", i.input.Interface, describePools(free)))
		}
	}
}

// require narrows the pod's nodes, unless no node would be left. Such a pod is better off on some node, where
// the agent names the cause and retries.
func (p *Plan) require(nodes nodeSet, reason string) {
	switch narrowed := p.required.intersect(nodes); {
	case nodes.isAllNodes():
	case nodes.isTooLarge() || narrowed.isTooLarge():
		p.warn("%s, whose nodes need more than %d terms of node affinity: select them by a label, in spec.nodeAffinity", reason, maxTerms)
	case len(narrowed) == 0:
		p.warn("%s, and no node suits all pools of the pod: compare their spec.nodeName and spec.nodeAffinity", reason)
	default:
		p.required, p.reasons = narrowed, append(p.reasons, "required: "+reason)
	}
}

// prefer adds a preference for the nodes, unless the pod can go to no other nodes anyway.
func (p *Plan) prefer(nodes nodeSet, weight int32, reason string) {
	if len(nodes) == 0 || len(p.preferred)+len(nodes) > maxTerms || p.required.isWithin(nodes) {
		return
	}
	for _, t := range nodes {
		preference := corev1.PreferredSchedulingTerm{Weight: weight, Preference: t.toSelectorTerm()}
		if !slices.ContainsFunc(p.preferred, func(q corev1.PreferredSchedulingTerm) bool {
			return q.Weight == weight && isSameTerm(q.Preference, preference.Preference)
		}) {
			p.preferred = append(p.preferred, preference)
		}
	}
	p.reasons = append(p.reasons, "preferred: "+reason)
}

func (p *Plan) warn(format string, args ...any) {
	p.Warnings = append(p.Warnings, fmt.Sprintf(format, args...))
}

// describePools returns a text such as "pool a" or "pools a, b".
func describePools(pools []*v2beta1.SpiderIPPool) string {
	var names []string
	for _, pool := range pools {
		names = append(names, pool.Name)
	}
	if len(names) == 1 {
		return "pool " + names[0]
	}
	return "pools " + abbreviateNames(names)
}

func abbreviateNames(names []string) string { return holder.JoinFirstNames(names, 5) }
