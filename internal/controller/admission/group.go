package admission

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
)

// These annotations name a network group: a set of Multus networks that the webhook adds to a pod together.
// annotationRDMAGroup is for networks that provide RDMA devices.
const (
	annotationRDMAGroup    = v2beta1.AnnotationRDMAGroup
	annotationNetworkGroup = v2beta1.AnnotationNetworkGroup
)

// NetworkGroupAnnotationKeys returns the keys of the annotations that name a network group, a set of Multus
// networks that the webhook adds to a pod together. An earlier key takes precedence over a later key.
func NetworkGroupAnnotationKeys() []string {
	return []string{annotationRDMAGroup, annotationNetworkGroup}
}

// networkGroup is the set of SpiderMultusConfigs that share one value of a group annotation. If a pod or its
// namespace has the same annotation and value, the webhook adds all networks of the group to the pod, and
// requests the device plugin resources that these networks need.
type networkGroup struct {
	// Key and Value are the annotation that the group's SpiderMultusConfigs share.
	Key, Value string
}

// networkGroupFromAnnotations returns the group of Multus networks that a pod or a namespace requests in its
// annotations. ok is false if the annotations name no group.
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
	needsPool := groupAnnotation == annotationRDMAGroup || d.resourceName != ""
	lacksPool := d.pools == nil || len(d.pools.IPv4)+len(d.pools.IPv6) == 0
	switch {
	case d.specField == "":
		return fmt.Errorf("annotation %s: a network of type %s is not added to pods: use macvlan, ipvlan, vlan, sriov, ib-sriov or ipoib, or name this one in the pods", groupAnnotation, cmp.Or(spec.CNIType, v2beta1.CNITypeCustom))
	case groupAnnotation == annotationRDMAGroup && d.resourceName == "" && d.specField != specFieldIPoIB:
		return fmt.Errorf("spec.%s.rdmaResourceName is empty: name the resource of the RDMA device plugin, or use the annotation %s", d.specField, annotationNetworkGroup)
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
	d := networkDeviceNeeds{specField: specField, resourceName: s.RdmaResourceName, pools: s.IPPools}
	switch {
	case len(s.Master) > 1 && s.Bond != nil:
		d.nic = s.Bond.Name
	case len(s.Master) > 0:
		d.nic = s.Master[0]
	}
	return d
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
