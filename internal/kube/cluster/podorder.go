package cluster

import (
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/holdfast-ipam/holdfast/lease"
)

// PodOrder is the place of a pod among the pods of its name or virtual machine: its creation time and a resourceVersion,
// such as 2026-03-01T12:00:00Z/4711. The API server sets both, so no node's clock affects the order.
// The time decides, because versions go back in a restore of etcd. The version orders the pods of one second, and a tenant
// can raise it only for its own pods. The empty value is unknown. The order is wrong if the API server's clock has jumped
// backwards, or if a restore has brought an earlier pod back.
type PodOrder string

// OrderOfPod returns the place of a pod.
func OrderOfPod(pod *corev1.Pod) PodOrder {
	if pod.CreationTimestamp.IsZero() {
		return ""
	}
	return PodOrder(pod.CreationTimestamp.UTC().Format(time.RFC3339) + "/" + pod.ResourceVersion)
}

// Before reports whether both places are known, and o is the earlier one.
func (o PodOrder) Before(other PodOrder) bool {
	created, version, ok := o.parse()
	otherCreated, otherVersion, otherOK := other.parse()
	switch {
	case !ok || !otherOK:
		return false
	case created.Equal(otherCreated):
		return lease.Newer(otherVersion, version)
	}
	return created.Before(otherCreated)
}

func (o PodOrder) parse() (created time.Time, version string, ok bool) {
	text, version, _ := strings.Cut(string(o), "/")
	created, err := time.Parse(time.RFC3339, text)
	return created, version, err == nil
}
