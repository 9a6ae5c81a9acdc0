package identity

import (
	"strconv"

	appsv1 "k8s.io/api/apps/v1"

	"github.com/holdfast-ipam/holdfast/internal/kube/application"
)

// StatefulSetOrdinals is the range of ordinals that a StatefulSet wants, [Start, Start+Replicas)
// (StatefulSetSpec.ordinals and .replicas, KEP-3335).
type StatefulSetOrdinals struct {
	Start    int32
	Replicas int32
}

// StatefulSetOrdinalsOf returns the ordinals that the StatefulSet wants, with the defaults of
// StatefulSetSpec: one replica, from 0.
func StatefulSetOrdinalsOf(set *appsv1.StatefulSet) StatefulSetOrdinals {
	w := StatefulSetOrdinals{Replicas: 1}
	if set.Spec.Replicas != nil {
		w.Replicas = *set.Spec.Replicas
	}
	if set.Spec.Ordinals != nil {
		w.Start = set.Spec.Ordinals.Start
	}
	return w
}

// Wants reports whether the ordinal lies in the window.
func (w StatefulSetOrdinals) Wants(ordinal int32) bool {
	return ordinal >= w.Start && int64(ordinal) < int64(w.Start)+int64(w.Replicas)
}

// SplitStatefulSetPodName splits the name of a StatefulSet's pod, "web-3", into the name
// of the StatefulSet and the ordinal. It refuses ordinals that the StatefulSet
// controller never writes: with leading zeros, with a sign, or above an int32.
func SplitStatefulSetPodName(pod string) (statefulSet string, ordinal int32, ok bool) {
	statefulSet, suffix := application.CutLastPart(pod)
	n, err := strconv.ParseInt(suffix, 10, 32)
	if err != nil || n < 0 || strconv.FormatInt(n, 10) != suffix {
		return "", 0, false
	}
	return statefulSet, int32(n), true
}
