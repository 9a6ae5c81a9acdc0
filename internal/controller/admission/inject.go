package admission

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"strings"

	nadv1 "github.com/k8snetworkplumbingwg/network-attachment-definition-client/pkg/apis/k8s.cni.cncf.io/v1"
	admissionv1 "k8s.io/api/admission/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/util/sets"
	"k8s.io/apimachinery/pkg/util/validation"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/base/bounded"
)

// isPodCreation reports whether a request creates a pod.
func isPodCreation(q *admissionv1.AdmissionRequest) bool {
	return q.Resource.Group == "" && q.Resource.Resource == "pods" && q.SubResource == "" && q.Operation == admissionv1.Create
}

// injectNetworks patches a new pod if the pod or its namespace has an annotation that names a group of Multus
// networks. The pod gets these networks and the devices that they need. The API server sends pods here only
// if the chart value podResourceInject is on.
func (h *Handler) injectNetworks(ctx context.Context, q *admissionv1.AdmissionRequest) (*admissionv1.AdmissionResponse, error) {
	response := &admissionv1.AdmissionResponse{Allowed: true}
	pod, err := decode[corev1.Pod](q.Object.Raw)
	if err != nil {
		return nil, err
	}
	g, from, err := h.findPodNetworkGroup(ctx, pod, q.Namespace)
	if err != nil || from == "" || len(pod.Spec.Containers) == 0 { // A pod without containers is invalid anyway.
		return response, err
	}
	networks, err := h.listGroupNetworks(ctx, g, q.Namespace)
	if bounded.IsExceeded(err) {
		return rejectionResponse(q, field.ErrorList{field.Invalid(annotationPath(g.Key), g.Value, err.Error())}), nil
	}
	if err != nil {
		return nil, err
	}
	if errs := networkGroupErrors(g, from, networks); len(errs) > 0 {
		q.Name = cmp.Or(q.Name, pod.GenerateName)
		return rejectionResponse(q, errs), nil
	}
	text := networksAnnotation(networks)
	if had := pod.Annotations[nadv1.NetworkAttachmentAnnot]; had != "" && had != text {
		response.Warnings = []string{fmt.Sprintf("annotation %s is now %s and no longer %s, because %s has the annotation %s", nadv1.NetworkAttachmentAnnot, text, had, from, g.Key)}
	}
	annotations := map[string]string{nadv1.NetworkAttachmentAnnot: text}
	for key, value := range pod.Annotations {
		if key != nadv1.NetworkAttachmentAnnot {
			annotations[key] = value
		}
	}
	resources := pod.Spec.Containers[0].Resources
	resources.Limits = resourceLimitsWithDevices(&pod.Spec, networks)
	return responseWithPatch(response, []Operation{addOperation("/metadata/annotations", annotations), addOperation("/spec/containers/0/resources", resources)})
}

// networksAnnotation returns the value of the Multus annotation that lists the networks. It uses the JSON
// form if a name contains a dot, because Multus rejects such names in the short form.
func networksAnnotation(networks []v2beta1.SpiderMultusConfig) string {
	var short, long []string
	dots := false
	for i := range networks {
		namespace, name := networks[i].Namespace, networks[i].DefinitionName()
		short = append(short, namespace+"/"+name)
		long = append(long, networkSelectionJSON(namespace, name))
		dots = dots || strings.Contains(name, ".")
	}
	if dots {
		return "[" + strings.Join(long, ",") + "]"
	}
	return strings.Join(short, ",")
}

// networkSelectionJSON returns one element of the JSON form of the Multus annotation. Object names need no
// escaping.
func networkSelectionJSON(namespace, name string) string {
	return fmt.Sprintf(`{"name":%q,"namespace":%q}`, name, namespace)
}

// findPodNetworkGroup returns the group of Multus networks that a pod's annotations request, or else its
// namespace's annotations. namedBy describes the annotated object for messages. It is empty if neither object
// names a group.
func (h *Handler) findPodNetworkGroup(ctx context.Context, pod *corev1.Pod, namespace string) (g networkGroup, namedBy string, err error) {
	if g, ok := networkGroupFromAnnotations(pod.Annotations); ok {
		return g, "the pod", nil
	}
	stored, err := h.config.Metadata.Resource(namespaceResource()).Get(ctx, namespace, metav1.GetOptions{})
	if err != nil {
		return g, "", fmt.Errorf("read namespace %s: %w", namespace, err)
	}
	if g, ok := networkGroupFromAnnotations(stored.Annotations); ok {
		return g, "namespace " + namespace, nil
	}
	return g, "", nil
}

