package ipamclaim

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/lease"
)

// The condition of a claim, and its reasons as OVN-Kubernetes has them.
const (
	Allocated = "IPsAllocated"

	reasonSuccess   = "SuccessfulAllocation"
	reasonExhausted = "SubnetExhausted"
	reasonConflict  = "IPAddressConflict"
	reasonOther     = "InternalError"
)

// holderInterface is no name that a link can have.
const holderInterface = "kind:IPAMClaim"

// Holder returns the identity to which the addresses of a claim are pinned for its next pod. To the lease
// protocol, and to earlier releases, it is a single pod that waits for a static address.
func Holder(namespace, name string) lease.Identity {
	return lease.Identity{Namespace: namespace, Pod: name, Interface: holderInterface, Kind: lease.KindPod}
}

// IsHolder reports whether an identity is that of a claim.
func IsHolder(id lease.Identity) bool { return id == Holder(id.Namespace, id.Pod) }

// Naming returns the [Holder] of the first claim that names an address.
func Naming(claims []IPAMClaim, addr netip.Addr) (holder lease.Identity, ok bool) {
	for _, c := range claims {
		if slices.Contains(c.Status.Addresses(), addr) {
			return Holder(c.Namespace, c.Name), true
		}
	}
	return holder, false
}

// Addresses returns the first valid address of each IP version in the status: an interface has no more.
func (s *Status) Addresses() (addrs []netip.Addr) {
	for _, text := range s.IPs {
		text, _, _ = strings.Cut(strings.TrimSpace(text), "/")
		addr, err := netip.ParseAddr(text)
		if err == nil && addr.Zone() == "" && !addr.Is4In6() && !hasVersion(addrs, addr) {
			addrs = append(addrs, addr)
		}
	}
	return addrs
}

func hasVersion(addrs []netip.Addr, of netip.Addr) bool {
	return slices.ContainsFunc(addrs, func(a netip.Addr) bool { return a.Is4() == of.Is4() })
}

// Assigned returns the status of a claim after a pod has got these addresses. It replaces none that the claim has.
func (s Status) Assigned(pod string, prefixes []netip.Prefix) Status {
	next, had := s, s.Addresses()
	for _, p := range prefixes {
		switch {
		case !hasVersion(had, p.Addr()):
			next.IPs = append(slices.Clip(next.IPs), p.String())
		case !slices.Contains(had, p.Addr()):
			return s.with(metav1.ConditionFalse, reasonConflict, fmt.Sprintf("pod %s has %s from before status.ips was written: restart it, or its virtual machine", pod, p))
		}
	}
	next.OwnerPod.Name = pod
	return next.with(metav1.ConditionTrue, reasonSuccess, "the addresses are assigned")
}

// Refused returns the status of a claim after the ADD of a pod has failed.
func (s Status) Refused(pod string, err error) Status {
	reason := reasonOther
	if _, ok := errors.AsType[*lease.ExhaustedError](err); ok {
		reason = reasonExhausted
	}
	if _, ok := errors.AsType[*lease.TakenError](err); ok {
		reason = reasonConflict
	}
	return s.with(metav1.ConditionFalse, reason, fmt.Sprintf("pod %s: %.2000v", pod, err))
}

func (s Status) with(is metav1.ConditionStatus, reason, message string) Status {
	s.IPs, s.Conditions = append([]string{}, s.IPs...), slices.Clone(s.Conditions) // the schema refuses null
	meta.SetStatusCondition(&s.Conditions, metav1.Condition{Type: Allocated, Status: is, Reason: reason, Message: message})
	return s
}
