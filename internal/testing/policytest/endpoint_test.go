package policytest

import (
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
)

// endpoint returns the endpoint of a pod on a node. The endpoint of a stateless pod is owned by it.
func endpoint(node string, stateless bool) *v2beta1.SpiderEndpoint {
	e := &v2beta1.SpiderEndpoint{
		Namespace: "default", Name: "web-0", Annotations: map[string]string{"holdfast.dev/write": node},
		Status: v2beta1.EndpointStatus{
			Current:             v2beta1.EndpointPod{UID: "uid-of-web-0", Node: node, IPs: []v2beta1.EndpointInterface{{Interface: "eth0", IPv4: "10.6.0.1/16"}}},
			OwnerControllerType: "StatefulSet", OwnerControllerName: "web",
		},
	}
	if stateless {
		e.OwnerReferences = []metav1.OwnerReference{{APIVersion: "v1", Kind: "Pod", Name: e.Name, UID: "uid-of-web-0"}}
	}
	return e
}

// ofEndpoint returns a write by the agent of node a. Either object may be nil.
func ofEndpoint(was, is *v2beta1.SpiderEndpoint, change func(*v2beta1.SpiderEndpoint)) Write {
	w := Write{Account: Namespace + ":holdfast", Node: self().Name, UID: self().UID,
		Resource: schema.GroupVersionResource{Group: "spiderpool.spidernet.io", Version: "v2beta1", Resource: "spiderendpoints"}}
	if was != nil {
		w.Old = was
	}
	if is != nil {
		if change != nil {
			change(is)
		}
		w.New = is
	}
	return w
}

// copyStatus sets spec.backup as an agent does.
func copyStatus(e *v2beta1.SpiderEndpoint) {
	e.Spec = &v2beta1.EndpointSpec{Backup: &v2beta1.EndpointAddresses{OwnerKind: e.Status.OwnerControllerType, IPs: e.Status.Current.IPs}}
}

func otherAddresses() *v2beta1.EndpointAddresses {
	return &v2beta1.EndpointAddresses{OwnerKind: "StatefulSet", IPs: []v2beta1.EndpointInterface{{Interface: "eth0", IPv4: "10.6.0.2/16"}}}
}

// withSpec returns the endpoint of a StatefulSet's pod on the agent's node.
func withSpec(spec v2beta1.EndpointSpec) *v2beta1.SpiderEndpoint {
	e := endpoint(self().Name, false)
	e.Spec = &spec
	return e
}

func exportedEndpoint() *v2beta1.SpiderEndpoint {
	e := withSpec(v2beta1.EndpointSpec{Requested: otherAddresses()})
	e.Status = v2beta1.EndpointStatus{}
	return e
}

func allowedEndpoints() map[string]Write {
	a, b := self().Name, other().Name
	return map[string]Write{
		"create":            ofEndpoint(nil, endpoint(a, true), nil),
		"create for a name": ofEndpoint(nil, endpoint(a, false), nil),
		"update":            ofEndpoint(endpoint(a, true), endpoint(a, true), nil),
		"adopt":             ofEndpoint(endpoint(a, true), endpoint(a, false), nil),
		"follow a pod":      ofEndpoint(endpoint(b, false), endpoint(a, false), nil),
		"delete":            ofEndpoint(endpoint(a, true), nil, nil),

		"copy the status":   ofEndpoint(nil, endpoint(a, false), copyStatus),
		"drop the copy":     ofEndpoint(withSpec(v2beta1.EndpointSpec{Backup: otherAddresses()}), endpoint(a, true), nil),
		"leave an old copy": ofEndpoint(withSpec(v2beta1.EndpointSpec{Backup: otherAddresses()}), withSpec(v2beta1.EndpointSpec{Backup: otherAddresses()}), nil),
		"start an exported pod": ofEndpoint(exportedEndpoint(), endpoint(a, false), func(e *v2beta1.SpiderEndpoint) {
			copyStatus(e)
			e.Spec.Requested = otherAddresses()
		}),
	}
}

// refusal is a write with a part of the message of the rule that refuses it.
type refusal struct {
	Write
	rule string
}

func forbiddenEndpoints() map[string]refusal {
	const here, there, delete, metadata = "of pods on its own node", "no endpoint of a pod on another node", "deleted by the controller", "adds no finalizer"
	a, b := self().Name, other().Name
	return map[string]refusal{
		"create for another node":         {ofEndpoint(nil, endpoint(b, true), nil), here},
		"give away":                       {ofEndpoint(endpoint(a, false), endpoint(b, false), nil), here},
		"update that of another node":     {ofEndpoint(endpoint(b, false), endpoint(b, false), func(e *v2beta1.SpiderEndpoint) { e.Status.Current.IPs = e.Status.Current.IPs[:0] }), here},
		"take that of a stateless pod":    {ofEndpoint(endpoint(b, true), endpoint(a, true), nil), there},
		"delete that of another node":     {ofEndpoint(endpoint(b, true), nil, nil), there},
		"delete that of a name":           {ofEndpoint(endpoint(a, false), nil, nil), delete},
		"delete that of a name that left": {ofEndpoint(endpoint(b, false), nil, nil), there},
		"hold":                            {ofEndpoint(endpoint(a, true), endpoint(a, true), func(e *v2beta1.SpiderEndpoint) { e.Finalizers = []string{"x/y"} }), metadata},
		"label":                           {ofEndpoint(endpoint(a, true), endpoint(a, true), func(e *v2beta1.SpiderEndpoint) { e.Labels = map[string]string{"x": "y"} }), metadata},

		"export":                  {ofEndpoint(nil, exportedEndpoint(), nil), here},
		"delete an exported one":  {ofEndpoint(exportedEndpoint(), nil, nil), there},
		"request addresses":       {ofEndpoint(nil, withSpec(v2beta1.EndpointSpec{Requested: otherAddresses()}), nil), "spec.requested"},
		"withdraw a request":      {ofEndpoint(exportedEndpoint(), endpoint(a, false), nil), "spec.requested"},
		"back up other addresses": {ofEndpoint(nil, withSpec(v2beta1.EndpointSpec{Backup: otherAddresses()}), nil), "spec.backup"},
		"back up a stateless pod": {ofEndpoint(nil, endpoint(a, true), copyStatus), "spec.backup"},
	}
}

func TestAgentWritesTheEndpointsOfItsPods(t *testing.T) {
	policies := chart(t)
	for name, w := range allowedEndpoints() {
		if err := policies.Judge(t.Context(), w); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
	for name, f := range forbiddenEndpoints() {
		refusedBy(t, name, policies.Judge(t.Context(), f.Write), f.rule)
	}
}

// Spiderpool sets a finalizer that Holdfast's agents remove, whichever node the pod was on.
func TestAgentEndsADeletedEndpoint(t *testing.T) {
	policies := chart(t)
	was, now := endpoint(other().Name, true), metav1.Now()
	was.Finalizers, was.DeletionTimestamp = []string{v2beta1.Finalizer}, &now
	is := was.DeepCopy()
	is.Finalizers = nil
	if err := policies.Judge(t.Context(), ofEndpoint(was, is, nil)); err != nil {
		t.Error(err)
	}
	is.Status.Current.UID = "other"
	refusedBy(t, "change it besides", policies.Judge(t.Context(), ofEndpoint(was, is, nil)), "on its own node")
}
