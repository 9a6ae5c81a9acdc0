package memapi

import (
	"reflect"
	"slices"
	"strings"

	nadv1 "github.com/k8snetworkplumbingwg/network-attachment-definition-client/pkg/apis/k8s.cni.cncf.io/v1"
	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/tools/cache"

	"github.com/holdfast-ipam/holdfast/crds/holdfast/v1alpha1"
	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/kube/ipamclaim"
)

// Object is an object of the API. A stored object is never changed.
type Object interface {
	metav1.Object
	runtime.Object
}

// Kind describes the objects of one resource.
type Kind struct {
	APIVersion, Kind string
	// Empty is the object into whose copies requests are decoded.
	Empty Object
	// HasStatus is set if the status is a subresource.
	HasStatus bool
}

// GroupVersionKind returns the kind's full name.
func (k Kind) GroupVersionKind() schema.GroupVersionKind {
	return schema.FromAPIVersionAndKind(k.APIVersion, k.Kind)
}

// isCustom reports whether a CRD defines the kind.
func (k Kind) isCustom() bool {
	group := k.GroupVersionKind().Group
	return strings.Contains(group, ".") && !strings.HasSuffix(group, ".k8s.io")
}

// isLease reports whether the kind is Lease. Its update needs a resourceVersion, and creates a missing object.
func (k Kind) isLease() bool { return k.Kind == "Lease" }

func (k Kind) hasGeneration() bool {
	return !slices.Contains([]string{"ConfigMap", "Event", "Lease", "Namespace", "Node", "PersistentVolume", "PersistentVolumeClaim", "Secret", "Service"}, k.Kind)
}

// knownKinds returns the kinds that Holdfast's agent and controller use, by resource.
func knownKinds() map[string]Kind {
	spiderpool := v2beta1.GroupVersion().String()
	return map[string]Kind{
		"configmaps":      {"v1", "ConfigMap", &corev1.ConfigMap{}, false},
		"events":          {"v1", "Event", &corev1.Event{}, false},
		"namespaces":      {"v1", "Namespace", &corev1.Namespace{}, true},
		"nodes":           {"v1", "Node", &corev1.Node{}, true},
		"pods":            {"v1", "Pod", &corev1.Pod{}, true},
		"secrets":         {"v1", "Secret", &corev1.Secret{}, false},
		"services":        {"v1", "Service", &corev1.Service{}, true},
		"daemonsets":      {"apps/v1", "DaemonSet", &appsv1.DaemonSet{}, true},
		"deployments":     {"apps/v1", "Deployment", &appsv1.Deployment{}, true},
		"replicasets":     {"apps/v1", "ReplicaSet", &appsv1.ReplicaSet{}, true},
		"statefulsets":    {"apps/v1", "StatefulSet", &appsv1.StatefulSet{}, true},
		"cronjobs":        {"batch/v1", "CronJob", &batchv1.CronJob{}, true},
		"jobs":            {"batch/v1", "Job", &batchv1.Job{}, true},
		"leases":          {"coordination.k8s.io/v1", "Lease", &coordinationv1.Lease{}, false},
		"endpointslices":  {"discovery.k8s.io/v1", "EndpointSlice", &discoveryv1.EndpointSlice{}, false},
		"networkpolicies": {"networking.k8s.io/v1", "NetworkPolicy", &networkingv1.NetworkPolicy{}, false},
		"servicecidrs":    {"networking.k8s.io/v1", "ServiceCIDR", &networkingv1.ServiceCIDR{}, true},

		"addresssets":         {v1alpha1.GroupVersion().String(), "AddressSet", &v1alpha1.AddressSet{}, false},
		"nodereports":         {v1alpha1.GroupVersion().String(), "NodeReport", &v1alpha1.NodeReport{}, false},
		"ipblocks":            {v1alpha1.GroupVersion().String(), "IPBlock", &v1alpha1.IPBlock{}, false},
		"spidercoordinators":  {spiderpool, "SpiderCoordinator", &v2beta1.SpiderCoordinator{}, true},
		"spiderendpoints":     {spiderpool, "SpiderEndpoint", &v2beta1.SpiderEndpoint{}, false},
		"spiderippools":       {spiderpool, "SpiderIPPool", &v2beta1.SpiderIPPool{}, true},
		"spidermultusconfigs": {spiderpool, "SpiderMultusConfig", &v2beta1.SpiderMultusConfig{}, false},
		"spiderreservedips":   {spiderpool, "SpiderReservedIP", &v2beta1.SpiderReservedIP{}, false},
		"spidersubnets":       {spiderpool, "SpiderSubnet", &v2beta1.SpiderSubnet{}, true},

		"persistentvolumeclaims":         {"v1", "PersistentVolumeClaim", &corev1.PersistentVolumeClaim{}, true},
		"persistentvolumes":              {"v1", "PersistentVolume", &corev1.PersistentVolume{}, true},
		"replicationcontrollers":         {"v1", "ReplicationController", &corev1.ReplicationController{}, true},
		"customresourcedefinitions":      {"apiextensions.k8s.io/v1", "CustomResourceDefinition", &unstructured.Unstructured{}, false},
		"ipamclaims":                     {ipamclaim.GroupVersion().String(), "IPAMClaim", &ipamclaim.IPAMClaim{}, true},
		"network-attachment-definitions": {nadv1.SchemeGroupVersion.String(), "NetworkAttachmentDefinition", &nadv1.NetworkAttachmentDefinition{}, false},
		"virtualmachineinstances":        {"kubevirt.io/v1", "VirtualMachineInstance", &unstructured.Unstructured{}, false},
		"virtualmachines":                {"kubevirt.io/v1", "VirtualMachine", &unstructured.Unstructured{}, false},
	}
}

// KeyOf returns the key of an object: namespace/name, or only the name.
func KeyOf(o metav1.Object) string { return cache.MetaObjectToName(o).String() }

func clone(o Object) Object { return o.DeepCopyObject().(Object) }

// contentOf returns the parts of an object whose change raises its generation.
func (k Kind) contentOf(o Object) (content []any) {
	if u, ok := o.(*unstructured.Unstructured); ok {
		return []any{u.Object["spec"]}
	}
	for field, value := range reflect.ValueOf(o).Elem().Fields() {
		isSubresource := field.Name == "Status" && k.HasStatus
		if !field.Anonymous && !isSubresource {
			content = append(content, value.Interface())
		}
	}
	return content
}

// withStatus returns a copy of an object with the status of another one.
func withStatus(o, from Object) Object {
	o = clone(o)
	reflect.ValueOf(o).Elem().FieldByName("Status").Set(reflect.ValueOf(from).Elem().FieldByName("Status"))
	return o
}
