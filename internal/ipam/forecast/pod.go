package forecast

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	nadv1 "github.com/k8snetworkplumbingwg/network-attachment-definition-client/pkg/apis/k8s.cni.cncf.io/v1"
	corev1 "k8s.io/api/core/v1"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/base/bounded"
	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
	"github.com/holdfast-ipam/holdfast/internal/kube/application"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
)

// Annotations returns the keys of the annotations by which a pod asks for networks, addresses and routes.
func Annotations() []string {
	return []string{
		selection.PoolAnnotation, selection.PoolListAnnotation, application.SubnetAnnotation, application.SubnetListAnnotation, selection.AddressesAnnotation,
		"v1.multus-cni.io/default-network", nadv1.NetworkAttachmentAnnot, selection.RoutesAnnotation, DefaultRouteAnnotation,
	}
}

// JudgePod returns what is wrong with a new pod on any node, and however many addresses are free. What is unknown causes
// no finding.
func (f *Facts) JudgePod(pod *corev1.Pod) []Finding {
	found, served := f.judgePod(pod)
	return append(found, judgeListsOfInstances(served)...)
}

// judgeListsOfInstances finds a pod that leaves the addresses of its annotation to pods with ordinals.
func judgeListsOfInstances(served []*Interface) []Finding {
	if !slices.ContainsFunc(served, func(i *Interface) bool { return len(i.Selected.OfInstances) > 0 }) {
		return nil
	}
	return []Finding{{
		Reason: NoEffect,
		Cause:  "the addresses in annotation " + selection.AddressesAnnotation + " are for pods with ordinals, so this pod gets another one of its pools",
		Cure:   "If they are meant for it, name one address and leave out " + identity.KeepAnnotation + ", or make a pool of these and name that",
	}}
}

// judgePod also returns the interfaces that are known to get addresses from Holdfast.
func (f *Facts) judgePod(stored *corev1.Pod) (found findings, served []*Interface) {
	pod := selection.DecodePod(stored, f.Keeping)
	if stored.Spec.HostNetwork {
		if key := ChangedAnnotation(stored.Annotations, nil); key != "" {
			found.add(Finding{Reason: NoEffect, Cause: "annotation " + key + " has no effect on a pod with hostNetwork", Cure: "remove one of the two"})
		}
		return found, nil
	}
	names, errNetworks := f.Interfaces(pod)
	for _, err := range append(pod.AnnotationErrors(), errNetworks) {
		if err != nil {
			found.add(FindingOf(InvalidAnnotation, err))
		}
	}
	if len(found) > 0 || len(names) > bounded.PlacedInterfaces || f.awaitsGroup(stored) {
		return found, nil
	}
	all := make([]*Interface, len(names))
	for n, name := range names {
		i := f.Foresee(pod, name, nil)
		switch all[n] = i; {
		case !i.isCertain():
		case i.Err != nil:
			found.add(i.refusal())
		default:
			served = append(served, i)
		}
	}
	for _, text := range selection.UnknownKeyWarnings(stored.Annotations) {
		found.add(Finding{Reason: UnknownKey, Cause: text})
	}
	found.add(judgeOtherIPAMs(pod, all)...)
	found.add(judgeAnnotatedRoutes(all)...)
	found.add(judgeStaticAddresses(pod, all)...)
	found.add(judgeMACsOfPod(f.FixedMACs(stored))...)
	found.add(JudgeLinks(pod, linksOf(all), f.ServiceCIDRs)...)
	return found, served
}

// refusal returns the finding for the interface's error. Other pools can cure it, unless it lies in the pod's static addresses.
func (i *Interface) refusal() Finding {
	f := FindingOf(NoAddress, i.Err)
	f.Pod, f.Interface = i.Input.Pod.Name, i.Input.Interface
	if !i.IsFinal {
		_, errOfPod := i.Input.Choices()
		f.MayComeLater = errOfPod == nil || hasPlainList(i.Input.Pod)
	}
	return f
}

// hasPlainList reports whether the pools decide which interface gets a pod's static addresses.
func hasPlainList(pod *corev1.Pod) bool {
	static, _ := selection.StaticAddressesByInterface(pod.Annotations)
	return len(static[selection.AnyInterface]) > 0
}

