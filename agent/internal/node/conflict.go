package node

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"

	cnitypes "github.com/containernetworking/cni/pkg/types"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/holdfast-ipam/holdfast/cni"
	"github.com/holdfast-ipam/holdfast/internal/ipam/assignment"
	"github.com/holdfast-ipam/holdfast/internal/kube"
	"github.com/holdfast-ipam/holdfast/lease"
)

// handleIPConflictReport handles the plugin's report that external hosts use a pod's addresses. A stateless pod's
// addresses are quarantined, and its next ADD gets different ones. A StatefulSet's pod keeps its addresses,
// and an event reports the conflict.
func (a *Agent) handleIPConflictReport(ctx context.Context, q *cni.ConflictRequest) (*cni.ConflictResult, error) {
	if err := checkConflicts(q.Conflicts); err != nil {
		return nil, &cni.Error{Code: uint(cnitypes.ErrDecodingFailure), Message: "the agent cannot read the report of an IP conflict", Details: err.Error()}
	}
	var addrs []netip.Addr
	hostMACs := map[netip.Addr]string{}
	for _, c := range q.Conflicts {
		addrs = append(addrs, c.Address)
		hostMACs[c.Address] = c.MAC
	}
	defer a.assignments.ExplainReleases(assignment.ByConflict, matchAttachment(q.Attachment))()
	aside, err := a.lessee.SetAsideFor(ctx, sandboxOf(q.Attachment), addrs, hostMACs, a.config.ConflictRest.Duration)
	if errors.Is(err, lease.ErrNotHeld) {
		return nil, &cni.Error{
			Code:    uint(cnitypes.ErrInternal),
			Message: fmt.Sprintf("%s: the conflict on %s was not recorded: not all of these addresses are assigned to interface %s of this sandbox", cni.AddFailed, join(addrs, ", ", netip.Addr.String), q.Interface),
			Details: "nothing has changed; the runtime tries again",
		}
	}
	if err != nil {
		return nil, err
	}
	a.metrics.CountAddressConflicts(aside, len(addrs))
	if aside {
		// A background round publishes the IP conflict, so that pods on other nodes learn of the external host.
		a.leaseLoop.triggerReconcile()
		return &cni.ConflictResult{SetAside: true}, nil
	}
	if pinned := a.lessee.Where(func(e *lease.Entry) bool { return e.Sticky && slices.Contains(addrs, e.Addr) }); len(pinned) == 0 {
		return &cni.ConflictResult{Reason: "another sandbox of the pod has requested the address too, and may be what answers"}, nil
	}
	about := kube.PodReference(q.Pod.Namespace, q.Pod.Name, types.UID(q.Pod.UID))
	if pod, ok := a.pods.CachedWithUID(q.Pod); ok {
		about.UID = pod.UID // The runtime knows a static pod by a different UID.
	}
	for _, c := range q.Conflicts {
		a.Events.Eventf(about, corev1.EventTypeWarning, "IPConflict",
			"IP conflict on %s: %s, which this pod keeps, is used by an external host with MAC address %s: remove the address from that host, and the pod starts",
			q.Interface, c.Address, c.MAC)
	}
	return &cni.ConflictResult{
		Reason: fmt.Sprintf("pod %s/%s keeps its address, as StatefulSets' pods and virtual machines do, and starts when no external host uses it", q.Pod.Namespace, q.Pod.Name),
	}, nil
}

// checkConflicts returns the last mistake in the conflicts of a report.
func checkConflicts(conflicts []cni.Conflict) (err error) {
	if len(conflicts) == 0 {
		return errors.New("conflicts is empty")
	}
	for _, c := range conflicts {
		if !c.Address.IsValid() {
			err = errors.New("an element of conflicts has no address")
		}
		if _, bad := net.ParseMAC(c.MAC); bad != nil {
			err = fmt.Errorf("the user of %s: %w", c.Address, bad)
		}
	}
	return err
}
