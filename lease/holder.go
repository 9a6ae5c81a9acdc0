package lease

import (
	"fmt"
	"time"
)

// HolderKind is the kind of a [Holder].
type HolderKind uint8

// These are the kinds of holders.
const (
	// HolderNone is the kind of the zero Holder.
	HolderNone HolderKind = iota
	// HolderPodName is a pod name that outlives each pod, such as the name of a StatefulSet's pod.
	HolderPodName
	// HolderMachine is a virtual machine. The names of its pods differ from its own name.
	HolderMachine
	// HolderOtherObject is an object of a kind that only a later release of Holdfast knows. Its address stays
	// pinned.
	HolderOtherObject
	// HolderPod is an individual pod that either had the address before any node leased it, or waits for it
	// as a static address.
	HolderPod
	// HolderSeveralPods stands for several pods that appear to use the same address. The pin names one of
	// them, and none of them can ask for the address.
	HolderSeveralPods
	// HolderIPAMClaim is an IPAMClaim that keeps the address for its next pod.
	HolderIPAMClaim
	// HolderExternalHost is a host outside the cluster that was seen to use the address.
	HolderExternalHost
	// HolderNode is a node that has the address on one of its own interfaces.
	HolderNode
	// HolderWorkload is a workload that names the address. No pin has it, see [Naming].
	HolderWorkload
)

// Holder is the decoded owner of a pinned address. A block stores it as an [Identity], whose four strings are
// used differently for each [HolderKind]. Only this file knows that encoding.
type Holder struct {
	Kind HolderKind
	// Namespace and Name name the pod, virtual machine or other object. A node has only a Name, and an
	// external host has neither.
	Namespace, Name string
	// Interface is the interface that had the address last. For an external host it is the pod's interface
	// that detected the conflict. It is empty for an IPAMClaim and for several pods.
	Interface string
	// MAC is the MAC address of an external host, and Until is when its address's quarantine ends.
	MAC   string
	Until time.Time
	// ObjectKind is the API kind of a virtual machine, a workload or another object.
	ObjectKind string
}

// These are the stored values of [Identity].Kind. Kind is empty for a StatefulSet pod's name.
const (
	// KindPod is stored for [HolderPod], [HolderSeveralPods] and [HolderIPAMClaim]. Such a pin only keeps
	// other pods away ([Block.Hold]): it does not suffice to answer an ADD, and needs no SpiderEndpoint.
	KindPod = "Pod"
	// KindMachine is stored for [HolderMachine].
	KindMachine = "VirtualMachineInstance"
	// KindForeign is stored for [HolderExternalHost]. The node that leases the address writes the pin, so
	// that pods on other nodes learn of the address conflict.
	KindForeign = "ForeignMachine"
	// KindNode is stored for [HolderNode] ([lessee.Lessee.KeepOut]).
	KindNode = "Node"
)

// Earlier releases must be able to read every pin. So an IPAMClaim and a group of pods are stored like one
// pod, with a fake interface name: no real interface has a colon in its name. A node is stored with a fake
// namespace, because the schema requires one.
const (
	ipamClaimMarkerInterface    = "kind:IPAMClaim"
	severalPodsMarkerInterface  = "pods:several"
	nodePinPlaceholderNamespace = "node"
)

// Holder decodes the stored form of a pin's owner.
func (i Identity) Holder() Holder {
	h := Holder{Namespace: i.Namespace, Name: i.Pod, Interface: i.Interface}
	switch {
	case i == Identity{}:
	case i.Kind == "":
		h.Kind = HolderPodName
	case i.Kind == KindMachine:
		h.Kind, h.ObjectKind = HolderMachine, i.Kind
	case i.Kind == KindPod && i.Interface == ipamClaimMarkerInterface:
		h.Kind, h.Interface = HolderIPAMClaim, ""
	case i.Kind == KindPod && i.Interface == severalPodsMarkerInterface:
		h.Kind, h.Interface = HolderSeveralPods, ""
	case i.Kind == KindPod:
		h.Kind = HolderPod
	case i.Kind == KindNode:
		h.Kind, h.Namespace = HolderNode, ""
	case i.Kind == KindForeign:
		until, _ := time.Parse(time.RFC3339, i.Namespace) // An invalid time counts as long past.
		h = Holder{Kind: HolderExternalHost, Interface: i.Interface, MAC: i.Pod, Until: until}
	default:
		h.Kind, h.ObjectKind = HolderOtherObject, i.Kind
	}
	return h
}

