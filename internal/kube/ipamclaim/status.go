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
	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

// These are the condition type of an IPAMClaim and its reasons, spelled as in OVN-Kubernetes.
const (
	ConditionIPsAllocated = "IPsAllocated"

	reasonAllocationSucceeded = "SuccessfulAllocation"
	reasonSubnetExhausted     = "SubnetExhausted"
	reasonAddressConflict     = "IPAddressConflict"
	reasonInternalError       = "InternalError"
	// reasonNetworkChanged is Holdfast's own reason.
	reasonNetworkChanged = "NetworkChanged"
)

// PinHolder returns the [lease.Holder] that stands for an IPAMClaim. Addresses that are pinned to this holder
// stay reserved for the next pod that uses the IPAMClaim.
func PinHolder(namespace, name string) lease.Holder {
	return lease.Holder{Kind: lease.HolderIPAMClaim, Namespace: namespace, Name: name}
}

// FindHolderOfAddress finds the first IPAMClaim whose status lists addr, and returns its namespace and name as a
// [lease.Holder].
func FindHolderOfAddress(ipamClaims []IPAMClaim, addr netip.Addr) (holder lease.Holder, ok bool) {
	for _, c := range ipamClaims {
		if slices.Contains(c.Status.Addresses(), addr) {
			return PinHolder(c.Namespace, c.Name), true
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

// WithAssignedAddresses returns the status of an IPAMClaim after a pod has received these addresses. An
// address that the status already lists is never replaced. If the pod has a different address of the same IP
// family, the result reports a conflict in its condition instead.
func (s Status) WithAssignedAddresses(pod string, prefixes []netip.Prefix) Status {
	next, had := s, s.Addresses()
	for _, p := range prefixes {
		switch {
		case !containsFamilyOf(had, p.Addr()):
			next.IPs = append(slices.Clip(next.IPs), p.String())
		case !slices.Contains(had, p.Addr()):
			return s.withAllocatedCondition(metav1.ConditionFalse, reasonAddressConflict,
				fmt.Sprintf("pod %s has %s from before status.ips was written: restart it, or its virtual machine", pod, p))
		}
	}
	next.OwnerPod.Name = pod
	return next.withAllocatedCondition(metav1.ConditionTrue, reasonAllocationSucceeded, "the addresses are assigned")
}

// WithAllocationFailure returns the status of an IPAMClaim after the CNI ADD of a pod has failed.
func (s Status) WithAllocationFailure(pod string, err error) Status {
	reason := reasonInternalError
	if _, ok := errors.AsType[*lessee.ExhaustedError](err); ok {
		reason = reasonSubnetExhausted
	}
	if _, ok := errors.AsType[*lessee.TakenError](err); ok {
		reason = reasonAddressConflict
	}
	return s.withAllocatedCondition(metav1.ConditionFalse, reason, fmt.Sprintf("pod %s: %.2000v", pod, err))
}

// WithOtherNetwork returns the status of an IPAMClaim whose interface has an address in a network other than the
// IPAMClaim's. The status does not list that address, because it would not work in the IPAMClaim's network.
func (s Status) WithOtherNetwork(pod, network string, prefix netip.Prefix) Status {
	return s.withAllocatedCondition(metav1.ConditionFalse, reasonNetworkChanged, fmt.Sprintf(
		"pod %s has %s in network %s, which its virtual machine keeps without this IPAMClaim: if the IPAMClaim stays, remove its finalizers and delete it", pod, prefix, network))
}

func (s Status) withAllocatedCondition(status metav1.ConditionStatus, reason, message string) Status {
	s.IPs, s.Conditions = append([]string{}, s.IPs...), slices.Clone(s.Conditions) // The schema refuses null.
	meta.SetStatusCondition(&s.Conditions, metav1.Condition{Type: ConditionIPsAllocated, Status: status, Reason: reason, Message: message})
	return s
}
