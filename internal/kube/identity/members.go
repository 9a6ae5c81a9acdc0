package identity

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"k8s.io/apimachinery/pkg/util/intstr"

	"github.com/holdfast-ipam/holdfast/internal/base/bounded"
)

// WantedPods is the set of pods that an owner has or will create. The zero value contains every pod.
type WantedPods struct {
	names    []string
	ordinals *ordinalSet
}

// Wants reports whether the owner has, or will create, a pod with this name.
func (m WantedPods) Wants(pod string) bool {
	if m.ordinals != nil {
		_, ordinal, ok := SplitStatefulSetPodName(pod)
		return !ok || m.ordinals.contains(int64(ordinal))
	}
	return len(m.names) == 0 || slices.Contains(m.names, pod)
}

// ParseWantedPods reads from the JSON of an owner which pods the owner wants. An owner that does not state
// its pods wants every pod: a missing field or an empty list does not prove that a pod will not return.
func (k StablePodOwnerKind) ParseWantedPods(object []byte) (WantedPods, error) {
	if !k.listsPods() {
		return WantedPods{}, nil
	}
	var decoded map[string]any
	if err := bounded.Untyped(object, &decoded); err != nil {
		return WantedPods{}, err
	}
	values, err := valuesAtJSONPath(k.Replicas+k.Pods, decoded)
	if err != nil || len(values) == 0 {
		return WantedPods{}, err
	}
	if k.Pods != "" {
		var m WantedPods
		for _, v := range values {
			name, ok := v.(string)
			if !ok {
				return WantedPods{}, fmt.Errorf("%s has %v, which is no name of a pod", k.Pods, v)
			}
			m.names = append(m.names, name)
		}
		return m, nil
	}
	replicas, ok := values[0].(int64)
	if !ok {
		return WantedPods{}, fmt.Errorf("%s is %v, which is no number of pods", k.Replicas, values[0])
	}
	o, err := parseOrdinalSet(object, replicas)
	return WantedPods{ordinals: o}, err
}

// valuesAtJSONPath returns the values at a JSONPath in object. A list is flattened into its elements.
func valuesAtJSONPath(path string, object map[string]any) ([]any, error) {
	parsed, err := parseJSONPath(path)
	if err != nil {
		return nil, err
	}
	results, err := parsed.FindResults(object)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	var values []any
	for _, v := range slices.Concat(results...) {
		if !v.IsValid() || !v.CanInterface() {
			continue
		}
		switch v := v.Interface().(type) {
		case nil:
		case []any:
			values = append(values, v...)
		default:
			values = append(values, v)
		}
	}
	return values, nil
}

// ordinalSet is the set of ordinals that an owner wants: as many as it has replicas, counted from start and
// skipping the reserved ranges.
type ordinalSet struct {
	start, replicas int64
	reserved        []ordinalRange // The ranges are sorted by their first ordinal.
}

// ordinalRange includes both ends.
type ordinalRange struct{ first, last int64 }

// parseOrdinalSet reads an owner's spec.ordinals (KEP-3335) and spec.reserveOrdinals, in which OpenKruise's
// StatefulSets list the ordinals to skip, singly or as ranges such as "3-5".
func parseOrdinalSet(object []byte, replicas int64) (*ordinalSet, error) {
	var set struct {
		Spec struct {
			Ordinals struct {
				Start int64 `json:"start"`
			} `json:"ordinals"`
			ReserveOrdinals []intstr.IntOrString `json:"reserveOrdinals"`
		} `json:"spec"`
	}
	if err := bounded.Untyped(object, &set); err != nil {
		return nil, err
	}
	o := &ordinalSet{start: set.Spec.Ordinals.Start, replicas: replicas}
	for _, r := range set.Spec.ReserveOrdinals {
		first, last, isRange := strings.Cut(r.String(), "-")
		if !isRange {
			last = first
		}
		from, err := strconv.ParseInt(first, 10, 32)
		to, errTo := strconv.ParseInt(last, 10, 32)
		if err != nil || errTo != nil {
			return nil, fmt.Errorf("spec.reserveOrdinals has %q: want an ordinal, or a range like 3-5", r.String())
		}
		o.reserved = append(o.reserved, ordinalRange{from, to})
	}
	slices.SortFunc(o.reserved, func(x, y ordinalRange) int { return cmp.Compare(x.first, y.first) })
	return o, nil
}

func (o *ordinalSet) contains(ordinal int64) bool {
	return ordinal >= o.start && o.countSkippedOrdinals(ordinal, ordinal+1) == 0 &&
		ordinal-o.start-o.countSkippedOrdinals(o.start, ordinal) < o.replicas
}

// countSkippedOrdinals returns how many ordinals in [from, to) are reserved. Ranges may overlap.
func (o *ordinalSet) countSkippedOrdinals(from, to int64) (n int64) {
	for _, s := range o.reserved {
		first, end := max(s.first, from), min(s.last+1, to)
		if end > first {
			n += end - first
			from = end
		}
	}
	return n
}
