package audit

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/netip"
	"slices"

	"go4.org/netipx"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/yaml"

	"github.com/holdfast-ipam/holdfast/crds/holdfast/v1alpha1"
	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
	"github.com/holdfast-ipam/holdfast/lease"
)

// ConvertPod converts a pod for a Snapshot. It returns an error if an address in the pod's status is invalid.
func ConvertPod(from *corev1.Pod) (Pod, error) {
	pod := Pod{
		Namespace: from.Namespace,
		Name:      from.Name,
		// A static pod has two UIDs. The container runtime uses the kubelet's UID, which the mirror pod
		// carries in an annotation.
		UID:         cmp.Or(from.Annotations[corev1.MirrorPodAnnotationKey], string(from.UID)),
		Node:        from.Spec.NodeName,
		HostNetwork: from.Spec.HostNetwork,
		Running:     from.Status.Phase == corev1.PodRunning && from.DeletionTimestamp == nil,
		OptedOut:    from.Annotations[identity.KeepAnnotation] == "false",

		StartedByMultus: from.Annotations[networkStatusAnnotation] != "",
		InstallsMultus:  installsMultus(from),
		NotReady: slices.ContainsFunc(from.Status.Conditions, func(c corev1.PodCondition) bool {
			return c.Type == corev1.PodReady && c.Status == corev1.ConditionFalse
		}),
	}
	if owner := metav1.GetControllerOf(from); owner != nil && owner.Kind == "StatefulSet" && owner.APIVersion == "apps/v1" {
		pod.StatefulSet = owner.Name
	} else if owner != nil && owner.Kind == kindVirtualMachine {
		pod.Machine = owner.Name
	}
	for _, ip := range from.Status.PodIPs {
		addr, err := netip.ParseAddr(ip.IP)
		if err != nil {
			return pod, err
		}
		pod.Addrs = append(pod.Addrs, addr)
	}
	return pod, nil
}

// ConvertStatefulSet converts a StatefulSet for a Snapshot.
func ConvertStatefulSet(from *appsv1.StatefulSet) StatefulSet {
	set := StatefulSet{Namespace: from.Namespace, Name: from.Name, Replicas: 1, Retention: identity.RetentionOf(from)}
	if from.Spec.Replicas != nil {
		set.Replicas = int(*from.Spec.Replicas)
	}
	if from.Spec.Ordinals != nil {
		set.Start = int(from.Spec.Ordinals.Start)
	}
	return set
}

// ConvertEndpoint converts a SpiderEndpoint for a Snapshot.
func ConvertEndpoint(from *v2beta1.SpiderEndpoint) (Endpoint, error) {
	e := Endpoint{
		Namespace:     from.Namespace,
		Name:          from.Name,
		PodUID:        from.Status.Current.UID,
		Node:          from.Status.Current.Node,
		OwnerKind:     from.Status.OwnerControllerType,
		RetainedAfter: identity.RetainedAfter(from, from.Status.OwnerControllerType, from.Status.Current.UID),
		Owned:         slices.ContainsFunc(from.OwnerReferences, func(o metav1.OwnerReference) bool { return o.Kind != "Pod" }),
	}
	for _, i := range from.Status.Current.IPs {
		for text, pool := range map[string]string{i.IPv4: i.IPv4Pool, i.IPv6: i.IPv6Pool} {
			if text == "" {
				continue
			}
			prefix, err := netip.ParsePrefix(text)
			if err != nil {
				return e, err
			}
			e.Addresses = append(e.Addresses, EndpointAddress{i.Interface, prefix, pool})
		}
	}
	if decoded, err := cluster.FromSpiderEndpoint(from); err == nil && cluster.AwaitsFirstPod(&decoded) {
		for _, a := range decoded.Addresses {
			e.Awaited = append(e.Awaited, a.Addr)
		}
	}
	return e, nil
}

// ConvertPool converts a SpiderIPPool for a Snapshot.
func ConvertPool(from *v2beta1.SpiderIPPool) (Pool, error) {
	p := Pool{Name: from.Name, Object: from, AllocatedCount: -1, TotalCount: -1}
	var err error
	if p.Subnet, err = netip.ParsePrefix(from.Spec.Subnet); err != nil {
		return p, err
	}
	exclude := from.Spec.ExcludeIPs
	for _, u := range from.Spec.Unusable() {
		exclude = append(exclude[:len(exclude):len(exclude)], u.Addr.String())
	}
	ips := from.Spec.IPs
	if p.Parts = from.Spec.PerNode; p.Parts != nil {
		ips = []string{netipx.RangeOfPrefix(p.Subnet).String()}
	}
	if p.Range, err = parseIPSet(ips, exclude); err != nil {
		return p, err
	}
	if from.Status.AllocatedIPs != nil {
		if err := json.Unmarshal([]byte(*from.Status.AllocatedIPs), &p.Allocated); err != nil {
			return p, fmt.Errorf("status.allocatedIPs: %w", err)
		}
	}
	if from.Status.AllocatedIPCount != nil {
		p.AllocatedCount = *from.Status.AllocatedIPCount
	}
	if from.Status.TotalIPCount != nil {
		p.TotalCount = *from.Status.TotalIPCount
	}
	return p, nil
}

// ConvertBlock converts an IPBlock for a Snapshot. It does not use the agent's parser, so that a bug in that
// parser shows up as a disagreement.
func ConvertBlock(from *v1alpha1.IPBlock) (Block, error) {
	b := Block{Name: from.Name}
	var err error
	if b.Prefix, err = netip.ParsePrefix(from.Spec.CIDR); err != nil {
		return b, err
	}
	for _, l := range from.Spec.Leases {
		addrs, err := expandRanges(l.Addresses)
		if err != nil {
			return b, err
		}
		b.Leases = append(b.Leases, Lease{Node: l.Node, NodeUID: l.NodeUID, Addrs: addrs})
	}
	for _, p := range from.Spec.Pins {
		addr, err := netip.ParseAddr(p.Address)
		if err != nil {
			return b, err
		}
		switch p.Kind {
		case lease.KindPod:
			b.OtherIPAMPins = append(b.OtherIPAMPins, Pin{Addr: addr, Pod: p.Pod, Interface: p.Interface})
		case lease.KindNode:
			b.NodeAddrs = append(b.NodeAddrs, addr)
		case lease.KindForeign: // An external host has the address, not a pod.
		default:
			b.Pins = append(b.Pins, Pin{Addr: addr, Pod: p.Pod, Interface: p.Interface, Kind: p.Kind, Releasing: p.Releasing})
		}
	}
	return b, nil
}

// ParseAgentSettings reads two settings from the agents' conf.yml into the snapshot: whether StatefulSet pods
// keep their addresses (Sticky), and whether other pods go without SpiderEndpoints (OnlySticky).
func (s *Snapshot) ParseAgentSettings(conf string) error {
	settings := struct {
		EnableStatefulSet *bool
		Endpoints         string
	}{}
	if err := yaml.Unmarshal([]byte(conf), &settings); err != nil {
		return fmt.Errorf("read conf.yml: %w", err)
	}
	s.Sticky = settings.EnableStatefulSet == nil || *settings.EnableStatefulSet
	s.OnlySticky = settings.Endpoints == "statefulset"
	return nil
}