// listGroupNetworks returns the SpiderMultusConfigs in the network group g, except those that pods in the
// namespace may not use.
func (h *Handler) listGroupNetworks(ctx context.Context, g networkGroup, namespace string) ([]v2beta1.SpiderMultusConfig, error) {
	namespaces := []string{metav1.NamespaceAll}
	if shared := h.config.SharedNamespaces; shared != "" { // The networks of other tenants are not even read.
		namespaces = sets.List(sets.New(strings.Split(shared, ",")...).Insert(namespace).Delete(metav1.NamespaceAll))
	}
	var members []v2beta1.SpiderMultusConfig
	var exceeded error
	size := 0
	for _, namespace := range namespaces {
		_, err := bounded.List(ctx, h.config.CRDs.MultusConfigs(namespace).List, metav1.ListOptions{}, func(smc *v2beta1.SpiderMultusConfig) bool {
			if g.contains(smc) {
				members, size = append(members, *smc), size+bounded.Size(smc)
				exceeded = cmp.Or(bounded.Check(len(members), bounded.Interfaces, "networks"), bounded.Check(size, bounded.PageBytes, "bytes"))
			}
			return exceeded == nil
		})
		if err := cmp.Or(err, exceeded); err != nil {
			return nil, fmt.Errorf("list the SpiderMultusConfigs of the group: %w", err)
		}
	}
	return g.members(members), nil
}

// networkGroupErrors returns the reasons why the networks in the group g cannot be added to a pod. namedBy
// describes the object that requests the group: the pod or its namespace.
func networkGroupErrors(g networkGroup, namedBy string, networks []v2beta1.SpiderMultusConfig) field.ErrorList {
	at := annotationPath(g.Key)
	if len(networks) == 0 {
		return field.ErrorList{field.Invalid(at, g.Value, fmt.Sprintf(
			"%s asks for the networks of this group, and no SpiderMultusConfig that its pods may use has the annotation with this value: correct the value, or annotate the networks", namedBy))}
	}
	var errs field.ErrorList
	for i := range networks {
		if _, annotated := networks[i].Annotations[g.Key]; !annotated {
			continue
		}
		if err := checkInjectableIntoPods(&networks[i].Spec, g.Key); err != nil {
			errs = append(errs, field.Invalid(at, g.Value, fmt.Sprintf("SpiderMultusConfig %s/%s of this group: %s", networks[i].Namespace, networks[i].Name, err)))
		}
	}
	return errs
}

// GroupLabelsPatch returns the patch that copies a SpiderMultusConfig's group annotations to labels, so that a
// label selector finds the networks of a group.
func GroupLabelsPatch(smc *v2beta1.SpiderMultusConfig) []Operation {
	labels := maps.Clone(smc.Labels)
	if labels == nil {
		labels = map[string]string{}
	}
	for _, key := range NetworkGroupAnnotationKeys() {
		if value, ok := smc.Annotations[key]; ok && len(validation.IsValidLabelValue(value)) == 0 {
			labels[key] = value
		}
	}
	if smc.DeletionTimestamp != nil || len(labels) == 0 || maps.Equal(labels, smc.Labels) {
		return nil
	}
	return []Operation{addOperation("/metadata/labels", labels)}
}

// responseWithPatch adds the operations to a response as a JSON Patch.
func responseWithPatch(response *admissionv1.AdmissionResponse, operations []Operation) (*admissionv1.AdmissionResponse, error) {
	if len(operations) == 0 {
		return response, nil
	}
	patch, err := json.Marshal(operations)
	if err != nil {
		return nil, fmt.Errorf("fill in an object: %w", err)
	}
	kind := admissionv1.PatchTypeJSONPatch
	response.Patch, response.PatchType = patch, &kind
	return response, nil
}

func namespaceResource() schema.GroupVersionResource {
	return schema.GroupVersionResource{Version: "v1", Resource: "namespaces"}
}
