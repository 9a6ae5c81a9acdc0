package endpoints

import (
	"cmp"
	"slices"
	"strings"

	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/lease"
)

// keepPlaces sorts the addresses of one pod, so that an interface stays in its column of kubectl get: eth0, then
// the interfaces in the order of the old endpoint, then new ones by name. Addresses of earlier pods must stay behind
// these, because the first of several suitable addresses goes to the next pod.
func keepPlaces(ofPod, old []lease.EndpointAddress) {
	place := func(ifname string) int {
		if ifname == cluster.FirstInterface {
			return -1
		}
		if i := slices.IndexFunc(old, func(a lease.EndpointAddress) bool { return a.Interface == ifname }); i >= 0 {
			return i
		}
		return len(old)
	}
	slices.SortStableFunc(ofPod, func(x, y lease.EndpointAddress) int {
		return cmp.Or(place(x.Interface)-place(y.Interface), strings.Compare(x.Interface, y.Interface))
	})
}
