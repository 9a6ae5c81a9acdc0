package reader

import (
	"context"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/holdfast-ipam/holdfast/cmd/kubectl-holdfast/internal/inventory"
	"github.com/holdfast-ipam/holdfast/cmd/kubectl-holdfast/internal/manifest"
	"github.com/holdfast-ipam/holdfast/cmd/kubectl-holdfast/internal/why"
	"github.com/holdfast-ipam/holdfast/internal/base/bounded"
	"github.com/holdfast-ipam/holdfast/internal/controller/multus"
	"github.com/holdfast-ipam/holdfast/internal/feature/placement/affinity"
	"github.com/holdfast-ipam/holdfast/internal/ipam/forecast"
	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
	"github.com/holdfast-ipam/holdfast/lease"
)

// GetPod returns a pod.
func (r *Reader) GetPod(ctx context.Context, namespace, name string) (*corev1.Pod, error) {
	pod, err := r.kube.Pods(namespace).Get(ctx, name, metav1.GetOptions{})
	return pod, r.explainAPIError(fmt.Sprintf("pod %s in namespace %s", name, namespace), err)
}

// LoadPoolChoiceInputs reads the objects that decide which pools the pods may use. The second result has a
// warning for each object that could not be read.
func (r *Reader) LoadPoolChoiceInputs(ctx context.Context, pods []*corev1.Pod) (*why.PoolChoiceInputs, []string, error) {
	c, warnings, err := r.LoadReadableInputs(ctx, pods)
	if err == nil && c.PoolsAreHidden {
		return nil, nil, &forbiddenError{"SpiderIPPools"}
	}
	return c, warnings, err
}

// LoadReadableInputs is [Reader.LoadPoolChoiceInputs] for a user who may lack the right to read pools.
func (r *Reader) LoadReadableInputs(ctx context.Context, pods []*corev1.Pod) (*why.PoolChoiceInputs, []string, error) {
	l := newAddressRecordsLoader(r)
	c, err := l.loadPoolsNodesAndSettings(ctx, pods)
	if err != nil {
		return nil, nil, err
	}
	for _, pool := range l.found.Pools {
		c.Free[pool.Name] = l.found.CountFreeAddresses(pool)
	}
	c.Reservation = l.findReservation
	if err := l.loadSubnetsOfPods(ctx, c, pods); err != nil {
		return nil, nil, err
	}
	err = l.loadClaimsAndNetworks(ctx, c, pods)
	return c, l.notes(c), err
}

// notes returns what could not be read. A user who may not read pools lacks most other rights too, and gets one note.
func (l *addressRecordsLoader) notes(c *why.PoolChoiceInputs) []string {
	if c.PoolsAreHidden {
		return []string{"you may not read SpiderIPPools, so the answer has only what the objects and events of the namespace show"}
	}
	return l.found.Warnings
}

// ReadOwner returns the workload of a pod that waits for its network. It returns nil for any other pod, and if the workload
// cannot be read.
func (r *Reader) ReadOwner(ctx context.Context, pod *corev1.Pod) *why.Workload {
	kindName, name := identity.TopOwner(pod)
	kind, isKnown := manifest.FindWorkloadKind(kindName)
	if !isKnown || !cluster.AwaitsAddress(pod) {
		return nil
	}
	files, err := r.ReadWorkload(ctx, kind, pod.Namespace, name)
	if err != nil {
		return nil
	}
	return files.Objects[0].Workload()
}

// findReservation returns the name of a SpiderReservedIP that has the address.
func (l *addressRecordsLoader) findReservation(addr netip.Addr) (name string, ok bool) {
	for _, r := range l.found.Reserved {
		if r.Addresses.Contains(addr) {
			return r.Name, true
		}
	}
	return "", false
}

