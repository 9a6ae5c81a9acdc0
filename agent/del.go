package agent

import (
	"context"
	"fmt"
	"slices"
	"time"

	cnitypes "github.com/containernetworking/cni/pkg/types"

	"github.com/holdfast-ipam/holdfast/agent/internal/endpoints"
	"github.com/holdfast-ipam/holdfast/cni"
	"github.com/holdfast-ipam/holdfast/internal/base/metrics"
	"github.com/holdfast-ipam/holdfast/internal/ipam/assignment"
	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

// sandboxRetryCoolDown is how long the addresses of a failed sandbox are kept for the pod's next sandbox. It
// is twice the kubelet's longest pause between two attempts (10 s with 50 % jitter).
const sandboxRetryCoolDown = 30 * time.Second

// handleCNIDel answers a CNI DEL: it releases the addresses of a sandbox. It needs neither the Pod object nor
// the API server, nor a disk that takes writes.
func (a *Agent) handleCNIDel(_ context.Context, q *cni.DelRequest) (*struct{}, error) {
	s := sandboxOf(q.Attachment)
	if a.pods.IsStarting(q.Pod) {
		s.Rest = sandboxRetryCoolDown
	}
	defer a.assignments.ExplainReleases(assignment.ByDel, matchAttachment(q.Attachment))()
	a.releases.report(metrics.ReleasedByDel, a.lessee.Release(s))
	a.warnIfMasterIsMissing(q)
	return nil, nil
}

// matchAttachment returns a function that reports whether an attachment has the address of an entry.
func matchAttachment(at cni.Attachment) func(*lessee.Entry) bool {
	return func(e *lessee.Entry) bool {
		hasSandbox := e.Container == at.ContainerID || slices.Contains(e.Others, at.ContainerID)
		return e.State == lessee.Assigned && e.Owner.Interface == at.Interface && hasSandbox
	}
}

// handleCNIGC answers a CNI GC: it releases the network's addresses that belong to no valid attachment.
// Multus omits attachments that it cannot read, so a sandbox whose network namespace still exists keeps its
// addresses.
func (a *Agent) handleCNIGC(_ context.Context, q *cni.GCRequest) (*struct{}, error) {
	valid := map[cni.ValidAttachment]bool{}
	for _, v := range q.Valid {
		valid[v] = true
	}
	there := map[string]bool{}
	for _, e := range a.lessee.Entries() {
		for container, found := range e.Netns {
			there[container] = there[container] || a.netns.existenceOfSandbox(found) == sandboxPresent
		}
	}
	isValid := func(container, ifname string) bool {
		return there[container] || valid[cni.ValidAttachment{ContainerID: container, Interface: ifname}]
	}
	defer a.assignments.ExplainReleases(assignment.ByGC, func(e *lessee.Entry) bool {
		return e.Network == q.Network && !isValid(e.Container, e.Owner.Interface)
	})()
	a.releases.report(metrics.ReleasedByGC, a.lessee.ReleaseInvalid(q.Network, isValid))
	return nil, nil
}

// releaseReporter tells the rest of the agent about released addresses.
type releaseReporter struct {
	metrics   *metrics.Node
	leaseLoop *leaseLoop
	endpoints *endpoints.Writer
}

// report counts released addresses, and triggers the work that follows: other pods may be waiting for the
// addresses, and the endpoints of the former pods may have to be deleted.
func (r releaseReporter) report(cause string, released []lessee.Entry) {
	r.metrics.CountReleasedAddresses(cause, released)
	if len(released) > 0 {
		r.leaseLoop.triggerReconcile()
		r.endpoints.EnqueueForReleasedAddresses(released)
	}
}

// handleCNICheck answers a CNI CHECK. It fails unless every address in the request is assigned to the sandbox.
func (a *Agent) handleCNICheck(_ context.Context, q *cni.CheckRequest) (*struct{}, error) {
	for _, p := range q.Addresses {
		if !a.lessee.Has(sandboxOf(q.Attachment), p.Addr()) {
			return nil, &cni.Error{
				Code:    uint(cnitypes.ErrInternal),
				Message: fmt.Sprintf("address %s of interface %s is not assigned to this sandbox", p.Addr(), q.Interface),
				Details: "delete the pod, so that it is recreated",
			}
		}
	}
	return nil, nil
}
