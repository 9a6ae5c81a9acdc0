package forecast

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/sets"

	"github.com/holdfast-ipam/holdfast/internal/base/bounded"
	"github.com/holdfast-ipam/holdfast/internal/ipam/holder"
	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
)

// Entry says for whom a list of static addresses names an address.
type Entry struct {
	Interface string
	Ordinal   int32
}

// ListEntries returns the entry of each address in a pod's [selection.AddressesAnnotation], for all ordinals. The pools
// decide about the interfaces of a plain list, so an address that none of them takes has no entry.
func (f *Facts) ListEntries(pod *selection.Pod) map[netip.Addr]Entry {
	lists, _ := selection.StaticAddressesByInterface(pod.Object.Annotations) // An invalid annotation names nothing.
	lists = maps.Clone(lists)
	if _, isPlain := lists[selection.AnyInterface]; isPlain {
		clear(lists)
		names, _ := pod.Interfaces() // Multus rejects an invalid annotation.
		for _, name := range names {
			if i := f.Foresee(pod, name, nil); !i.Network.HasOtherIPAM() {
				lists[name] = i.Input.ShareOfPlainList()
			}
		}
	}
	entries := map[netip.Addr]Entry{}
	for name, list := range lists {
		next := map[bool]int32{}
		for _, addr := range list {
			entries[addr] = Entry{Interface: name, Ordinal: next[addr.Is4()]}
			next[addr.Is4()]++
		}
	}
	return entries
}

// JudgeLostAddresses finds the static addresses that an edit takes from the running pod of a workload without ordinals.
// former has the annotations of its template before the edit.
func (f *Facts) JudgeLostAddresses(w *Workload, former map[string]string) []Finding {
	if w.HasNamedPods() || w.Replicas == 0 || strings.HasSuffix(w.Kind, "Job") || former[selection.AddressesAnnotation] == "" {
		return nil
	}
	before := *w.Pods[0]
	before.Annotations = former
	had, _ := f.annotatedAddresses(&before) // An invalid annotation names nothing.
	has, err := f.annotatedAddresses(w.Pods[0])
	var lost []string
	for addr := range had.Difference(has) {
		lost = append(lost, addr.String())
	}
	if err != nil || len(lost) == 0 {
		return nil
	}
	const shown = 5
	slices.Sort(lost)
	return []Finding{{Reason: AddressLost, Cause: fmt.Sprintf("%s loses %s with its next pod", w, holder.JoinFirstNames(lost, shown))}}
}

// annotatedAddresses returns the addresses of [selection.AddressesAnnotation] that a pod without an ordinal asks for.
func (f *Facts) annotatedAddresses(stored *corev1.Pod) (sets.Set[netip.Addr], error) {
	listed, err := selection.ParseAddressesAnnotation(stored.Annotations)
	own, pod := sets.New(listed...), selection.DecodePod(stored, f.Keeping)
	names, _ := pod.Interfaces() // Multus rejects an invalid annotation.
	for _, name := range names[:min(len(names), bounded.PlacedInterfaces)] {
		own.Delete(f.Foresee(pod, name, nil).Selected.OfInstances...)
	}
	return own, err
}
