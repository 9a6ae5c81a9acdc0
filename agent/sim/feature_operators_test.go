package sim

import (
	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
	"github.com/holdfast-ipam/holdfast/lease"
)

// In some runs db is the object of an operator that makes its pods itself. The controller does not
// watch it. Its pods keep their addresses as long as their endpoints exist, which the garbage
// collector of Kubernetes deletes with the object.

// simOwner is the kind of such objects. They have the fields of a StatefulSet.
func simOwner() identity.StablePodOwnerKind {
	return identity.StablePodOwnerKind{APIVersion: "example.com/v1", Kind: "PetSet", Resource: "petsets", Replicas: ".spec.replicas"}
}

// resource is where the API server has the object.
func (s *simSet) resource() string {
	if s.operator {
		return simOwner().Resource
	}
	return "statefulsets"
}

// collectOperators is the garbage collector after the end of an operator's object: the endpoints go
// with it, and the pods have to.
func (h *sim) collectOperators() {
	for _, s := range h.sets {
		if !s.operator || s.exists {
			continue
		}
		for _, e := range h.storedEndpoints() {
			if e.EndsWith.Name == s.name && e.Namespace == simNamespace {
				h.logf("endpoint %s goes with its owner", e.Pod)
				h.count("owner of an endpoint deleted")
				for _, a := range e.Addresses {
					h.orphaned[a.Addr] = e.Pod
				}
				h.api.Remove("spiderendpoints", simNamespace+"/"+e.Pod)
			}
		}
		for _, name := range h.names() {
			if p := h.pods[name]; p.set == s && !p.leaving {
				h.leave(p)
			}
		}
	}
}

// checkOwner fails unless an endpoint ends with the owner of its pod.
func (h *sim) checkOwner(p *simPod, e *lease.Endpoint) {
	want := lease.Reference{}
	if p.set != nil && p.set.operator {
		want = lease.Reference{APIVersion: simOwner().APIVersion, Kind: simOwner().Kind, Name: p.set.name, UID: "set"}
	}
	if e.EndsWith != want {
		h.failOrCount("the endpoint of %s ends with %+v, want %+v", p.name, e.EndsWith, want)
	}
}
