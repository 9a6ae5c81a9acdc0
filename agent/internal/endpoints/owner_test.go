package endpoints

import (
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
	"github.com/holdfast-ipam/holdfast/lease"
	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

func TestEndpointAgreesWithThePinWhateverOwnerThePodGets(t *testing.T) {
	rules := identity.AddressKeepingRules{StatefulSets: true, Machines: true}
	owners := []metav1.OwnerReference{
		{APIVersion: "kubevirt.io/v1", Kind: identity.KindMachine, Name: "web-0", UID: "machine", Controller: new(true)},
		{APIVersion: "apps/v1", Kind: "StatefulSet", Name: "web", UID: "set", Controller: new(true)},
		{APIVersion: "example.com/v1", Kind: "Database", Name: "web", UID: "database", Controller: new(true)},
		{},
	}
	for _, kind := range []string{"", identity.KindMachine} {
		pinned := lessee.Entry{Namespace: "default", Pod: "web-0", Kind: kind, Sticky: true}
		for _, owner := range owners {
			for _, keep := range []string{"", "true", "false"} {
				pod := &corev1.Pod{
					Namespace: "default", Name: "web-0", OwnerReferences: []metav1.OwnerReference{owner},
					Labels: map[string]string{"kubevirt.io": "virt-launcher"}, Annotations: map[string]string{identity.KeepAnnotation: keep}}
				e := lease.Endpoint{Namespace: "default", Pod: "web-0", Sticky: true}
				e.OwnerKind, e.OwnerName, e.EndsWith = (&facts{pod: pod, id: rules.IdentityOf(pod)}).ownerOf(&pinned)
				if got := identity.OfEndpoint(&e, ""); got != pinned.Identity() {
					t.Errorf("with owner %q and keep-address %q, the endpoint is of %s, and the pin of %s", owner.Kind, keep, got, pinned.Identity())
				}
			}
		}
	}
}