// awaitsGroup reports whether the webhook is going to add the networks of a group to a pod template.
func (f *Facts) awaitsGroup(pod *corev1.Pod) bool {
	return pod.UID == "" && (namesGroup(pod.Annotations) || f.Namespace != nil && namesGroup(f.Namespace.Annotations))
}

func namesGroup(annotations map[string]string) bool {
	return annotations["cni.spidernet.io/rdma-resource-inject"]+annotations["cni.spidernet.io/network-resource-inject"] != ""
}

// isCertain reports whether the agent will be asked for the interface, and will answer as the forecast says. That is open
// while an automatic pool may still come or grow, and if an unknown network may have another IPAM or name other pools.
func (i *Interface) isCertain() bool {
	in := &i.Input
	subnets, _ := in.Decoded.Subnets(in.Interface)
	_, hasOwner := application.OfPod(in.Pod)
	switch {
	case i.Network.HasOtherIPAM():
		return false
	case i.Network.Missing && i.Network.Name == in.ClusterNetwork: // Multus also takes a file for the cluster's network.
		return false
	case i.IsFinal:
		return true
	case len(subnets) > 0:
		return in.NoAutomaticPools || !hasOwner
	case i.Network.IPAM == OwnIPAM || len(in.Profile) > 0:
		return true
	case errors.Is(i.Err, selection.ErrNoPoolNamed) || i.Selected.Default && len(i.Selected.Chosen) == 0:
		return false
	}
	isRouted := in.RoutedNetwork != "" && i.Network.Name == ""
	interfaces, _ := in.Decoded.Interfaces()
	return isRouted || len(interfaces) == 1 || i.isAnnotated()
}

// isAnnotated reports whether the pod names pools, a subnet or an address for this very interface.
func (i *Interface) isAnnotated() bool {
	static, _ := selection.StaticAddressesByInterface(i.Input.Pod.Annotations)
	return len(static[i.Input.Interface]) > 0 || slices.Contains(i.Input.Decoded.InterfacesWithAnnotatedPools(), i.Input.Interface)
}

// judgeOtherIPAMs finds the pools and addresses that a pod names for networks of another IPAM.
func judgeOtherIPAMs(pod *selection.Pod, all []*Interface) (found []Finding) {
	hasOwn := slices.ContainsFunc(all, func(i *Interface) bool { return !i.Network.HasOtherIPAM() })
	namesAny := pod.Object.Annotations[selection.PoolAnnotation]+pod.Object.Annotations[selection.AddressesAnnotation] != ""
	for _, i := range all {
		if isMeant := namesAny && !hasOwn || i.isAnnotated(); isMeant && i.Network.HasOtherIPAM() && i.Network.Name != "" {
			found = append(found, Finding{
				Reason: NoEffect, Interface: i.Input.Interface,
				Cause: fmt.Sprintf("the pools and addresses that the pod names have no effect on %s, because the IPAM of network %s is %.40q", i.Input.Interface, i.Network.Name, i.Network.IPAM),
				Cure:  fmt.Sprintf(`write "type": %q in its "ipam", or name another network`, OwnIPAM),
			})
		}
	}
	return found
}

// judgeStaticAddresses finds what no single CNI ADD can see: an address that two interfaces ask for, and one of a plain list
// that none asks for.
func judgeStaticAddresses(pod *selection.Pod, all []*Interface) (found []Finding) {
	askedBy, shared, isKnown := map[netip.Addr]string{}, map[netip.Addr]bool{}, true
	for _, i := range all {
		if i.Network.HasOtherIPAM() {
			continue
		}
		if i.Input.Pools == nil || i.Err != nil && i.isCertain() {
			return nil
		}
		for _, addr := range i.Input.ShareOfPlainList() {
			shared[addr] = true
		}
		isKnown = isKnown && (i.isCertain() || i.Network.Name == "")
		for _, s := range i.Selected.Chosen {
			if first, twice := askedBy[s.Addr]; twice && i.isCertain() {
				found = append(found, SameAddressTwice(pod.Object.Name, first, i.Input.Interface, s.Addr))
			} else if i.isCertain() {
				askedBy[s.Addr] = i.Input.Interface
			}
		}
	}
	if isFirstOpen := !all[0].isCertain() && !all[0].Network.HasOtherIPAM(); isFirstOpen && len(shared) > 0 {
		return found // The nodes' network may take the rest.
	}
	static, _ := selection.StaticAddressesByInterface(pod.Object.Annotations)
	list := static[selection.AnyInterface]
	if n := slices.IndexFunc(list, func(addr netip.Addr) bool { return !shared[addr] }); n >= 0 && isKnown && len(all) > 1 {
		found = append(found, Finding{
			Reason: NoEffect, MayComeLater: true,
			Cause: fmt.Sprintf("no interface gets %s of annotation %s, because none of the pod's networks has it in its pools", list[n], selection.AddressesAnnotation),
			Cure:  fmt.Sprintf(`name its pool in a network, or name the interface, as in {"net1":["%s"]}`, list[n]),
		})
	}
	return found
}

