package cluster

import (
	"cmp"
	"net/netip"
	"slices"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/lease"
)

// AwaitsFirstPod reports whether an endpoint comes from an export or a backup, and no pod has used it in this
// cluster. The addresses of such an endpoint are a request: they count only where they are pinned.
func AwaitsFirstPod(e *lease.Endpoint) bool {
	return e.Sticky && e.Node == "" && e.PodUID == "" && e.OwnerKind != "" && len(e.Addresses) > 0
}

// WithStatusFromSpec returns a copy of an endpoint without a status, in which the status has the addresses of the
// spec. Any other endpoint is returned as it is, so a spec that is applied again changes no address.
func WithStatusFromSpec(stored *v2beta1.SpiderEndpoint) *v2beta1.SpiderEndpoint {
	if stored.Spec == nil || stored.Status.Current.Node != "" || stored.Status.Current.UID != "" {
		return stored
	}
	for _, from := range []*v2beta1.EndpointAddresses{stored.Spec.Backup, stored.Spec.Requested} {
		if from != nil {
			filled := *stored
			filled.Status.Current.IPs, filled.Status.OwnerControllerType = from.IPs, cmp.Or(from.OwnerKind, "StatefulSet")
			return &filled
		}
	}
	return stored
}

// backupOfStatus returns spec.backup for a status. It returns nil if the addresses end with their pod.
func backupOfStatus(status *v2beta1.EndpointStatus, sticky bool) *v2beta1.EndpointAddresses {
	if !sticky {
		return nil
	}
	return &v2beta1.EndpointAddresses{OwnerKind: status.OwnerControllerType, IPs: status.Current.IPs}
}

// MissingBackup returns the value that spec.backup should have, or nil if the field is up to date. Agents of
// earlier releases write only the status.
func MissingBackup(stored *v2beta1.SpiderEndpoint) *v2beta1.EndpointAddresses {
	sticky, _ := decodeOwners(stored.OwnerReferences)
	want := backupOfStatus(&stored.Status, sticky)
	if want == nil || len(want.IPs) == 0 {
		return nil
	}
	if stored.Spec == nil || stored.Spec.Backup == nil {
		return want
	}
	sameAddresses := func(x, y v2beta1.EndpointInterface) bool {
		return x.Interface == y.Interface && x.IPv4 == y.IPv4 && x.IPv6 == y.IPv6
	}
	if is := stored.Spec.Backup; is.OwnerKind == want.OwnerKind && slices.EqualFunc(is.IPs, want.IPs, sameAddresses) {
		return nil
	}
	return want
}

// RefusedAnnotation lists the addresses that an endpoint has requested in vain. The endpoint's UID comes first, so
// that the list does not apply to a copy.
const RefusedAnnotation = "holdfast.dev/refused"

// FormatRefused returns the value of [RefusedAnnotation].
func FormatRefused(endpoint metav1.Object, addrs []netip.Addr) string {
	words := []string{string(endpoint.GetUID())}
	for _, addr := range addrs {
		words = append(words, addr.String())
	}
	return strings.Join(words, " ")
}

func refusedAddresses(stored *v2beta1.SpiderEndpoint) (addrs []netip.Addr) {
	list, isOwn := strings.CutPrefix(stored.Annotations[RefusedAnnotation], string(stored.UID)+" ")
	for word := range strings.FieldsSeq(list) {
		if addr, err := netip.ParseAddr(word); err == nil && isOwn {
			addrs = append(addrs, addr)
		}
	}
	return addrs
}
