package lease

import (
	"fmt"
	"strings"
	"unicode/utf8"
)

// Identity names one interface of one StatefulSet pod. It outlives the pod: all pods
// that ever have the name share one identity.
type Identity struct {
	Namespace string
	Pod       string
	// Interface is the one that had the address last. An address may move to another interface of
	// the next pod, so this field does not tell its owner ([Identity.Same]).
	Interface string
	// Kind is empty for a StatefulSet's pod. Otherwise the identity is an object of
	// this kind, such as a virtual machine, which has one pod after another. Pod is
	// then the object's name, and a pod of the same name is another identity. See
	// [KindPod] for an identity that is a single pod.
	Kind string
}

// KindPod is the Kind of a pod that had its address before any node leased it, for
// example from another IPAM ([Block.Hold]). Its pin lasts as long as the pod
// has the address. No ADD is answered with such an address, and no endpoint is needed for
// the pin.
const KindPod = "Pod"

// The limits of a pin in the schema of a block.
const (
	maxInterface = 15
	maxName      = 63 + len("/") + 253
	maxKind      = 63
)

// Validate returns [ErrInvalid] if no block can store a pin of the identity.
func (i Identity) Validate() error {
	name := i.Namespace + "/" + i.Pod
	switch {
	case !IsInterface(i.Interface):
		return fmt.Errorf("%w: the name of interface %.32q has to have 1 to %d bytes", ErrInvalid, i.Interface, maxInterface)
	case i.Namespace == "" || i.Pod == "" || len(name) > maxName || strings.Count(name, "/") != 1 || !utf8.ValidString(name):
		return fmt.Errorf("%w: %.400q is not the namespace and name of an object", ErrInvalid, name)
	case len(i.Kind) > maxKind:
		return fmt.Errorf("%w: %.100q is not a kind", ErrInvalid, i.Kind)
	}
	return nil
}

// IsInterface reports whether a pin can have the name of an interface.
func IsInterface(name string) bool {
	return name != "" && len(name) <= maxInterface && utf8.ValidString(name)
}

// Same reports whether an address that is pinned to i is that of other too. An identity that lasts
// owns the addresses of all its interfaces.
func (i Identity) Same(other Identity) bool {
	return i == other || i.Lasts() && i.name() == other.name()
}

// name returns the identity without its interface.
func (i Identity) name() Identity {
	i.Interface = ""
	return i
}

// Lasts reports whether the identity owns its address until it gives it up: it is no single pod,
// no external host and no node.
func (i Identity) Lasts() bool { return i.Kind != KindPod && !i.ofLessee() }

// ofLessee reports whether a pin of the identity lasts no longer than the lease of its address.
func (i Identity) ofLessee() bool { return i.Kind == KindForeign || i.Kind == KindNode }

// String returns "namespace/pod:interface", after the kind if there is one.
func (i Identity) String() string {
	text := i.Namespace + "/" + i.Pod + ":" + i.Interface
	if i.Kind != "" {
		text = i.Kind + " " + text
	}
	return text
}
