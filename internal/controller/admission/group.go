package admission

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	nadv1 "github.com/k8snetworkplumbingwg/network-attachment-definition-client/pkg/apis/k8s.cni.cncf.io/v1"
	admissionv1 "k8s.io/api/admission/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	"k8s.io/apimachinery/pkg/api/validate/content"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/sets"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/base/bounded"
)

// NetworkGroupAnnotationKeys returns the keys of the annotations that name a network group, a set of Multus
// networks that the webhook adds to a pod together. An earlier key takes precedence over a later key.
func NetworkGroupAnnotationKeys() []string {
	return []string{v2beta1.AnnotationRDMAGroup, v2beta1.AnnotationNetworkGroup}
}

// networkGroup is the set of SpiderMultusConfigs that share one value of a group annotation. If a pod or its
// namespace has the same annotation and value, the webhook adds all networks of the group to the pod, and
// requests the device plugin resources that these networks need.
type networkGroup struct{ Key, Value string }

// networkGroupFromAnnotations returns the group that a pod or a namespace requests, if any.
func networkGroupFromAnnotations(annotations map[string]string) (g networkGroup, ok bool) {
	for _, key := range NetworkGroupAnnotationKeys() {
		if value, ok := annotations[key]; ok {
			return networkGroup{Key: key, Value: value}, true
		}
	}
	return networkGroup{}, false
}

// contains reports whether a SpiderMultusConfig has the group's annotation. Without that annotation, a label
// with the same key and value is enough, because Spiderpool copies the annotation to a label and selects by
// the label.
func (g networkGroup) contains(smc *v2beta1.SpiderMultusConfig) bool {
	value, ok := smc.Annotations[g.Key]
	if !ok {
		value, ok = smc.Labels[g.Key]
	}
	return ok && value == g.Value
}

// members returns the group's SpiderMultusConfigs, ordered by host interface and then by name, so that a
// recreated pod gets the same networks on the same interfaces.
func (g networkGroup) members(candidates []v2beta1.SpiderMultusConfig) (networks []v2beta1.SpiderMultusConfig) {
	for i := range candidates {
		if smc := &candidates[i]; g.contains(smc) && smc.DeletionTimestamp == nil {
			networks = append(networks, *smc)
		}
	}
	slices.SortFunc(networks, func(x, y v2beta1.SpiderMultusConfig) int {
		return cmp.Or(strings.Compare(deviceNeedsOfNetwork(&x.Spec).nic, deviceNeedsOfNetwork(&y.Spec).nic),
			strings.Compare(x.Namespace, y.Namespace), strings.Compare(x.Name, y.Name))
	})
	return networks
}

// checkNetworkGroupMembership returns an error if a SpiderMultusConfig has a group annotation but cannot be
// injected into pods. The message begins with the offending field, "spec.macvlan...", or with "annotation
// KEY: ".
func checkNetworkGroupMembership(smc *v2beta1.SpiderMultusConfig) error {
	for _, key := range NetworkGroupAnnotationKeys() {
		if _, ok := smc.Annotations[key]; ok {
			if err := checkInjectableIntoPods(&smc.Spec, key); err != nil {
				return err
			}
		}
	}
	return nil
}

func checkInjectableIntoPods(spec *v2beta1.MultusConfigSpec, groupAnnotation string) error {
	d := deviceNeedsOfNetwork(spec)
	needsPool := groupAnnotation == v2beta1.AnnotationRDMAGroup || d.resourceName != ""
	lacksPool := d.pools == nil || len(d.pools.IPv4)+len(d.pools.IPv6) == 0
	switch {
	case d.specField == "":
		return fmt.Errorf("annotation %s: a network of type %s is not added to pods: use macvlan, ipvlan, vlan, sriov, ib-sriov or ipoib, or name this one in the pods", groupAnnotation, cmp.Or(spec.CNIType, v2beta1.CNITypeCustom))
	case groupAnnotation == v2beta1.AnnotationRDMAGroup && d.resourceName == "" && d.specField != specFieldIPoIB:
		return fmt.Errorf("spec.%s.rdmaResourceName is empty: name the resource of the RDMA device plugin, or use the annotation %s", d.specField, v2beta1.AnnotationNetworkGroup)
	case needsPool && lacksPool:
		return fmt.Errorf("spec.%s.ippools names no pool: name one, because the pods that get this network name none", d.specField)
	}
	return nil
}

// specFieldIPoIB names the spec field for IP over InfiniBand, which needs no device plugin.
const specFieldIPoIB = "ipoib"

// networkDeviceNeeds describes the interface and the resource that a network needs on a node. The zero value
// means that the network cannot be injected into pods.
type networkDeviceNeeds struct {
	// specField names the field of the spec that holds the network's settings.
	specField string
	// nic identifies the node's interface that the network uses: a master or a bond by its name, or an SR-IOV
	// NIC by its resource name.
	nic string
	// resourceName is the name of the device plugin resource, or empty if the network needs none.
	resourceName string
	// needsOwnVirtualFunction is set if a pod needs a separate unit of the device plugin resource for each
	// network, as with SR-IOV virtual functions.
	needsOwnVirtualFunction bool
	pools                   *v2beta1.NetworkPools
}