// loadPoolsNodesAndSettings reads the pools, blocks, nodes, namespaces and the agents' settings.
func (l *addressRecordsLoader) loadPoolsNodesAndSettings(ctx context.Context, pods []*corev1.Pod) (*why.PoolChoiceInputs, error) {
	c := &why.PoolChoiceInputs{
		Pools: forecast.PoolsByName{}, Free: map[string]int64{}, Resources: map[*corev1.Pod]why.PodNICsAndIPAMClaims{},
		Namespaces: map[string]*metav1.PartialObjectMetadata{}, Networks: map[string]forecast.Network{},
		Renumbering: map[netip.Addr]string{},
	}
	err := runParallel(
		func() error { return l.loadPools(ctx) },
		func() error { return l.loadBlocks(ctx, "") },
		func() error { return l.loadNodes(ctx, c, pods) },
		func() error { return l.loadAgentSettings(ctx, c) },
		func() error { return l.loadNamespaces(ctx, c, pods) },
	)
	if err != nil {
		return nil, err
	}
	c.Pools = byName(l.found.StoredPools)
	for _, request := range l.found.Renumbering() {
		if block := l.found.Blocks[lease.BlockOf(request.Address)]; request.IsPending(&block) {
			c.Renumbering[request.Address] = request.Describe()
		}
	}
	c.PoolsAreHidden, c.ServiceCIDRs = l.found.Pools == nil, func() []netip.Prefix {
		coordinators, _ := l.coordinators(ctx) // Without them, only default routes are judged.
		return forecast.ServiceCIDRsOf(coordinators...)
	}
	return c, nil
}

// loadClaimsAndNetworks reads the ResourceClaims, IPAMClaims and networks that the pods name.
func (l *addressRecordsLoader) loadClaimsAndNetworks(ctx context.Context, c *why.PoolChoiceInputs, pods []*corev1.Pod) error {
	for _, pod := range pods {
		c.Resources[pod] = l.loadResourceAndIPAMClaims(ctx, pod)
	}
	return l.loadNetworks(ctx, c, pods)
}

// loadNodes reads the nodes on which the pods may run. For a single pod that stays where it is, it reads only
// that pod's node.
func (l *addressRecordsLoader) loadNodes(ctx context.Context, c *why.PoolChoiceInputs, pods []*corev1.Pod) error {
	only := ""
	if len(pods) == 1 && !affinity.AwaitsFirstStart(pods[0]) {
		only = pods[0].Spec.NodeName
	}
	nodes, err := l.nodes(ctx, named(only))
	for _, node := range nodes {
		c.Nodes = append(c.Nodes, *node)
	}
	return l.turnForbiddenIntoWarning("nodes, so the node rules of pools are not checked", err)
}

// loadAgentSettings reads the agents' settings and the nodes' default CNI configuration.
func (l *addressRecordsLoader) loadAgentSettings(ctx context.Context, c *why.PoolChoiceInputs) (err error) {
	settings := l.loadSettings(ctx)
	c.Settings, c.Keeping = settings.Settings, settings.Keeping
	for _, file := range []string{"cni.conflist", "default-network.conflist"} {
		if text, ok := settings.files[file]; ok {
			if c.Networks[""], err = forecast.ParseNetwork("", text); err != nil {
				l.addWarning(err)
			}
		}
	}
	return nil
}

// loadNamespaces reads the metadata of the pods' namespaces, because a namespace's annotations may name
// pools.
func (l *addressRecordsLoader) loadNamespaces(ctx context.Context, c *why.PoolChoiceInputs, pods []*corev1.Pod) error {
	for _, pod := range pods {
		if c.Namespaces[pod.Namespace] != nil || len(validation.IsDNS1123Label(pod.Namespace)) > 0 {
			continue
		}
		stored, err := l.metadata.Resource(corev1.SchemeGroupVersion.WithResource("namespaces")).Get(ctx, pod.Namespace, metav1.GetOptions{})
		if apierrors.IsNotFound(err) {
			stored, err = &metav1.PartialObjectMetadata{}, nil // The namespace will be created with the pod.
		}
		if err != nil {
			return l.turnForbiddenIntoWarning("namespace "+pod.Namespace+", which may name pools", err)
		}
		c.Namespaces[pod.Namespace] = stored
	}
	return nil
}

