package integration

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/netip"

	"github.com/google/go-cmp/cmp"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
	"github.com/holdfast-ipam/holdfast/lease"
)

// kruiseSets is the setting for OpenKruise's StatefulSets.
const kruiseSets = `{apiVersion: apps.kruise.io/v1beta1, kind: StatefulSet, resource: statefulsets, replicas: .spec.replicas}`

// kruiseKind is their definition, as far as anything here looks at it.
const kruiseKind = `
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: statefulsets.apps.kruise.io
spec:
  group: apps.kruise.io
  scope: Namespaced
  names: {plural: statefulsets, singular: statefulset, kind: StatefulSet}
  versions:
    - name: v1beta1
      served: true
      storage: true
      schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}
`

// keepsNames has pods of other owners than Kubernetes' StatefulSets come, move and go. The API server
// forbids the agents to read owners that the administrator has not named. Nothing plays Kubernetes'
// garbage collector here but the test.
func (r *scene) keepsNames(one, two *sceneNode) {
	r.Helper()
	r.knownPool("owned", "10.8.0.0/16", one, two)
	apitest.InstallKind(r.T, r.config, []byte(kruiseKind))
	const sets = "/apis/apps.kruise.io/v1beta1/namespaces/default/statefulsets"
	var set metav1.PartialObjectMetadata
	raw, err := r.kube.Discovery().RESTClient().Post().AbsPath(sets).SetHeader("Content-Type", "application/json").
		Body([]byte(`{"apiVersion":"apps.kruise.io/v1beta1","kind":"StatefulSet","metadata":{"name":"pets"},"spec":{"replicas":2,"reserveOrdinals":["1-2"]}}`)).
		DoRaw(r.Context())
	if err == nil {
		err = json.Unmarshal(raw, &set)
	}
	r.must(err)
	ofSet := metav1.OwnerReference{APIVersion: "apps.kruise.io/v1beta1", Kind: "StatefulSet", Name: "pets", UID: set.UID}
	r.keepsName(ofSet, "pets-3", nil, one, two)
	// It is scaled down while the pod runs.
	last := r.owned(two, ofSet, "pets-3", nil)
	err = r.kube.Discovery().RESTClient().Patch("application/merge-patch+json").AbsPath(sets, "pets").Body([]byte(`{"spec":{"replicas":1}}`)).Do(r.Context()).Error()
	r.must(err)
	r.ends(two, last, "eth0")
	r.hasEndpoint("pets-3", "")

	operator, err := r.kube.CoreV1().ConfigMaps("default").Create(r.Context(), &corev1.ConfigMap{Name: "cluster-pg"}, metav1.CreateOptions{})
	r.must(err)
	ofOperator := metav1.OwnerReference{APIVersion: "v1", Kind: "ConfigMap", Name: "cluster-pg", UID: operator.UID}
	keep := map[string]string{identity.KeepAnnotation: "true"}
	addr := r.keepsName(ofOperator, "pg-1", keep, one, two, one)
	r.endsWithOwner(one, ofOperator, "pg-1", keep, addr)
	r.warnsOfNotKept(one)
}

// owned creates a pod of an owner.
func (r *scene) owned(on *sceneNode, owner metav1.OwnerReference, name string, with annotations) *corev1.Pod {
	r.Helper()
	return r.netPod(on, name, ofPool("owned"), func(pod *corev1.Pod) {
		maps.Copy(pod.Annotations, with)
		if owner.Name != "" {
			owner.Controller = new(true)
			pod.OwnerReferences = []metav1.OwnerReference{owner}
		}
	})
}

// address returns the address of the pod's eth0.
func (r *scene) address(on *sceneNode, pod *corev1.Pod) netip.Addr {
	r.Helper()
	return r.add(on, pod, sandboxOf(pod, "eth0").ContainerID)
}

// keepsName starts and ends a pod of a name on one node after the other. Each time it has the same
// address, and the endpoint ends with its owner.
func (r *scene) keepsName(owner metav1.OwnerReference, name string, annotations map[string]string, nodes ...*sceneNode) (addr netip.Addr) {
	r.Helper()
	for _, on := range nodes {
		pod := r.owned(on, owner, name, annotations)
		got := r.address(on, pod)
		if addr.IsValid() && got != addr {
			r.Errorf("%s has %s, had %s", name, got, addr)
		}
		addr = got
		r.hasEndpoint(name, on.object.Name)
		r.hasOwner(name, owner)
		r.ends(on, pod, "eth0")
	}
	return addr
}

func (r *scene) hasOwner(name string, owner metav1.OwnerReference) {
	r.Helper()
	apitest.Eventually(r.T, func() string {
		e, err := r.store.Kinds().Endpoints("default").Get(r.Context(), name, metav1.GetOptions{})
		if err != nil {
			return err.Error()
		}
		return cmp.Diff([]metav1.OwnerReference{owner}, e.OwnerReferences)
	})
}

// endsWithOwner deletes the endpoint of a pod while the pod runs, which changes nothing, and then as
// the garbage collector does.
func (r *scene) endsWithOwner(on *sceneNode, owner metav1.OwnerReference, name string, annotations map[string]string, addr netip.Addr) {
	r.Helper()
	pod := r.owned(on, owner, name, annotations)
	if got := r.address(on, pod); got != addr {
		r.Errorf("%s has %s, had %s", name, got, addr)
	}
	drop := func() {
		r.Helper()
		if err := r.store.Kinds().Endpoints("default").Delete(r.Context(), name, metav1.DeleteOptions{}); err != nil {
			r.Fatal(err)
		}
	}
	r.hasOwner(name, owner)
	drop()
	r.hasOwner(name, owner)
	r.ends(on, pod, "eth0")
	drop()
	apitest.Eventually(r.T, func() string {
		// The garbage collector also deletes an endpoint that a slow write of the agent has created again.
		if err := r.store.Kinds().Endpoints("default").Delete(r.Context(), name, metav1.DeleteOptions{}); err == nil {
			r.Logf("the endpoint of %s was there again", name)
		}
		b, err := r.store.Kinds().IPBlocks().Get(r.Context(), lease.Name(lease.BlockOf(addr)), metav1.GetOptions{})
		if err != nil {
			return err.Error()
		}
		for _, p := range b.Spec.Pins {
			if p.Pod == "default/"+name {
				return fmt.Sprintf("%s is still pinned to %s", p.Address, p.Pod)
			}
		}
		return ""
	})
}

// warnsOfNotKept starts a pod that asks in vain to keep its address.
func (r *scene) warnsOfNotKept(on *sceneNode) {
	r.Helper()
	pod := r.owned(on, metav1.OwnerReference{}, "alone", map[string]string{identity.KeepAnnotation: "true"})
	r.address(on, pod)
	r.hasEvent(pod, "AddressNotKept")
	r.ends(on, pod, "eth0")
}
