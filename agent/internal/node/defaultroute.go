package node

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"sync"

	corev1 "k8s.io/api/core/v1"

	"github.com/holdfast-ipam/holdfast/cni"
	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
	"github.com/holdfast-ipam/holdfast/internal/kube"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
)

// quietPlugin is the plugin that configures interfaces on bridges. It gives the routes of a secondary
// interface a higher metric, so they do not compete with the first interface's routes.
const quietPlugin = "holdfast-quiet"

// podInterface names an interface of a pod. It has no UID, because not every runtime passes one.
type podInterface struct{ namespace, pod, ifname string }

func podInterfaceOf(at cni.Attachment) podInterface {
	return podInterface{at.Pod.Namespace, at.Pod.Name, at.Interface}
}

// defaultRouteNote records what a CNI ADD did about the default routes of a secondary interface.
type defaultRouteNote struct {
	// isUncoordinated is set if the interface has a default route, until the coordinator plugin requests its
	// settings.
	isUncoordinated bool
	// withheldGateways lists the pools' gateways that got no default route only because the network has the
	// keys of a former IPAM.
	withheldGateways []netip.Addr
}

// defaultRouteNotes holds the notes of starting pods. An IPAM plugin cannot see which plugins follow it, so the
// agent keeps a note until the pod's status shows that all plugins have run.
type defaultRouteNotes struct {
	mu          sync.Mutex
	byInterface map[podInterface]defaultRouteNote
}

// put replaces the note of an interface. An empty note is not stored.
func (n *defaultRouteNotes) put(at podInterface, note defaultRouteNote) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if !note.isUncoordinated && len(note.withheldGateways) == 0 {
		delete(n.byInterface, at)
		return
	}
	if n.byInterface == nil {
		n.byInterface = map[podInterface]defaultRouteNote{}
	}
	n.byInterface[at] = note
}

// markCoordinated records that the coordinator plugin handles an interface, and returns the withheld gateways.
func (n *defaultRouteNotes) markCoordinated(at podInterface) []netip.Addr {
	n.mu.Lock()
	defer n.mu.Unlock()
	note, ok := n.byInterface[at]
	if ok {
		note.isUncoordinated = false
		n.byInterface[at] = note
	}
	return note.withheldGateways
}

// forgetPod removes the notes of a pod, and returns the names of its uncoordinated interfaces.
func (n *defaultRouteNotes) forgetPod(pod *corev1.Pod) (uncoordinated []string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	maps.DeleteFunc(n.byInterface, func(at podInterface, note defaultRouteNote) bool {
		isOfPod := at.namespace == pod.Namespace && at.pod == pod.Name
		if isOfPod && note.isUncoordinated {
			uncoordinated = append(uncoordinated, at.ifname)
		}
		return isOfPod
	})
	return uncoordinated
}

// handleCNIAddAndReviewDefaultRoutes calls [Agent.handleCNIAdd]. It then removes the default routes that the
// pod declines, and notes what became of the default routes of a secondary interface.
func (a *Agent) handleCNIAddAndReviewDefaultRoutes(ctx context.Context, q *cni.AddRequest) (*cni.AddResult, error) {
	result, err := a.handleCNIAdd(ctx, q)
	if err != nil {
		return nil, err
	}
	if cached, ok := a.pods.CachedWithUID(q.Pod); ok && cached.Annotations[selection.PoolListAnnotation] != "" {
		removeDeclinedDefaultRoutes(result, a.decodePod(cached), q.Interface)
	}
	mayCompete := q.Interface != cluster.FirstInterface && q.Plugin != quietPlugin && !result.Machine
	note := defaultRouteNote{isUncoordinated: mayCompete && slices.ContainsFunc(result.Routes, isDefaultRoute)}
	for _, address := range result.Addresses {
		if q.CleanGatewayImplied && !result.NoDefaultRoute && address.Gateway.IsValid() {
			note.withheldGateways = append(note.withheldGateways, address.Gateway)
		}
	}
	a.routeNotes.put(podInterfaceOf(q.Attachment), note)
	return result, nil
}

// removeDeclinedDefaultRoutes removes a default route that the pool lists if the pod sets cleangateway, and
// asks the plugin to do the same for the network's routes. A route from the pod's own annotation stays.
func removeDeclinedDefaultRoutes(result *cni.AddResult, pod *selection.Pod, ifname string) {
	if !pod.DeclinesDefaultRoute(ifname) {
		return
	}
	result.NoDefaultRoute = true
	result.Routes = slices.DeleteFunc(result.Routes, func(r cni.Route) bool {
		return isDefaultRoute(r) && !pod.RequestsRoute(selection.Route{Destination: r.Destination, Gateway: r.Gateway})
	})
}

// handleCoordinationAndNoteInterface calls [Agent.handleCoordinatorSettingsRequest], and notes that the
// coordinator plugin takes care of the interface's default route.
func (a *Agent) handleCoordinationAndNoteInterface(ctx context.Context, q *cni.CoordinationRequest) (*cni.Coordination, error) {
	settings, err := a.handleCoordinatorSettingsRequest(ctx, q)
	if err == nil && cmp.Or(q.Mode, settings.Mode) != cni.ModeDisabled {
		settings.WithheldGateways = a.routeNotes.markCoordinated(podInterfaceOf(q.Attachment))
	}
	return settings, err
}

// warnIfSecondDefaultRoute records an event for each default route of a started pod that competes with the
// default route of its first interface.
func (a *Agent) warnIfSecondDefaultRoute(pod *corev1.Pod) {
	ifnames := a.routeNotes.forgetPod(pod)
	if len(ifnames) == 0 || a.decodePod(pod).HasMultusDefaultRoute() {
		return
	}
	entries := a.lessee.OfPod(identity.RuntimePodUID(pod))
	// Another IPAM is assumed to give the first interface a default route for each of its addresses.
	firstHasDefaultRoute := map[int]bool{} // The key is the length of an address in bits.
	for _, ip := range pod.Status.PodIPs {
		if addr, err := netip.ParseAddr(ip.IP); err == nil {
			firstHasDefaultRoute[addr.BitLen()] = true
		}
	}
	configs := make([]cluster.AddressConfig, len(entries))
	for i, e := range entries {
		configs[i], _ = cluster.DecodeAddressConfig(e.Detail) // An invalid entry has no routes.
		if e.Owner.Interface == cluster.FirstInterface && e.Answered() {
			firstHasDefaultRoute[e.Addr.BitLen()] = slices.ContainsFunc(cniRoutesOfAddress(configs[i]), isDefaultRoute)
		}
	}
	for i, e := range entries {
		hasDefaultRoute := slices.ContainsFunc(cniRoutesOfAddress(configs[i]), isDefaultRoute)
		if hasDefaultRoute && firstHasDefaultRoute[e.Addr.BitLen()] && slices.Contains(ifnames, e.Owner.Interface) {
			a.Events.Event(kube.PodReference(pod.Namespace, pod.Name, pod.UID), corev1.EventTypeWarning, "SecondDefaultRoute", fmt.Sprintf(
				"%s has a default route from pool %s beside the default route of %s, so the pod may not reach DNS and Services. "+
					`Enable the coordinator for this network, or remove the pool's gateway, or set "clean_gateway": true in the network's "ipam" `+
					`or "cleangateway": true in the annotation %s. Then recreate the pod`,
				e.Owner.Interface, configs[i].Pool, cluster.FirstInterface, selection.PoolListAnnotation))
		}
	}
}

func isDefaultRoute(r cni.Route) bool { return r.Destination.Bits() == 0 }