func deviceNeedsOfNetwork(spec *v2beta1.MultusConfigSpec) networkDeviceNeeds {
	switch {
	case spec.CNIType == v2beta1.CNITypeMacvlan && spec.Macvlan != nil:
		return subInterfaceDeviceNeeds("macvlan", spec.Macvlan)
	case spec.CNIType == v2beta1.CNITypeIPvlan && spec.IPvlan != nil:
		return subInterfaceDeviceNeeds("ipvlan", spec.IPvlan)
	case spec.CNIType == v2beta1.CNITypeVlan && spec.Vlan != nil:
		return subInterfaceDeviceNeeds("vlan", &spec.Vlan.SubInterface)
	case spec.CNIType == v2beta1.CNITypeSRIOV && spec.SRIOV != nil:
		return networkDeviceNeeds{specField: "sriov", nic: spec.SRIOV.ResourceName, resourceName: spec.SRIOV.ResourceName, needsOwnVirtualFunction: true, pools: spec.SRIOV.IPPools}
	case spec.CNIType == v2beta1.CNITypeIBSRIOV && spec.IBSRIOV != nil:
		return networkDeviceNeeds{specField: "ibsriov", nic: spec.IBSRIOV.ResourceName, resourceName: spec.IBSRIOV.ResourceName, needsOwnVirtualFunction: true, pools: spec.IBSRIOV.IPPools}
	case spec.CNIType == v2beta1.CNITypeIPoIB && spec.IPoIB != nil:
		return networkDeviceNeeds{specField: specFieldIPoIB, nic: spec.IPoIB.Master, pools: spec.IPoIB.IPPools}
	}
	return networkDeviceNeeds{}
}

func subInterfaceDeviceNeeds(specField string, s *v2beta1.SubInterface) networkDeviceNeeds {
	return networkDeviceNeeds{specField: specField, nic: parentLink(s), resourceName: s.RdmaResourceName, pools: s.IPPools}
}

// resourceLimitsWithDevices returns the resource limits of a pod's first container, plus the device plugin
// resources that the networks need. A resource is not added if any container already has a limit for it.
func resourceLimitsWithDevices(pod *corev1.PodSpec, networks []v2beta1.SpiderMultusConfig) corev1.ResourceList {
	needed := map[string]int64{}
	for i := range networks {
		switch d := deviceNeedsOfNetwork(&networks[i].Spec); {
		case d.resourceName == "":
		case d.needsOwnVirtualFunction:
			needed[d.resourceName]++
		default:
			needed[d.resourceName] = max(needed[d.resourceName], 1) // The device is shared, so one unit is enough.
		}
	}
	limits := pod.Containers[0].Resources.Limits.DeepCopy()
	for name, n := range needed {
		named := func(c corev1.Container) bool {
			_, limited := c.Resources.Limits[corev1.ResourceName(name)]
			return limited
		}
		if slices.ContainsFunc(pod.Containers, named) {
			continue
		}
		if limits == nil {
			limits = corev1.ResourceList{}
		}
		limits[corev1.ResourceName(name)] = *resource.NewQuantity(n, resource.DecimalSI)
	}
	return limits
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
	metav1.SetMetaDataAnnotation(&pod.ObjectMeta, nadv1.NetworkAttachmentAnnot, text)
	resources := pod.Spec.Containers[0].Resources
	resources.Limits = resourceLimitsWithDevices(&pod.Spec, networks)
	return responseWithPatch(response, []Operation{addOperation("/metadata/annotations", pod.Annotations), addOperation("/spec/containers/0/resources", resources)})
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

// findPodNetworkGroup returns the group that a pod requests, or else its namespace. namedBy describes the annotated
// object for messages. It is empty if neither object names a group.
func (h *Handler) findPodNetworkGroup(ctx context.Context, pod *corev1.Pod, namespace string) (g networkGroup, namedBy string, err error) {
	if g, ok := networkGroupFromAnnotations(pod.Annotations); ok {
		return g, "the pod", nil
	}
	stored, err := h.config.Metadata.Resource(corev1.SchemeGroupVersion.WithResource("namespaces")).Get(ctx, namespace, metav1.GetOptions{})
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

// networkGroupErrors returns the reasons why the networks in the group g cannot be added to a pod.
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
	labels := map[string]string{}
	maps.Copy(labels, smc.Labels)
	for _, key := range NetworkGroupAnnotationKeys() {
		if value, ok := smc.Annotations[key]; ok && len(content.IsLabelValue(value)) == 0 {
			labels[key] = value
		}
	}
	if smc.DeletionTimestamp != nil || maps.Equal(labels, smc.Labels) {
		return nil
	}
	return []Operation{addOperation("/metadata/labels", labels)}
}