// SameAddressTwice is the finding for two interfaces of a pod that ask for one address.
func SameAddressTwice(pod, first, second string, addr netip.Addr) Finding {
	return Finding{
		Reason: NoAddress, Pod: pod, Interface: second, Cause: fmt.Sprintf("%s and %s both ask for %s", first, second, addr),
		Cure: fmt.Sprintf(`name it for one interface, as in %s: '{"%s":["%s"]}'`, selection.AddressesAnnotation, first, addr),
	}
}

// judgeAnnotatedRoutes finds the routes of the pod's annotation whose gateway none of its interfaces reaches.
func judgeAnnotatedRoutes(all []*Interface) []Finding {
	var routes, taken []selection.Route
	for _, i := range all {
		if i.Network.HasOtherIPAM() {
			continue
		}
		isOfNodes := i.Network.Name == "" && len(all) > 1 // The routes are meant for the networks that the pod names.
		if !isOfNodes && (i.Err != nil || !i.isCertain()) {
			return nil
		}
		for _, pool := range i.pools() {
			subnet, _ := pool.Spec.Prefix() // A selected pool has one.
			routes = i.Selected.Routes
			taken = append(taken, slices.DeleteFunc(slices.Clone(routes), func(r selection.Route) bool { return !r.Fits(i.Input.Interface, subnet) })...)
		}
	}
	return JudgeDroppedRoutes(slices.DeleteFunc(slices.Clone(routes), func(r selection.Route) bool { return slices.Contains(taken, r) }))
}

// JudgeDroppedRoutes returns the finding about the routes of a pod's annotation that none of its interfaces takes.
func JudgeDroppedRoutes(routes []selection.Route) []Finding {
	var dropped []string
	for _, r := range routes {
		dropped = append(dropped, fmt.Sprintf("%s via %s", r.Destination, r.Gateway))
	}
	if len(dropped) == 0 {
		return nil
	}
	return []Finding{{
		Reason: RouteDropped, Cure: "Correct gw, or remove the route",
		Cause: fmt.Sprintf("dropped from annotation %s: %s: no interface of the pod has an address in the gateway's subnet", selection.RoutesAnnotation, strings.Join(dropped, ", ")),
	}}
}

func (i *Interface) pools() []*v2beta1.SpiderIPPool {
	return slices.Concat(i.Selected.IPv4, i.Selected.IPv6)
}

// ChangedAnnotation returns the first of [Annotations] that differs, or an empty string.
func ChangedAnnotation(is, was map[string]string) string {
	for _, key := range Annotations() {
		if is[key] != was[key] {
			return key
		}
	}
	return ""
}

// AnnotatedLate is the finding for a pod whose annotation has changed since it got its network.
func AnnotatedLate(pod *corev1.Pod, key string) Finding {
	cure := "delete the pod, and create it again with the annotation"
	if len(pod.OwnerReferences) > 0 {
		cure = "write it into the template of its workload, and have the pod replaced"
	}
	return Finding{Reason: NoEffect, Pod: pod.Name, Cause: fmt.Sprintf("pod %s runs already, and annotation %s has an effect only when a pod starts", pod.Name, key), Cure: cure}
}

// JudgeRunningInterface finds a secondary interface that a running pod names, and that is not in its network status.
func JudgeRunningInterface(pod *corev1.Pod, ifname string) (f Finding, isMissing bool) {
	isNamed := ifname != cluster.FirstInterface && selection.NamedNetworks(pod, "")[ifname] != ""
	has := slices.ContainsFunc(cluster.NetworkStatus(pod), func(s cluster.InterfaceStatus) bool { return s.Interface == ifname })
	return AnnotatedLate(pod, nadv1.NetworkAttachmentAnnot), isNamed && !has && pod.Status.PodIP != "" && !cluster.HasTerminalPhase(pod)
}
