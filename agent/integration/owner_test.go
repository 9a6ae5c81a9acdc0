package integration

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"testing"

	"github.com/google/go-cmp/cmp"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/cni"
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
func (r *roles) keepsNames(t *testing.T, one, two *roleAgent) {
	t.Helper()
	r.pool(t, "owned", "10.8.0.0/16")
	apitest.InstallKind(t, r.config, []byte(kruiseKind))
	const sets = "/apis/apps.kruise.io/v1beta1/namespaces/default/statefulsets"
	var set metav1.PartialObjectMetadata
	raw, err := r.kube.Discovery().RESTClient().Post().AbsPath(sets).SetHeader("Content-Type", "application/json").
		Body([]byte(`{"apiVersion":"apps.kruise.io/v1beta1","kind":"StatefulSet","metadata":{"name":"pets"},"spec":{"replicas":2,"reserveOrdinals":["1-2"]}}`)).
		DoRaw(t.Context())
	if err == nil {
		err = json.Unmarshal(raw, &set)
	}
	if err != nil {
		t.Fatal(err)
	}
	ofSet := metav1.OwnerReference{APIVersion: "apps.kruise.io/v1beta1", Kind: "StatefulSet", Name: "pets", UID: set.UID}
	r.keepsName(t, ofSet, "pets-3", nil, one, two)
	// It is scaled down while the pod runs.
	last := r.owned(t, two, ofSet, "pets-3", nil)
	err = r.kube.Discovery().RESTClient().Patch("application/merge-patch+json").AbsPath(sets, "pets").Body([]byte(`{"spec":{"replicas":1}}`)).Do(t.Context()).Error()
	if err != nil {
		t.Fatal(err)
	}
	r.ends(t, two, last)
	r.hasEndpoint(t, "pets-3", "")

	operator, err := r.kube.CoreV1().ConfigMaps("default").Create(t.Context(), &corev1.ConfigMap{Name: "cluster-pg"}, metav1.CreateOptions{})
	if err != nil {
		t.Fatal(err)
	}
	ofOperator := metav1.OwnerReference{APIVersion: "v1", Kind: "ConfigMap", Name: "cluster-pg", UID: operator.UID}
	keep := map[string]string{identity.KeepAnnotation: "true"}
	addr := r.keepsName(t, ofOperator, "pg-1", keep, one, two, one)
	r.endsWithOwner(t, one, ofOperator, "pg-1", keep, addr)
	r.warnsOfNotKept(t, one)
}

// owned starts a pod of an owner on the node of an agent.
func (r *roles) owned(t *testing.T, on *roleAgent, owner metav1.OwnerReference, name string, annotations map[string]string) cni.Attachment {
	t.Helper()
	pod, controller := on.podOf(name, false), true
	pod.Annotations = map[string]string{"ipam.spidernet.io/ippool": `{"ipv4":["owned"]}`}
	maps.Copy(pod.Annotations, annotations)
	if owner.Name != "" {
		owner.Controller = &controller
		pod.OwnerReferences = []metav1.OwnerReference{owner}
	}
	pod, err := r.kube.CoreV1().Pods("default").Create(t.Context(), pod, metav1.CreateOptions{})
	if err != nil {
		t.Fatal(err)
	}
	return cni.Attachment{ContainerID: "sandbox-of-" + string(pod.UID), Interface: "eth0", Pod: cni.Pod{Namespace: "default", Name: name, UID: string(pod.UID)}}
}

func (r *roles) address(t *testing.T, on *roleAgent, at cni.Attachment) netip.Addr {
	t.Helper()
	got, err := on.Add(t.Context(), cni.AddRequest{Attachment: at, Network: "net"})
	if err != nil {
		t.Fatal(err)
	}
	return got.Addresses[0].Prefix.Addr()
}

// ends ends a pod.
func (r *roles) ends(t *testing.T, on *roleAgent, at cni.Attachment) {
	t.Helper()
	if err := on.Del(t.Context(), cni.DelRequest{Attachment: at}); err != nil {
		t.Fatal(err)
	}
	r.deletePod(t, at.Pod.Name)
}

// keepsName starts and ends a pod of a name on one node after the other. Each time it has the same
// address, and the endpoint ends with its owner.
func (r *roles) keepsName(t *testing.T, owner metav1.OwnerReference, name string, annotations map[string]string, nodes ...*roleAgent) (addr netip.Addr) {
	t.Helper()
	for _, on := range nodes {
		at := r.owned(t, on, owner, name, annotations)
		got := r.address(t, on, at)
		if addr.IsValid() && got != addr {
			t.Errorf("%s has %s, had %s", name, got, addr)
		}
		addr = got
		r.hasEndpoint(t, name, on.options.NodeName)
		r.hasOwner(t, name, owner)
		r.ends(t, on, at)
	}
	return addr
}

func (r *roles) hasOwner(t *testing.T, name string, owner metav1.OwnerReference) {
	t.Helper()
	apitest.Eventually(t, func() string {
		e, err := r.kinds.Endpoints("default").Get(t.Context(), name, metav1.GetOptions{})
		if err != nil {
			return err.Error()
		}
		return cmp.Diff([]metav1.OwnerReference{owner}, e.OwnerReferences)
	})
}

// endsWithOwner deletes the endpoint of a pod while the pod runs, which changes nothing, and then as
// the garbage collector does.
func (r *roles) endsWithOwner(t *testing.T, on *roleAgent, owner metav1.OwnerReference, name string, annotations map[string]string, addr netip.Addr) {
	t.Helper()
	at := r.owned(t, on, owner, name, annotations)
	if got := r.address(t, on, at); got != addr {
		t.Errorf("%s has %s, had %s", name, got, addr)
	}
	drop := func() {
		t.Helper()
		if err := r.kinds.Endpoints("default").Delete(t.Context(), name, metav1.DeleteOptions{}); err != nil {
			t.Fatal(err)
		}
	}
	r.hasOwner(t, name, owner)
	drop()
	r.hasOwner(t, name, owner)
	r.ends(t, on, at)
	drop()
	apitest.Eventually(t, func() string {
		// The garbage collector also deletes an endpoint that a slow write of the agent has created again.
		if err := r.kinds.Endpoints("default").Delete(t.Context(), name, metav1.DeleteOptions{}); err == nil {
			t.Logf("the endpoint of %s was there again", name)
		}
		b, err := r.kinds.IPBlocks().Get(t.Context(), lease.Name(lease.BlockOf(addr)), metav1.GetOptions{})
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
func (r *roles) warnsOfNotKept(t *testing.T, on *roleAgent) {
	t.Helper()
	at := r.owned(t, on, metav1.OwnerReference{}, "alone", map[string]string{identity.KeepAnnotation: "true"})
	r.address(t, on, at)
	apitest.Eventually(t, func() string {
		events, err := r.kube.CoreV1().Events("default").List(t.Context(), metav1.ListOptions{FieldSelector: "reason=AddressNotKept"})
		if err != nil {
			return err.Error()
		}
		if !slices.ContainsFunc(events.Items, func(e corev1.Event) bool { return e.InvolvedObject.Name == "alone" }) {
			return "no event says that the pod does not keep its address"
		}
		return ""
	})
	r.ends(t, on, at)
}
