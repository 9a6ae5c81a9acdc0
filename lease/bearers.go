package lease

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
)

// The pods of a virtual machine have names of their own, and two of them use its address during a migration.
// Only the later pod is protected by a lease and a journal. Labels and owner references do not prove which
// other pods use the address, because a tenant can change them. So the pin records each pod before the pod's
// ADD is answered. A pin that an earlier release has stored may lack that record. The collector then
// keeps it for all pods with KubeVirt's label, until each agent has recorded its pods again.

// Bearer is a pod that is recorded in a pin because it may use the pinned address, such as a virtual
// machine's pod. The pod is in the namespace that the pin names.
type Bearer struct{ Name, UID string }

func (b Bearer) String() string { return b.Name + "/" + b.UID }

// Bearers lists the pods that are recorded in a pin, each as "name/UID", separated by spaces.
type Bearers string

const (
	// incompletePodListMarker is the first element of a pin's list of pods if that list may be incomplete. This
	// is so for a pin that was recreated, or stored without a list.
	incompletePodListMarker = "?"
	// maxPodsPerPin is how many pods may use one address at the same time.
	maxPodsPerPin = 4
)

// BearersOf returns a complete list that contains only the given pod.
func BearersOf(pod Bearer) Bearers { return Bearers(pod.String()) }

// All returns the pods of the list.
func (b Bearers) All() (pods []Bearer) {
	for text := range strings.FieldsSeq(string(b)) {
		if name, uid, ok := strings.Cut(text, "/"); ok {
			pods = append(pods, Bearer{name, uid})
		}
	}
	return pods
}

// Complete reports whether the list is known to contain every pod that may use the address.
func (b Bearers) Complete() bool {
	return b != "" && !strings.HasPrefix(string(b), incompletePodListMarker)
}

// Has reports whether a pod is in the list.
func (b Bearers) Has(pod Bearer) bool { return slices.Contains(b.All(), pod) }

// WithPod returns the list with pod added and the ended pods removed. It fails if the list is full.
func (b Bearers) WithPod(pod Bearer, ended []Bearer) (Bearers, error) {
	var texts []string
	pods := slices.DeleteFunc(b.All(), func(o Bearer) bool { return o == pod || slices.Contains(ended, o) })
	if len(pods) >= maxPodsPerPin {
		return b, fmt.Errorf("%d pods have the address already: delete one of %v", len(pods), pods)
	}
	if !b.Complete() {
		texts = append(texts, incompletePodListMarker)
	}
	for _, o := range append(pods, pod) {
		texts = append(texts, o.String())
	}
	return Bearers(strings.Join(texts, " ")), nil
}

// SetBearers replaces the list of pods that the pin of addr records. It does nothing if addr has no pin.
func (b *Block) SetBearers(addr netip.Addr, bearers Bearers) {
	for i := range b.Pins {
		if b.Pins[i].Addr == addr {
			b.Pins[i].Bearers = bearers
		}
	}
}

// PinForFirstPod pins an address that no pod has been answered with, and records pod as its only bearer. The
// collector can then remove the pin of an unfinished placement although the virtual machine has other pods.
func (b *Block) PinForFirstPod(nodeUID string, addr netip.Addr, id Identity, pod Bearer) error {
	err := b.Pin(nodeUID, addr, id)
	if err == nil && pod.Name != "" && pod.UID != "" {
		b.SetBearers(addr, BearersOf(pod))
	}
	return err
}

// NeedsRecordOfPod reports whether the pod still has to be recorded in the pin. A pod with an empty Name needs no
// record: it stands for a pod that the pin itself names, such as a StatefulSet's pod.
func (p *Pin) NeedsRecordOfPod(pod Bearer) bool { return pod.Name != "" && !p.Bearers.Has(pod) }
