package admission

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	nadv1 "github.com/k8snetworkplumbingwg/network-attachment-definition-client/pkg/apis/k8s.cni.cncf.io/v1"
	admissionv1 "k8s.io/api/admission/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/util/validation"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
)

// isPod reports whether a request creates a pod.
func isPod(q *admissionv1.AdmissionRequest) bool {
	return q.Resource.Group == "" && q.Resource.Resource == "pods" && q.SubResource == "" && q.Operation == admissionv1.Create
}

// inject adds the networks and devices of a group to a pod that names the group, or whose namespace
// does. API servers send pods only if the chart's value podResourceInject is on.
func (h *Handler) inject(ctx context.Context, q *admissionv1.AdmissionRequest) (*admissionv1.AdmissionResponse, error) {
	response := &admissionv1.AdmissionResponse{Allowed: true}
	pod, err := decode[corev1.Pod](q.Object.Raw)
	if err != nil {
		return nil, err
	}
	g, from, err := h.groupOf(ctx, pod, q.Namespace)
	if err != nil || from == "" || len(pod.Spec.Containers) == 0 { // without containers the pod is invalid
		return response, err
	}
	networks, err := h.networksOf(ctx, g, q.Namespace)
	if err != nil {
		return nil, err
	}
	if errs := groupFaults(g, from, networks); len(errs) > 0 {
		q.Name = cmp.Or(q.Name, pod.GenerateName)
		return refuse(q, errs), nil
	}
	text := attachments(networks)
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
	resources.Limits = limitsWith(&pod.Spec, networks)
	return patched(response, []Operation{add("/metadata/annotations", annotations), add("/spec/containers/0/resources", resources)})
}

// attachments returns the annotation that names the networks. Multus reads names with a dot only in
// its JSON form.
func attachments(networks []v2beta1.SpiderMultusConfig) string {
	var short, long []string
	dots := false
	for i := range networks {
		namespace, name := networks[i].Namespace, networks[i].DefinitionName()
		short = append(short, namespace+"/"+name)
		long = append(long, selector(namespace, name))
		dots = dots || strings.Contains(name, ".")
	}
	if dots {
		return "[" + strings.Join(long, ",") + "]"
	}
	return strings.Join(short, ",")
}

// selector returns the JSON form of a network's name. Names of objects have nothing to escape.
func selector(namespace, name string) string {
	return fmt.Sprintf(`{"name":%q,"namespace":%q}`, name, namespace)
}

// groupOf returns the group that a pod or its namespace names, and which of the two does. from is
// empty if neither does.
func (h *Handler) groupOf(ctx context.Context, pod *corev1.Pod, namespace string) (g group, from string, err error) {
	if g, ok := groupNamedBy(pod.Annotations); ok {
		return g, "the pod", nil
	}
	stored, err := h.config.Metadata.Resource(namespaces()).Get(ctx, namespace, metav1.GetOptions{})
	if err != nil {
		return g, "", fmt.Errorf("read namespace %s: %w", namespace, err)
	}
	if g, ok := groupNamedBy(stored.Annotations); ok {
		return g, "namespace " + namespace, nil
	}
	return g, "", nil
}

// networksOf returns the networks of a group that the pods of a namespace may use.
func (h *Handler) networksOf(ctx context.Context, g group, namespace string) ([]v2beta1.SpiderMultusConfig, error) {
	list, err := h.config.CRDs.MultusConfigs(metav1.NamespaceAll).List(ctx, metav1.ListOptions{})
	if err != nil {
		return nil, fmt.Errorf("list SpiderMultusConfigs: %w", err)
	}
	shared := h.config.SharedNamespaces
	return g.members(slices.DeleteFunc(list.Items, func(smc v2beta1.SpiderMultusConfig) bool {
		return shared != "" && smc.Namespace != namespace && !slices.Contains(strings.Split(shared, ","), smc.Namespace)
	})), nil
}

// groupFaults returns why a pod cannot get the networks of a group. from is the object that names it.
func groupFaults(g group, from string, networks []v2beta1.SpiderMultusConfig) field.ErrorList {
	at := annotation(g.Key)
	if len(networks) == 0 {
		return field.ErrorList{field.Invalid(at, g.Value, fmt.Sprintf(
			"%s asks for the networks of this group, and no SpiderMultusConfig that its pods may use has the annotation with this value: correct the value, or annotate the networks", from))}
	}
	var errs field.ErrorList
	for i := range networks {
		if _, annotated := networks[i].Annotations[g.Key]; !annotated {
			continue
		}
		if err := checkDevice(&networks[i].Spec, g.Key); err != nil {
			errs = append(errs, field.Invalid(at, g.Value, fmt.Sprintf("SpiderMultusConfig %s/%s of this group: %s", networks[i].Namespace, networks[i].Name, err)))
		}
	}
	return errs
}

// DefaultNetwork returns the labels that a SpiderMultusConfig lacks: those that find the networks of a group.
func DefaultNetwork(smc *v2beta1.SpiderMultusConfig) []Operation {
	labels := maps.Clone(smc.Labels)
	if labels == nil {
		labels = map[string]string{}
	}
	for _, key := range GroupAnnotations() {
		if value, ok := smc.Annotations[key]; ok && len(validation.IsValidLabelValue(value)) == 0 {
			labels[key] = value
		}
	}
	if smc.DeletionTimestamp != nil || len(labels) == 0 || maps.Equal(labels, smc.Labels) {
		return nil
	}
	return []Operation{add("/metadata/labels", labels)}
}

// patched adds operations to a response.
func patched(response *admissionv1.AdmissionResponse, operations []Operation) (*admissionv1.AdmissionResponse, error) {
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

func namespaces() schema.GroupVersionResource {
	return schema.GroupVersionResource{Version: "v1", Resource: "namespaces"}
}
