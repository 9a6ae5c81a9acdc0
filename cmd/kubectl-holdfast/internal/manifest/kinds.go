package manifest

import (
	"slices"
	"strings"

	nadv1 "github.com/k8snetworkplumbingwg/network-attachment-definition-client/pkg/apis/k8s.cni.cncf.io/v1"
	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
)

// Kind describes a kind of objects.
type Kind struct {
	schema.GroupVersionKind
	// Resource is the kind's name in URLs. It is empty for a kind whose schema this package does not know.
	Resource      string
	ClusterScoped bool

	newValue func() metav1.Object
	// replacedPath leads to the part of a stored object that a file replaces as a whole, see [Object.MergeInto].
	replacedPath []string
}

// IsCustom reports whether a CustomResourceDefinition, and not Kubernetes itself, defines the kind.
func (k *Kind) IsCustom() bool { return strings.Contains(k.Group, ".") }

// knownKinds returns the kinds that are decoded strictly and sent to the API server for a dry run.
func knownKinds() []Kind {
	core, apps, batch, spiderpool := corev1.SchemeGroupVersion, appsv1.SchemeGroupVersion, batchv1.SchemeGroupVersion, v2beta1.GroupVersion()
	spec, template := []string{"spec"}, []string{"spec", "template"}
	return []Kind{
		{core.WithKind("Namespace"), "namespaces", true, newValue[corev1.Namespace], nil},
		{core.WithKind("Pod"), "pods", false, newValue[corev1.Pod], nil},
		{core.WithKind("ReplicationController"), "replicationcontrollers", false, newValue[corev1.ReplicationController], template},
		{apps.WithKind("Deployment"), "deployments", false, newValue[appsv1.Deployment], template},
		{apps.WithKind("ReplicaSet"), "replicasets", false, newValue[appsv1.ReplicaSet], template},
		{apps.WithKind("StatefulSet"), "statefulsets", false, newValue[appsv1.StatefulSet], template},
		{apps.WithKind("DaemonSet"), "daemonsets", false, newValue[appsv1.DaemonSet], template},
		{batch.WithKind("Job"), "jobs", false, newValue[batchv1.Job], nil},
		{batch.WithKind("CronJob"), "cronjobs", false, newValue[batchv1.CronJob], []string{"spec", "jobTemplate"}},
		{spiderpool.WithKind("SpiderIPPool"), "spiderippools", true, newValue[v2beta1.SpiderIPPool], spec},
		{spiderpool.WithKind("SpiderSubnet"), "spidersubnets", true, newValue[v2beta1.SpiderSubnet], spec},
		{spiderpool.WithKind("SpiderReservedIP"), "spiderreservedips", true, newValue[v2beta1.SpiderReservedIP], spec},
		{spiderpool.WithKind("SpiderMultusConfig"), "spidermultusconfigs", false, newValue[v2beta1.SpiderMultusConfig], spec},
		{
			nadv1.SchemeGroupVersion.WithKind("NetworkAttachmentDefinition"), "network-attachment-definitions", false,
			newValue[nadv1.NetworkAttachmentDefinition], spec,
		},
	}
}

func endpointKind() schema.GroupVersionKind { return v2beta1.GroupVersion().WithKind("SpiderEndpoint") }

func newValue[T any, P interface {
	*T
	metav1.Object
}]() metav1.Object {
	return P(new(T))
}

// findIntendedKind returns the known kind that a document means, even if its apiVersion or the case of its kind
// is wrong. Other projects may reuse the names of Kubernetes' kinds in their own API groups, as OpenKruise does
// with StatefulSet.
func findIntendedKind(written Kind) (Kind, bool) {
	for _, known := range knownKinds() {
		ofOtherProject := written.IsCustom() && !known.IsCustom() && !strings.HasSuffix(written.Group, ".k8s.io")
		if strings.EqualFold(known.Kind, written.Kind) && !ofOtherProject {
			return known, true
		}
	}
	return Kind{}, false
}

// isMisspelledKind reports whether an API group of pools or workloads lacks a kind that is not a known one.
func isMisspelledKind(k Kind) bool {
	switch k.Group {
	case appsv1.GroupName, batchv1.GroupName:
		return k.Kind != "ControllerRevision"
	case v2beta1.GroupVersion().Group:
		return !slices.Contains([]string{"SpiderEndpoint", "SpiderCoordinator", "SpiderClaimParameter"}, k.Kind)
	}
	return false
}

// FindWorkloadKind returns the kind of Kubernetes' own workloads that kubectl means by a word, such as "deploy".
func FindWorkloadKind(word string) (Kind, bool) {
	shortNames := map[string]string{"Deployment": "deploy", "StatefulSet": "sts", "DaemonSet": "ds", "ReplicaSet": "rs", "ReplicationController": "rc", "CronJob": "cj"}
	for _, k := range knownKinds() {
		name := strings.TrimSuffix(strings.ToLower(word), "."+k.Group)
		isMeant := name != "" && slices.Contains([]string{strings.ToLower(k.Kind), k.Resource, shortNames[k.Kind]}, name)
		if _, makesPods := podSourceOf(k.newValue()); isMeant && makesPods && k.Kind != "Pod" {
			return k, true
		}
	}
	return Kind{}, false
}
