package reader

import (
	"context"
	"fmt"
	"maps"
	"net/netip"
	"slices"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/cmd/kubectl-holdfast/internal/inventory"
	"github.com/holdfast-ipam/holdfast/cmd/kubectl-holdfast/internal/manifest"
	"github.com/holdfast-ipam/holdfast/cmd/kubectl-holdfast/internal/why"
	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/diagnose/view"
	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
)

// maxNodesAskedForLinks limits the nodes on which `why` looks for a network's master.
const maxNodesAskedForLinks = 50

// GetPod returns a pod.
func (r *Reader) GetPod(ctx context.Context, namespace, name string) (*corev1.Pod, error) {
	pod, err := r.kube.Pods(namespace).Get(ctx, name, metav1.GetOptions{})
	return pod, r.explainAPIError(fmt.Sprintf("pod %s in namespace %s", name, namespace), err)
}

// ExplainPod explains the addresses and the node of a pod of the cluster. The notes say what could not be read.
func (r *Reader) ExplainPod(ctx context.Context, pod *corev1.Pod) (e *Explanation, notes []string, err error) {
	owner := r.readOwner(ctx, pod)
	own, pods := newAddressRecordsLoader(r), []*corev1.Pod{pod}
	err = runParallel(
		func() error { return own.loadEndpoints(ctx, pod.Namespace, named(pod.Name)) },
		func() error { return own.loadVirtualMachineEndpoints(ctx, pods) },
	)
	if err != nil {
		return nil, nil, err
	}
	var endpoints []*v2beta1.SpiderEndpoint
	for _, e := range own.found.Endpoints {
		endpoints = append(endpoints, e.Stored)
	}
	c, notes, err := r.loadReadableInputs(ctx, pods, addressesOf(pods, endpoints))
	if err != nil {
		return nil, nil, err
	}
	e = &Explanation{Pools: c.Pools}
	if e.Scheduling, err = r.explainScheduling(ctx, c, pod); err != nil {
		return nil, nil, err
	}
	if pod.Spec.HostNetwork {
		return nil, nil, fmt.Errorf("pod %s uses the addresses of its node (hostNetwork)", pod.Name)
	}
	e.Interfaces = c.ExplainPod(pod)
	own.found.SetPools(view.InOrder(c.Pools))
	own.addCurrentAddresses(pod, e.Interfaces)

	hasEnded := cluster.HasTerminalPhase(pod)
	for i := range e.Interfaces {
		a := &e.Interfaces[i]
		a.IsUpdating = owner != nil && owner.IsUpdating
		if err := r.checkAvailability(ctx, c, a); err != nil {
			return nil, nil, err
		}
		if hasEnded && !a.Foreign && len(a.Has) == 0 {
			a.Pools, a.Automatic, a.Error = nil, nil, fmt.Sprintf("the pod has ended (%s), and needs no address", pod.Status.Phase)
		}
	}
	c.MarkRenumberedAddresses(e.Interfaces)
	e.Refused, e.Policies = r.lastRefusal(ctx, pod), r.explainPolicies(ctx, pod, e.Interfaces)
	e.LacksRules = r.lacksRules(ctx, pod, e)
	if r.checkMasters(ctx, e.Interfaces); !hasEnded {
		e.Findings = why.WithoutRepetitions(c.JudgePod(ctx, pod, owner, e.Refused.Text != "", e.Interfaces), e.Interfaces)
	}
	return e, notes, nil
}

// readOwner returns the workload of a pod that waits for its network. It returns nil for any other pod, and if the workload
// cannot be read.
func (r *Reader) readOwner(ctx context.Context, pod *corev1.Pod) *why.Workload {
	kindName, name := identity.TopOwner(pod)
	kind, isKnown := manifest.FindWorkloadKind(kindName)
	if !isKnown || !cluster.AwaitsAddress(pod) {
		return nil
	}
	files, err := r.ReadWorkload(ctx, kind, pod.Namespace, name)
	if err != nil {
		return nil
	}
	w := files.Objects[0].Workload()
	if w.Selector != nil && (w.Kind == "Deployment" || w.Kind == "DaemonSet") {
		siblings, _ := r.pods(ctx, pod.Namespace, "", metav1.FormatLabelSelector(w.Selector)) // Without them, no update is known.
		noteProgress(w, siblings)
	}
	return w
}

