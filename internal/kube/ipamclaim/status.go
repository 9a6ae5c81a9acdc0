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

// These are the condition type of an IPAMClaim and its reasons, spelled as in OVN-Kubernetes.
const (
	Allocated = "IPsAllocated"

	reasonSuccess   = "SuccessfulAllocation"
	reasonExhausted = "SubnetExhausted"
	reasonConflict  = "IPAddressConflict"
	reasonOther     = "InternalError"
)

// holderInterface is the interface name in a [Holder] identity. No real network interface can have this name.
const holderInterface = "kind:IPAMClaim"

// Holder returns the identity to which the addresses of an IPAMClaim are pinned for its next pod. The lease
// protocol, and earlier releases, see this identity as a single pod that waits for a static address.
func Holder(namespace, name string) lease.Identity {
	return lease.Identity{Namespace: namespace, Pod: name, Interface: holderInterface, Kind: lease.KindPod}
}

// IsHolder reports whether id is the [Holder] identity of an IPAMClaim.
func IsHolder(id lease.Identity) bool { return id == Holder(id.Namespace, id.Pod) }

// FindByAddress returns the [Holder] of the first IPAMClaim whose status lists addr.
func FindByAddress(ipamClaims []IPAMClaim, addr netip.Addr) (holder lease.Identity, ok bool) {
	for _, c := range ipamClaims {
		if slices.Contains(c.Status.Addresses(), addr) {
			return Holder(c.Namespace, c.Name), true
		}
	}
	return holder, false
}

// Addresses returns the first valid address of each IP version in the status, because an interface has at
// most one address per version.
func (s *Status) Addresses() (addrs []netip.Addr) {
	for _, text := range s.IPs {
		text, _, _ = strings.Cut(strings.TrimSpace(text), "/")
		addr, err := netip.ParseAddr(text)
		if err == nil && addr.Zone() == "" && !addr.Is4In6() && !containsFamilyOf(addrs, addr) {
			addrs = append(addrs, addr)
		}
	}
	return addrs
}

func containsFamilyOf(addrs []netip.Addr, addr netip.Addr) bool {
	return slices.ContainsFunc(addrs, func(a netip.Addr) bool { return a.Is4() == addr.Is4() })
}

// Assigned returns the status of an IPAMClaim after a pod has received these addresses. It never replaces an
// address that the status already lists.
func (s Status) Assigned(pod string, prefixes []netip.Prefix) Status {
	next, had := s, s.Addresses()
	for _, p := range prefixes {
		switch {
		case !containsFamilyOf(had, p.Addr()):
			next.IPs = append(slices.Clip(next.IPs), p.String())
		case !slices.Contains(had, p.Addr()):
			return s.withAllocatedCondition(metav1.ConditionFalse, reasonConflict,
				fmt.Sprintf("pod %s has %s from before status.ips was written: restart it, or its virtual machine", pod, p))
		}
	}
	next.OwnerPod.Name = pod
	return next.withAllocatedCondition(metav1.ConditionTrue, reasonSuccess, "the addresses are assigned")
}

// Refused returns the status of an IPAMClaim after the CNI ADD of a pod has failed.
func (s Status) Refused(pod string, err error) Status {
	reason := reasonOther
	if _, ok := errors.AsType[*lease.ExhaustedError](err); ok {
		reason = reasonExhausted
	}
	if _, ok := errors.AsType[*lease.TakenError](err); ok {
		reason = reasonConflict
	}
	return s.withAllocatedCondition(metav1.ConditionFalse, reason, fmt.Sprintf("pod %s: %.2000v", pod, err))
}

func (s Status) withAllocatedCondition(status metav1.ConditionStatus, reason, message string) Status {
	s.IPs, s.Conditions = append([]string{}, s.IPs...), slices.Clone(s.Conditions) // The schema refuses null.
	meta.SetStatusCondition(&s.Conditions, metav1.Condition{Type: Allocated, Status: status, Reason: reason, Message: message})
	return s
}
