package endpoints

import (
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/holdfast-ipam/holdfast/internal/kube"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/lease"
	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

// ReportReleasedAddresses records an event on the pod for each kept address that a write has removed from its
// endpoint. Whatever makes a pod lose an address, it ends with such a write, and the collector then removes the pin.
func (w *Writer) ReportReleasedAddresses(was, is *lease.Endpoint) {
	if !was.Sticky || cluster.AwaitsFirstPod(was) {
		return
	}
	for _, a := range was.Addresses {
		wasNeverUsed := func(e *lessee.Entry) bool { return e.Addr == a.Addr && e.Ahead }
		if is.Has(a.Addr) || len(w.Lessee.Where(wasNeverUsed)) > 0 {
			continue
		}
		if a.Parked() {
			_, ifname, _ := strings.Cut(a.Interface, ":")
			a.Interface = strings.TrimRight(ifname, "+")
		}
		_, name, _ := strings.Cut(w.PodNameForQueueKey(nameOf(is).String()), "/")
		pod, released := kube.PodReference(is.Namespace, name, types.UID(is.PodUID)), a.Addr.String()+" was kept for "+a.Interface+", and is released: "
		if i := slices.IndexFunc(is.Addresses, a.SamePlace); i >= 0 {
			w.Events.Event(pod, corev1.EventTypeNormal, "AddressReleased", released+"that interface has "+is.Addresses[i].Addr.String()+" now")
		} else {
			w.Events.Event(pod, corev1.EventTypeWarning, "AddressReleased", released+"the pod has no address in its place, because its networks or pools have changed")
		}
	}
}