// Identity returns the form in which a block stores this owner of a pin.
func (h Holder) Identity() Identity {
	i := Identity{Namespace: h.Namespace, Pod: h.Name, Interface: h.Interface}
	switch h.Kind {
	case HolderMachine:
		i.Kind = KindMachine
	case HolderOtherObject:
		i.Kind = h.ObjectKind
	case HolderPod:
		i.Kind = KindPod
	case HolderSeveralPods:
		i.Kind, i.Interface = KindPod, severalPodsMarkerInterface
	case HolderIPAMClaim:
		i.Kind, i.Interface = KindPod, ipamClaimMarkerInterface
	case HolderNode:
		i.Kind, i.Namespace = KindNode, nodePinPlaceholderNamespace
	case HolderExternalHost:
		i.Kind, i.Namespace, i.Pod = KindForeign, h.Until.UTC().Format(time.RFC3339), h.MAC
	}
	return i
}

// Holder returns the pin's owner in decoded form.
func (p Pin) Holder() Holder { return p.Identity.Holder() }

// OutlivesPod reports whether the holder keeps its addresses from one pod to the next.
func (h Holder) OutlivesPod() bool { return h.Kind == HolderPodName || h.IsObject() }

// IsObject reports whether the holder is an API object, such as a virtual machine, that is not named like its
// pods.
func (h Holder) IsObject() bool { return h.Kind == HolderMachine || h.Kind == HolderOtherObject }

// EndsWithPod reports whether the holder's pin is removed when the named pod no longer has the address.
func (h Holder) EndsWithPod() bool { return h.Kind == HolderPod || h.Kind == HolderSeveralPods }

// EndsWithLease reports whether the holder's pin is removed when the lease of its address ends.
func (h Holder) EndsWithLease() bool { return h.Kind == HolderExternalHost || h.Kind == HolderNode }

// IsPodOrIPAMClaim reports whether the pin is for an individual pod, several pods or an IPAMClaim. Such a pin
// keeps the address for a pod without tying it to a name that outlives the pod.
func (h Holder) IsPodOrIPAMClaim() bool { return h.EndsWithPod() || h.Kind == HolderIPAMClaim }

// Key returns "namespace/name", the key under which a cache stores the holder's pod and SpiderEndpoint.
func (h Holder) Key() string { return h.Namespace + "/" + h.Name }

// String names the holder in a message. A virtual machine is called a pod, as in the status of a pool.
func (h Holder) String() string {
	switch h.Kind {
	case HolderExternalHost:
		return Foreign{MAC: h.MAC, Until: h.Until}.String()
	case HolderIPAMClaim:
		return "IPAMClaim " + h.Key()
	case HolderNode:
		return "node " + h.Name
	case HolderWorkload:
		return h.ObjectKind + " " + h.Key()
	}
	return "pod " + h.Key()
}

// Foreign is an external host that uses an address of a pool.
type Foreign struct {
	// MAC is the host's MAC address.
	MAC string
	// Interface is the pod interface on which the conflict was detected.
	Interface string
	// Until is when the address's cool-down ends, in whole seconds.
	Until time.Time
}

// String describes the external host for an error message.
func (f Foreign) String() string {
	return fmt.Sprintf("an external host with MAC address %s (no pod gets it before %s)", f.MAC, f.Until.UTC().Format(time.RFC3339))
}
