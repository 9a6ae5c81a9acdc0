package sim

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
	"github.com/holdfast-ipam/holdfast/internal/testing/memapi"
)

// StatefulSets are scaled and deleted, and their controller creates, adopts and ends pods.

// simSet is a StatefulSet.
type simSet struct {
	name            string
	exists          bool
	start, replicas int32
	// retention is its policy for the addresses of pods that it does not want.
	retention string
	// operator is set if the object is of the kind [simOwner].
	operator bool
	// orphaning is set if it was deleted with --cascade=orphan.
	orphaning bool
	// namesSubnet is set if its template names the subnet for an interface in [simApps].
	namesSubnet bool
	// single is set if its template has no second network.
	single bool
	// template has the networks of its pods. Without it, they have one or two interfaces in [simNet].
	template simTemplate
	// names has the static addresses in its template.
	names []netip.Addr
}

// scale changes what a StatefulSet wants, and creates it if it is not there.
func (h *sim) scale(s *simSet, start, replicas int32) {
	h.logf("StatefulSet %s wants %d from %d", s.name, replicas, start)
	set := &appsv1.StatefulSet{
		Namespace: simNamespace, Name: s.name, Annotations: s.annotations(),
		Spec: appsv1.StatefulSetSpec{Replicas: &replicas, Ordinals: &appsv1.StatefulSetOrdinals{Start: start}},
	}
	if s.namesSubnet {
		set.Spec.Template.Annotations = subnetAnnotations(s.template)
	}
	if s.names != nil {
		key, list := (&simPod{static: s.names}).choosing()
		metav1.SetMetaDataAnnotation(&set.Spec.Template.ObjectMeta, key, list)
	}
	if old := memapi.Get[*appsv1.StatefulSet](h.api, s.resource(), memapi.KeyOf(set)); old != nil {
		set.UID = old.UID
	}
	wasWanted := maps.Clone(h.requested)
	maps.DeleteFunc(wasWanted, func(at simPlace, _ simHome) bool { return !h.wanted(at.identity) })
	s.exists, s.start, s.replicas = true, start, replicas
	maps.DeleteFunc(h.requested, func(at simPlace, _ simHome) bool { return wasWanted[at].addr.IsValid() && !h.wanted(at.identity) })
	h.apply(s.resource(), set)
	h.forgetHomes()
}

// deleteSet deletes a StatefulSet; its controller is gone with it, so the
// pods go by the garbage collector.
func (h *sim) deleteSet(s *simSet) {
	h.logf("StatefulSet %s is deleted", s.name)
	if strings.Contains(s.retention, "whenDeleted") {
		h.promiseRetention(s)
	} else if s.exists && !h.saying(s).Retention.WhenOrphaned {
		// The agent's note of an earlier orphaning counts only for a controller that has missed this deletion.
		h.waiveHomes(ownerDeleted, func(at simPlace, _ simHome) bool {
			e, _ := h.storedEndpoint(simNamespace, at.identity)
			of, _ := h.setOf(at.identity)
			return of == s && e.RetainedAfter == identity.AfterOrphaning
		})
	}
	maps.DeleteFunc(h.requested, func(at simPlace, _ simHome) bool { of, _ := h.setOf(at.identity); return of == s && s.exists })
	s.exists = false
	h.api.Remove(s.resource(), simNamespace+"/"+s.name)
	h.forgetHomes()
}

// wanted reports whether a StatefulSet wants the pod, or the machine of the name exists.
func (h *sim) wanted(name string) bool {
	if m := h.machine(name); m != nil {
		return h.has(simMachines, m)
	}
	s, ordinal := h.setOf(name)
	return s != nil && s.exists && ordinal >= s.start && ordinal < s.start+s.replicas
}

// setOf returns the StatefulSet that a pod belongs to by its name, nil for none.
func (h *sim) setOf(pod string) (s *simSet, ordinal int32) {
	set, text, _ := strings.Cut(pod, "-")
	n, err := strconv.Atoi(text)
	i := slices.IndexFunc(h.sets, func(s *simSet) bool { return s.name == set })
	if i < 0 || err != nil {
		return nil, 0
	}
	return h.sets[i], int32(n)
}

// control is the StatefulSet controller: it creates a pod that is missing, or
// tells one to leave that is not wanted.
func (h *sim) control() {
	s := h.sets[h.random.IntN(len(h.sets))]
	for i := range int32(2 * simReplicas) {
		name := fmt.Sprintf("%s-%d", s.name, i)
		p := h.pods[name]
		switch {
		case p == nil && h.wanted(name):
			p = h.member(s, i)
			p.set, p.static = s, h.choices(s)
			h.strand(p)
			h.create(p)
			return
		case p != nil && p.orphan:
			if s.exists && !p.leaving {
				h.adoptOrphan(p)
				return
			}
		case p != nil && !p.sticky() && s.exists && !p.leaving && !p.optedOut:
			h.adopt(p, s)
			return
		case p != nil && (p.sticky() || p.optedOut) && !h.wanted(name) && !p.leaving:
			h.leave(p)
			return
		}
	}
}

// member is a pod of a StatefulSet's name. The IP versions that an identity asks for do not change.
func (h *sim) member(s *simSet, ordinal int32) *simPod {
	p := &simPod{name: fmt.Sprintf("%s-%d", s.name, ordinal), v4: true, v6: ordinal%2 == 1}
	if s.template != nil {
		p.attach(s.template)
	} else {
		p.attach(inNet(!s.single && (ordinal+int32(h.seed))%2 == 1))
	}
	return p
}

// inNet returns the template of a pod with one or two interfaces in [simNet].
func inNet(two bool) simTemplate {
	if two {
		return simTemplate{simFirst: simNet(), "net1": simNet()}
	}
	return simTemplate{simFirst: simNet()}
}

// restore is a backup that brings a StatefulSet's pod back without its owner. It has to get the homes of its name. If there
// are none, it also lacks its labels, and is a pod like any other until the StatefulSet adopts it.
// Pods that no StatefulSet wants would stay without an owner and exhaust the pools.
func (h *sim) restore() {
	s := h.sets[h.random.IntN(len(h.sets))]
	p := h.member(s, s.start+int32(h.random.IntN(simReplicas)))
	if h.pods[p.name] != nil || !h.wanted(p.name) || h.choices(s) != nil {
		return
	}
	hasHome := slices.ContainsFunc(slices.Collect(maps.Keys(h.home)), func(at simPlace) bool { return at.identity == p.name })
	if p.restored = !hasHome; p.restored {
		h.create(p)
		return
	}
	h.count("pod of a kept name created without its owner")
	p.set, p.orphan = s, true
	h.create(p)
	h.update(p, disown)
}

// adopt makes a StatefulSet the owner of a pod.
func (h *sim) adopt(p *simPod, s *simSet) {
	h.logf("StatefulSet %s adopts %s", s.name, p.name)
	h.count("pod adopted")
	p.set, p.adopted = s, true
	h.update(p, func(pod *corev1.Pod) { pod.OwnerReferences = p.owners() })
}
