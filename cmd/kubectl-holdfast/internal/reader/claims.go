package reader

import (
	"context"
	"encoding/json"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/holdfast-ipam/holdfast/cmd/kubectl-holdfast/internal/why"
	"github.com/holdfast-ipam/holdfast/internal/feature/rails/dranet"
	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
	"github.com/holdfast-ipam/holdfast/internal/kube/ipamclaim"
)

// loadResourceAndIPAMClaims reads the ResourceClaims and IPAMClaims of a pod. A failed read only adds a warning.
func (l *addressRecordsLoader) loadResourceAndIPAMClaims(ctx context.Context, pod *corev1.Pod) why.PodNICsAndIPAMClaims {
	resources := why.PodNICsAndIPAMClaims{IPAMClaims: map[string]*ipamclaim.IPAMClaim{}}
	for _, ref := range pod.Spec.ResourceClaims {
		resourceClaim, err := l.fetchResourceClaim(ctx, pod, ref)
		if err != nil {
			l.addWarning(l.explainAPIError("claim "+ref.Name+" of pod "+pod.Name+", which may name pools", err))
		}
		resources.NICs = append(resources.NICs, resourceClaim.NICs()...)
	}
	if identity.RefersToIPAMClaim(pod) {
		list, err := l.kube.IPAMClaims(pod.Namespace).List(ctx, metav1.ListOptions{})
		if err != nil {
			l.addWarning(l.explainAPIError("IPAMClaims, which may name addresses", err))
			return resources
		}
		for i := range list.Items {
			resources.IPAMClaims[list.Items[i].Name] = &list.Items[i]
		}
	}
	return resources
}

// fetchResourceClaim reads a pod's ResourceClaim, or the template of one that has not been created yet.
func (l *addressRecordsLoader) fetchResourceClaim(ctx context.Context, pod *corev1.Pod, ref corev1.PodResourceClaim) (resourceClaim dranet.ResourceClaim, err error) {
	read := func(kind, name string, into any) error {
		if o := l.files.Find(schema.GroupKind{Group: "resource.k8s.io", Kind: kind}, pod.Namespace, name); o != nil {
			text, _ := o.JSON() // The object was decoded from JSON.
			return json.Unmarshal(text, into)
		}
		resource := strings.ToLower(kind) + "s"
		text, err := sendRequest(ctx, l.kube.REST().Get().AbsPath("/apis/resource.k8s.io/v1").Namespace(pod.Namespace).Resource(resource).Name(name))
		if err != nil {
			return err
		}
		return json.Unmarshal(text, into)
	}
	for _, made := range pod.Status.ResourceClaimStatuses {
		if made.Name == ref.Name {
			ref.ResourceClaimName = made.ResourceClaimName
		}
	}
	switch {
	case ref.ResourceClaimName != nil:
		err = read("ResourceClaim", *ref.ResourceClaimName, &resourceClaim)
	case ref.ResourceClaimTemplateName != nil:
		err = read("ResourceClaimTemplate", *ref.ResourceClaimTemplateName, &struct{ Spec *dranet.ResourceClaim }{&resourceClaim})
		resourceClaim.Metadata.Name = ref.Name
	}
	return resourceClaim, err
}
