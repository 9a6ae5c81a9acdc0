package reader

import (
	"context"
	"encoding/json"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/internal/dranet"
	"github.com/holdfast-ipam/holdfast/internal/selection"
	"github.com/holdfast-ipam/holdfast/internal/why"
)

// claimsOf reads the ResourceClaims and the IPAMClaims of a pod, and notes those that it cannot read.
func (l *loader) claimsOf(ctx context.Context, pod *corev1.Pod) why.Claims {
	claims := why.Claims{IPAM: map[string]selection.IPAMClaim{}}
	for _, of := range pod.Spec.ResourceClaims {
		claim, err := l.resourceClaim(ctx, pod, of)
		if err != nil {
			l.note(l.explain("claim "+of.Name+" of pod "+pod.Name+", which may name pools", err))
		}
		claims.Cards = append(claims.Cards, claim.Cards()...)
	}
	if named := selection.IPAMClaims(pod); len(named) > 0 {
		list, err := l.kube.IPAMClaims(pod.Namespace).List(ctx, metav1.ListOptions{})
		if err != nil {
			l.note(l.explain("IPAMClaims, which may name addresses", err))
			return claims
		}
		for _, claim := range list.Items {
			for ifname, name := range named {
				if claim.Name == name || name == "" && selection.IsNamedAfter(claim.Name, pod, ifname) {
					claims.IPAM[ifname] = selection.IPAMClaim{Name: claim.Name, IPs: claim.Status.IPs}
				}
			}
		}
	}
	return claims
}

// resourceClaim reads a claim of a pod, or its template if it has not been made yet.
func (l *loader) resourceClaim(ctx context.Context, pod *corev1.Pod, of corev1.PodResourceClaim) (claim dranet.Claim, err error) {
	read := func(resource, name string, into any) error {
		result := l.kube.REST().Get().AbsPath("/apis/resource.k8s.io/v1").Namespace(pod.Namespace).Resource(resource).Name(name).Do(ctx)
		if err := result.Error(); err != nil {
			return err
		}
		text, _ := result.Raw()
		return json.Unmarshal(text, into)
	}
	for _, made := range pod.Status.ResourceClaimStatuses {
		if made.Name == of.Name {
			of.ResourceClaimName = made.ResourceClaimName
		}
	}
	switch {
	case of.ResourceClaimName != nil:
		err = read("resourceclaims", *of.ResourceClaimName, &claim)
	case of.ResourceClaimTemplateName != nil:
		err = read("resourceclaimtemplates", *of.ResourceClaimTemplateName, &struct{ Spec *dranet.Claim }{&claim})
		claim.Metadata.Name = of.Name
	}
	return claim, err
}
