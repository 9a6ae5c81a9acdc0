package node

import (
	"time"

	appsv1 "k8s.io/api/apps/v1"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/controller/gc"
	"github.com/holdfast-ipam/holdfast/internal/identity"
)

// StatefulSets say how long the addresses of pods are kept that they do not want, and change their
// mind. An identity that is always wanted or retained has the same addresses all the time.

// annotations returns the annotations of a StatefulSet.
func (s *simSet) annotations() map[string]string {
	if s.retention == "" {
		return nil
	}
	return map[string]string{identity.RetentionAnnotation: s.retention}
}

// policy returns one of the policies.
func (h *sim) policy() string {
	return []string{
		"", "{whenScaled: Retain}", "{whenDeleted: Retain}", "{whenScaled: Retain, whenDeleted: Retain}",
	}[h.random.IntN(4)]
}

// retain changes the policy of a StatefulSet, or of the next StatefulSet with its name.
func (h *sim) retain() {
	s := h.sets[h.random.IntN(len(h.sets))]
	s.retention = h.policy()
	h.logf("StatefulSet %s retains %q", s.name, s.retention)
	if s.exists {
		h.scale(s, s.start, s.replicas)
	}
}

// saying is what a StatefulSet says of its pods, the zero Set if it does not exist.
func (h *sim) saying(s *simSet) gc.StatefulSet {
	set := simGet[*appsv1.StatefulSet](h.api, "statefulsets", simNamespace+"/"+s.name)
	if set == nil {
		return gc.StatefulSet{}
	}
	return gc.StatefulSetOf(set)
}

// retains reports whether an identity keeps its addresses although no StatefulSet wants it. Without
// an endpoint, it goes by what the last one said: only a user may have deleted that, see
// [sim.giveUpRetained].
func (h *sim) retains(pod string) bool {
	s, _ := h.setOf(pod)
	if s == nil {
		return false
	}
	if e := simGet[*v2beta1.SpiderEndpoint](h.api, "spiderendpoints", simNamespace+"/"+pod); e != nil {
		h.noted[pod] = identity.RetainedAfter(e, e.Status.OwnerControllerType)
	}
	return h.saying(s).Retention.KeepsRemovedPodAddresses(h.noted[pod])
}

// noteRetention is a controller that writes the policy of a StatefulSet to one of its endpoints.
func (h *sim) noteRetention() {
	endpoints := simAll[*v2beta1.SpiderEndpoint](h.api, "spiderendpoints")
	if len(endpoints) == 0 || h.away.Load() {
		return
	}
	h.noteRetentionOf(endpoints[h.random.IntN(len(endpoints))])
}

// noteAllRetentions is a controller that has caught up with all endpoints.
func (h *sim) noteAllRetentions() {
	for _, e := range simAll[*v2beta1.SpiderEndpoint](h.api, "spiderendpoints") {
		h.noteRetentionOf(e)
	}
}

func (h *sim) noteRetentionOf(e *v2beta1.SpiderEndpoint) {
	if s, _ := h.setOf(e.Name); s != nil && len(e.OwnerReferences) == 0 {
		h.noteRetentionAt(e, h.saying(s), time.Now())
	}
}

// noteRetentionAt writes the policy of a StatefulSet to an endpoint, as a controller would at some time.
func (h *sim) noteRetentionAt(e *v2beta1.SpiderEndpoint, set gc.StatefulSet, now time.Time) {
	_, ordinal := h.setOf(e.Name)
	is := identity.RetentionAnnotationsOf(e)
	known := identity.EndpointRetentionAnnotations{After: identity.RetainedAfter(e, e.Status.OwnerControllerType), Since: is.Since}
	next := set.Retention.DesiredAnnotations(known, set.Wants(ordinal), now)
	if next == is {
		return
	}
	h.logf("the endpoint of %s says %+v", e.Name, next)
	h.count("policy noted")
	e = e.DeepCopy()
	if e.Annotations == nil {
		e.Annotations = map[string]string{}
	}
	e.Annotations[identity.RetainedAfterAnnotation], e.Annotations[identity.RetainedSinceAnnotation] = next.After, next.Since
	h.api.put("spiderendpoints", e)
}

// giveUpRetained is a user who deletes the endpoint of a pod that is neither there nor wanted.
func (h *sim) giveUpRetained() {
	for _, e := range simAll[*v2beta1.SpiderEndpoint](h.api, "spiderendpoints") {
		if h.pods[e.Name] == nil && !h.wanted(e.Name) && h.retains(e.Name) {
			h.logf("the addresses of %s are given up by hand", e.Name)
			h.count("retained address given up")
			h.api.remove("spiderendpoints", simNamespace+"/"+e.Name)
			h.forgetHome(e.Name)
			return
		}
	}
}
