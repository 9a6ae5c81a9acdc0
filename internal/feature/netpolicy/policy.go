package netpolicy

import (
	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/runtime"

	"github.com/holdfast-ipam/holdfast/internal/base/bounded"
)

// networkPolicy is the form in which a NetworkPolicy is cached.
type networkPolicy struct {
	metav1.TypeMeta
	metav1.ObjectMeta
	// selector is nil if the policy selects no pod, or is beyond a limit.
	selector labels.Selector
	// acknowledged is the value of [acknowledgedAnnotation].
	acknowledged string
	// exceeded says why the policy is not checked, or is nil.
	exceeded error
}

func decodePolicy(stored *networkingv1.NetworkPolicy) *networkPolicy {
	p, acknowledged := &networkPolicy{ObjectMeta: bounded.Meta(&stored.ObjectMeta)}, stored.Annotations[acknowledgedAnnotation]
	p.exceeded = bounded.Check(stored.Spec.PodSelector.Size()+len(acknowledged), bounded.CachedBytes, "bytes in spec.podSelector and "+acknowledgedAnnotation)
	if p.exceeded == nil {
		// Early versions of Kubernetes have stored invalid selectors, which select no pod.
		p.selector, _ = metav1.LabelSelectorAsSelector(&stored.Spec.PodSelector)
		p.acknowledged = acknowledged
	}
	return p
}

// DeepCopyObject implements [runtime.Object].
func (p *networkPolicy) DeepCopyObject() runtime.Object {
	c := *p
	p.DeepCopyInto(&c.ObjectMeta)
	return &c
}