// loadNetworks reads the NetworkAttachmentDefinitions of the pods' interfaces, except those that c has already.
func (l *addressRecordsLoader) loadNetworks(ctx context.Context, c *why.PoolChoiceInputs, pods []*corev1.Pod) error {
	var names []string
	for _, pod := range pods {
		decoded := selection.DecodePod(pod, identity.AddressKeepingRules{})
		if pod.Spec.HostNetwork || decoded.CheckNetworkAnnotations() != nil { // The pod's explanation says so.
			continue
		}
		interfaces, _ := decoded.Interfaces()
		for _, ifname := range interfaces {
			n := forecast.NetworkOf(decoded, ifname, c.Settings.ClusterNetwork)
			if _, known := c.Networks[n]; n == "" && !known {
				l.addWarning(fmt.Errorf("the pod names no network for %s, so that is in the cluster's default network: unless its IPAM plugin is spiderpool, pools do not apply", ifname))
			} else if !known {
				names = append(names, n)
			}
		}
	}
	slices.Sort(names)
	for _, full := range slices.Compact(names) {
		namespace, name, _ := strings.Cut(full, "/")
		stored, err := l.kube.Networks(namespace).Get(ctx, name, metav1.GetOptions{})
		switch {
		case apierrors.IsNotFound(err):
			c.Networks[full] = forecast.Network{Name: full, Missing: true}
			continue
		case err != nil:
			if err := l.turnForbiddenIntoWarning("NetworkAttachmentDefinition "+full, err); err != nil {
				return err
			}
			c.Networks[full] = l.renderNetwork(ctx, namespace, name)
			continue
		}
		if c.Networks[full], err = forecast.ParseNetwork(full, stored.Spec.Config); bounded.IsExceeded(err) {
			l.addWarning(err)
		}
	}
	for _, full := range slices.Sorted(maps.Keys(c.Networks)) {
		if full != "" && c.Networks[full].MatchMasterSubnet {
			l.addWarning(fmt.Errorf("network %s uses only pools of the subnets of the node's interface (match_master_subnet), which is not judged here", full))
		}
	}
	return nil
}

// renderNetwork returns the network of a SpiderMultusConfig, which the role view may read. Without one, it is unknown.
func (r *Reader) renderNetwork(ctx context.Context, namespace, name string) forecast.Network {
	var rendered multus.RenderedNetworkAttachment
	if config, err := r.kinds.MultusConfigs(namespace).Get(ctx, name, metav1.GetOptions{}); err == nil && config.DefinitionName() == name {
		rendered, _ = multus.Render(config) // The configuration of an invalid one is empty.
	}
	network, _ := forecast.ParseNetwork(namespace+"/"+name, rendered.Config)
	return network
}

// StaticAddressHolders finds out which of the static addresses that an interface requests are already taken.
// The result maps each taken address to a description of its user: another pod, an owner such as a
// StatefulSet, or an external host.
func (r *Reader) StaticAddressHolders(ctx context.Context, iface *why.InterfacePoolChoice) (map[netip.Addr]string, error) {
	holders := map[netip.Addr]string{}
	if !iface.MayNeedAddresses() {
		return holders, nil
	}
	for _, addr := range iface.Asks {
		found, err := r.RecordsOfAddress(ctx, addr, iface.Namespace)
		if err != nil {
			return nil, err
		}
		a := found.DescribeAddresses(addr)[0]
		isOwn := a.Namespace == iface.Namespace && a.Pod == iface.Pod
		if holder := describeHolder(&a); holder != "" && !isOwn {
			holders[addr] = holder
		}
	}
	return holders, nil
}

// describeHolder names the pod, owner or host that has an address. It returns "" if the address has no holder.
func describeHolder(a *inventory.AddressDescription) string {
	switch a.State {
	case inventory.AssignedToPod, inventory.AwaitingPodStart:
		return "pod " + a.Namespace + "/" + a.Pod
	case inventory.KeptForOwnersNextPod, inventory.UsedByExternalHost, inventory.UsedByNodeInterface:
		return a.KeptBy
	}
	return ""
}

// AddCurrentAddresses adds the pod's current addresses to the explanations of its interfaces. Addresses that
// are kept for the pod's name count as current too.
func (r *Reader) AddCurrentAddresses(ctx context.Context, pod *corev1.Pod, explanations []why.InterfacePoolChoice) error {
	l := newAddressRecordsLoader(r)
	err := runParallel(
		func() error { return l.loadEndpoints(ctx, pod.Namespace, pod.Name) },
		func() error { return l.loadVirtualMachineEndpoints(ctx, []*corev1.Pod{pod}) },
		func() error { return l.loadPools(ctx) },
	)
	if err != nil {
		return err
	}
	add := func(a why.CurrentAddress) {
		if a.Kept == nil && cluster.HasTerminalPhase(pod) { // Its status may show an address that another pod has by now.
			return
		}
		for i := range explanations {
			if explanations[i].Name == a.Interface && explanations[i].Pod == pod.Name {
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
	return nil
}