// checkMasters gives an error to each interface that would get an address, and whose network's master is missing on one
// of its nodes. It asks the ready agents, and passes over those that do not answer.
func (r *Reader) checkMasters(ctx context.Context, choices []why.InterfacePoolChoice) {
	nodes := map[string]bool{}
	for _, choice := range choices {
		for _, node := range choice.NodesThatNeedMasters() {
			nodes[node] = true
		}
	}
	if len(nodes) == 0 {
		return
	}
	agents, _ := r.AgentPodsByNode(ctx, slices.Collect(maps.Keys(nodes))...) // The settings have a warning for that.
	var asked []*corev1.Pod
	for _, agent := range view.InOrder(agents) {
		if nodes[agent.Spec.NodeName] && cluster.IsPodReady(agent) && len(asked) < maxNodesAskedForLinks {
			asked = append(asked, agent)
		}
	}
	links := r.DescribeNodes(ctx, asked)
	for i := range choices {
		choices[i].SetErrorIfMasterIsMissing(links)
	}
}

// addCurrentAddresses adds the pod's current addresses to the explanations of its interfaces. Addresses that
// are kept for the pod's name count as current too. The loader must have only the pod's SpiderEndpoints.
func (l *addressRecordsLoader) addCurrentAddresses(pod *corev1.Pod, explanations []why.InterfacePoolChoice) {
	add := func(a why.CurrentAddress) {
		if a.Kept == nil && cluster.HasTerminalPhase(pod) { // Its status may show an address that another pod has by now.
			return
		}
		for i := range explanations {
			if explanations[i].Name == a.Interface {
				explanations[i].AddCurrentAddress(a)
			}
		}
	}
	known := false
	var kept []why.CurrentAddress
	for _, e := range l.found.EffectiveEndpoints() {
		if !e.Sticky && e.PodUID != string(pod.UID) {
			continue
		}
		for _, a := range e.Addresses {
			detail, err := cluster.DecodeAddressConfig(a.Detail)
			current := why.CurrentAddressOf(&e, a, detail.Pool)
			if e.Sticky && cluster.AwaitsAddress(pod) {
				if e.PodUID == string(pod.UID) { // The ADD of another interface may have written the endpoint.
					current.Kept.Standing = selection.Moved
				}
				kept, known = append(kept, current), true
			} else if err == nil {
				add(current)
				known = true
			}
		}
	}
	for i := range explanations {
		explanations[i].AddKeptAddresses(kept)
	}
	for _, e := range addressesInPodStatus(pod) {
		if pools := l.found.PoolsContaining(e.Addr); !known && len(pools) > 0 {
			add(why.CurrentAddress{Interface: e.Holder.Interface, Pool: pools[0], Addr: e.Addr})
		}
	}
}

// checkAvailability gives an error to an interface whose static address is taken, or whose pools are exhausted.
func (r *Reader) checkAvailability(ctx context.Context, c *why.PoolChoiceInputs, iface *why.InterfacePoolChoice) error {
	if !iface.MayNeedAddresses() {
		return nil
	}
	holders := map[netip.Addr]why.Holder{}
	for _, addr := range iface.Asks {
		found, err := r.RecordsOfAddress(ctx, addr, iface.Namespace)
		if err != nil {
			return err
		}
		a := found.DescribeAddresses(addr)[0]
		isOwn := a.Namespace == iface.Namespace && a.Pod == iface.Pod
		if holder := (why.Holder{Text: describeHolder(&a), NamedBy: a.NamedBy}); holder.Text != "" && !isOwn {
			if pod, err := r.GetPod(ctx, a.Namespace, a.Pod); err == nil {
				holder.Pod = pod
			}
			holders[addr] = holder
		}
	}
	iface.SetErrorIfAddressUnavailable(c.Pools, holders)
	return nil
}

// describeHolder names the pod, owner or host that has an address. It returns "" if the address has no holder.
func describeHolder(a *inventory.AddressDescription) string {
	switch a.State {
	case inventory.AssignedToPod, inventory.AwaitingPodStart:
		return "pod " + a.Namespace + "/" + a.Pod
	case inventory.KeptForOwnersNextPod, inventory.UsedByExternalHost, inventory.UsedByNodeInterface:
		return a.KeptBy
	}
	if a.Wanted { // The user may not read whether its pod runs.
		return a.KeptBy
	}
	return ""
}
