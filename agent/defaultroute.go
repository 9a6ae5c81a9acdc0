package agent

import (
	"context"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/cni"
	"github.com/holdfast-ipam/holdfast/internal/base/bounded"
	"github.com/holdfast-ipam/holdfast/internal/ipam/forecast"
	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
	"github.com/holdfast-ipam/holdfast/internal/kube"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
)

const networkReadTimeout = 30 * time.Second

// podInterface names an interface of a pod. It has no UID, because not every runtime passes one.
type podInterface struct{ namespace, pod, ifname string }

func podInterfaceOf(at cni.Attachment) podInterface {
	return podInterface{at.Pod.Namespace, at.Pod.Name, at.Interface}
}

// defaultRouteNote records what the plugins have done about the routes of an interface.
type defaultRouteNote struct {
	forecast.Link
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

// put replaces the note of an interface. One for a first interface is stored only if its network has routes or withholds gateways.
func (n *defaultRouteNotes) put(at podInterface, note defaultRouteNote) {
	n.mu.Lock()
	defer n.mu.Unlock()
	isListed := func(r forecast.Route) bool { return r.Pool == "" }
	if at.ifname == cluster.FirstInterface && len(note.withheldGateways) == 0 && !slices.ContainsFunc(note.Routes, isListed) {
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
		note.HasCoordinator = true
		n.byInterface[at] = note
	}
	return note.withheldGateways
}

// forgetPod removes the notes of a pod, and returns what they say about its interfaces.
func (n *defaultRouteNotes) forgetPod(pod *corev1.Pod) (links []forecast.Link) {
	n.mu.Lock()
	defer n.mu.Unlock()
	maps.DeleteFunc(n.byInterface, func(at podInterface, note defaultRouteNote) bool {
		isOfPod := at.namespace == pod.Namespace && at.pod == pod.Name
		if isOfPod {
			links = append(links, note.Link)
		}
		return isOfPod
	})
	return links
}

// handleCNIAddAndReviewDefaultRoutes calls [Agent.handleCNIAdd]. It then removes the default routes that the
// pod declines, and notes what became of the default routes of a secondary interface.
func (a *Agent) handleCNIAddAndReviewDefaultRoutes(ctx context.Context, q *cni.AddRequest) (*cni.AddResult, error) {
	result, err := a.handleCNIAdd(ctx, q)
	if err != nil {
		return nil, err
	}
	if cached, ok := a.pods.CachedWithUID(q.Pod); ok && cached.Annotations[selection.PoolListAnnotation] != "" {
		// With cleangateway, the pool's default route goes, and the plugin drops the network's. One of the pod's own stays.
		if pod := a.decodePod(cached); pod.DeclinesDefaultRoute(q.Interface) {
			result.NoDefaultRoute = true
			result.Routes = slices.DeleteFunc(result.Routes, func(r cni.Route) bool {
				return isDefaultRoute(r) && !pod.RequestsRoute(selection.Route{Destination: r.Destination, Gateway: r.Gateway})
			})
		}
	}
	note := defaultRouteNote{Name: q.Interface, IsKnown: true, IsOwn: true, KeepsRoutesApart: q.Plugin == forecast.QuietPlugin || result.Machine}
	for _, to := range q.Routes[:min(len(q.Routes), bounded.Routes)] {
		if to.Bits() > 0 || !result.NoDefaultRoute {
			note.Routes = append(note.Routes, forecast.Route{To: to})
		}
	}
	for _, address := range result.Addresses {
		for _, r := range result.Routes {
			if r.Destination.Addr().Is4() == address.Prefix.Addr().Is4() {
				note.Routes = append(note.Routes, forecast.Route{To: r.Destination, Pool: address.Pool})
			}
		}
		if q.CleanGatewayImplied && !result.NoDefaultRoute && address.Gateway.IsValid() {
			note.withheldGateways = append(note.withheldGateways, address.Gateway)
		}
	}
	a.routeNotes.put(podInterfaceOf(q.Attachment), note)
	return result, nil
}

// warnAboutRoutes records an event for each finding about the routes of a pod that has started. An ADD shows no later
// plugin, so the network of an interface whose routes would compete is read first, in the background.
func (a *Agent) warnAboutRoutes(ctx context.Context, stored *corev1.Pod) {
	noted := a.routeNotes.forgetPod(stored)
	if len(noted) == 0 {
		return
	}
	pod := a.decodePod(stored)
	serviceCIDRs := func() []netip.Prefix { return forecast.ServiceCIDRsOf(a.coordinators.All()...) }
	for _, f := range forecast.JudgeLinks(pod, a.linksOf(pod, noted), serviceCIDRs) {
		warn := func() {
			a.Events.Event(kube.PodReference(stored.Namespace, stored.Name, stored.UID), corev1.EventTypeWarning, string(f.Reason), f.Error()+". Then recreate the pod")
		}
		if network := forecast.NetworkOf(pod, f.Interface, ""); network == "" || f.Reason != forecast.SecondDefaultRoute {
			warn()
		} else {
			a.preparations.Go(func() {
				if !a.keepsRoutesApart(ctx, network) {
					warn()
				}
			})
		}
	}
}

// linksOf returns the links of a pod in their order. Nothing is known about a secondary one without a note.
func (a *Agent) linksOf(pod *selection.Pod, noted []forecast.Link) []forecast.Link {
	first := forecast.Link{Name: cluster.FirstInterface}
	for _, ip := range pod.Object.Status.PodIPs { // Another IPAM is assumed to give each address a default route.
		if addr, err := netip.ParseAddr(ip.IP); err == nil {
			first.Routes = append(first.Routes, forecast.Route{To: forecast.DefaultRoute(addr)})
		}
	}
	for _, e := range a.lessee.OfPod(pod.UID) {
		if e.Owner.Interface != first.Name || !e.Answered() {
			continue
		}
		own := forecast.Route{To: forecast.DefaultRoute(e.Addr)}
		first.Routes = slices.DeleteFunc(first.Routes, func(r forecast.Route) bool { return r == own })
		if config, _ := cluster.DecodeAddressConfig(e.Detail); slices.ContainsFunc(cniRoutesOfAddress(config), isDefaultRoute) { // An invalid entry has no routes.
			first.Routes = append(first.Routes, own)
		}
	}
	links := []forecast.Link{first}
	names, _ := pod.Interfaces() // Without Multus, only the notes show the interfaces.
	for _, name := range names[min(len(names), 1):] {
		links = append(links, forecast.Link{Name: name})
	}
	for _, l := range noted {
		if i := slices.IndexFunc(links, func(named forecast.Link) bool { return named.Name == l.Name }); i >= 0 {
			links[i] = l
		} else {
			links = append(links, l)
		}
	}
	return links
}

// keepsRoutesApart reports whether the network namespace/name is known to have a plugin such as sbr.
func (a *Agent) keepsRoutesApart(ctx context.Context, fullName string) bool {
	ctx, cancel := context.WithTimeout(ctx, networkReadTimeout)
	defer cancel()
	namespace, name, _ := strings.Cut(fullName, "/")
	stored, err := a.Kube.Networks(namespace).Get(ctx, name, metav1.GetOptions{})
	if err != nil {
		return false
	}
	network, _ := forecast.ParseNetwork(fullName, stored.Spec.Config) // An invalid network has no plugins.
	return network.KeepsRoutesApart()
}

func isDefaultRoute(r cni.Route) bool { return r.Destination.Bits() == 0 }
