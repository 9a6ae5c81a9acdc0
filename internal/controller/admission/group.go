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

// These annotations name a network group. annotationRDMAGroup is for networks that provide RDMA devices.
const (
	annotationRDMAGroup    = v2beta1.AnnotationRDMAGroup
	annotationNetworkGroup = v2beta1.AnnotationNetworkGroup
)

// GroupAnnotations returns the annotations that name a network group, in order of precedence.
func GroupAnnotations() []string { return []string{annotationRDMAGroup, annotationNetworkGroup} }

// networkGroup is the set of SpiderMultusConfigs that share one value of a group annotation. If a pod or its
// namespace has the same annotation and value, the webhook adds all networks of the group to the pod, and
// requests the device plugin resources that these networks need.
type networkGroup struct {
	// Key and Value are the annotation that the group's SpiderMultusConfigs share.
	Key, Value string
}

// groupNamedBy returns the group that the annotations of a pod or a namespace name. ok is false if they name
// no group.
func groupNamedBy(annotations map[string]string) (g networkGroup, ok bool) {
	for _, key := range GroupAnnotations() {
		if value, ok := annotations[key]; ok {
			return networkGroup{Key: key, Value: value}, true
		}
	}
	return networkGroup{}, false
}

// contains reports whether a SpiderMultusConfig belongs to the group. A label counts too, because Spiderpool
// copies the annotation to a label and selects by that label.
func (g networkGroup) contains(smc *v2beta1.SpiderMultusConfig) bool {
	value, ok := smc.Annotations[g.Key]
	if !ok {
		value, ok = smc.Labels[g.Key]
	}
	return ok && value == g.Value
}

// members returns the group's SpiderMultusConfigs, ordered by host interface and then by name, so that a
// recreated pod gets the same networks on the same interfaces.
func (g networkGroup) members(all []v2beta1.SpiderMultusConfig) (networks []v2beta1.SpiderMultusConfig) {
	for i := range all {
		if smc := &all[i]; g.contains(smc) && smc.DeletionTimestamp == nil {
			networks = append(networks, *smc)
		}
	}
	slices.SortFunc(networks, func(x, y v2beta1.SpiderMultusConfig) int {
		return cmp.Or(strings.Compare(deviceOf(&x.Spec).nic, deviceOf(&y.Spec).nic),
			strings.Compare(x.Namespace, y.Namespace), strings.Compare(x.Name, y.Name))
	})
	return networks
}

// checkGroupMember returns why a SpiderMultusConfig cannot be in the groups that its annotations name. The
// error begins with the field, "spec.macvlan...", or with "annotation KEY: ".
func checkGroupMember(smc *v2beta1.SpiderMultusConfig) error {
	for _, key := range GroupAnnotations() {
		if _, ok := smc.Annotations[key]; ok {
			if err := checkDevice(&smc.Spec, key); err != nil {
				return err
			}
		}
	}
	return nil
}

func checkDevice(spec *v2beta1.MultusConfigSpec, key string) error {
	d := deviceOf(spec)
	needsPool := key == annotationRDMAGroup || d.resource != ""
	lacksPool := d.pools == nil || len(d.pools.IPv4)+len(d.pools.IPv6) == 0
	switch {
	case d.specField == "":
		return fmt.Errorf("annotation %s: a network of type %s is not added to pods: use macvlan, ipvlan, vlan, sriov, ib-sriov or ipoib, or name this one in the pods", key, cmp.Or(spec.CNIType, v2beta1.CNITypeCustom))
	case key == annotationRDMAGroup && d.resource == "" && d.specField != specFieldIPoIB:
		return fmt.Errorf("spec.%s.rdmaResourceName is empty: name the resource of the RDMA device plugin, or use the annotation %s", d.specField, annotationNetworkGroup)
	case needsPool && lacksPool:
		return fmt.Errorf("spec.%s.ippools names no pool: name one, because the pods that get this network name none", d.specField)
	}
	return nil
}

// specFieldIPoIB names the spec field for IP over InfiniBand, which needs no device plugin.
const specFieldIPoIB = "ipoib"

// device describes the interface and the resource that a network needs on a node. The zero value means that
// the network cannot be injected into pods.
type device struct {
	// specField names the field of the spec that holds the network's settings.
	specField string
	// nic identifies the interface of the node.
	nic string
	// resource is the name of the device plugin resource, or empty if the network needs none.
	resource string
	// exclusive is set if each network needs its own unit of the resource, an SR-IOV virtual function.
	exclusive bool
	pools     *v2beta1.NetworkPools
}

func deviceOf(spec *v2beta1.MultusConfigSpec) device {
	switch {
	case spec.CNIType == v2beta1.CNITypeMacvlan && spec.Macvlan != nil:
		return subInterfaceDevice("macvlan", spec.Macvlan)
	case spec.CNIType == v2beta1.CNITypeIPvlan && spec.IPvlan != nil:
		return subInterfaceDevice("ipvlan", spec.IPvlan)
	case spec.CNIType == v2beta1.CNITypeVlan && spec.Vlan != nil:
		return subInterfaceDevice("vlan", &spec.Vlan.SubInterface)
	case spec.CNIType == v2beta1.CNITypeSRIOV && spec.SRIOV != nil:
		return device{specField: "sriov", nic: spec.SRIOV.ResourceName, resource: spec.SRIOV.ResourceName, exclusive: true, pools: spec.SRIOV.IPPools}
	case spec.CNIType == v2beta1.CNITypeIBSRIOV && spec.IBSRIOV != nil:
		return device{specField: "ibsriov", nic: spec.IBSRIOV.ResourceName, resource: spec.IBSRIOV.ResourceName, exclusive: true, pools: spec.IBSRIOV.IPPools}
	case spec.CNIType == v2beta1.CNITypeIPoIB && spec.IPoIB != nil:
		return device{specField: specFieldIPoIB, nic: spec.IPoIB.Master, pools: spec.IPoIB.IPPools}
	}
	return device{}
}

func subInterfaceDevice(specField string, s *v2beta1.SubInterface) device {
	d := device{specField: specField, resource: s.RdmaResourceName, pools: s.IPPools}
	switch {
	case len(s.Master) > 1 && s.Bond != nil:
		d.nic = s.Bond.Name
	case len(s.Master) > 0:
		d.nic = s.Master[0]
	}
	return d
}

// limitsWithDevices returns the limits of a pod's first container, extended by the devices that the networks
// need. A resource that any container already limits is left unchanged.
func limitsWithDevices(pod *corev1.PodSpec, networks []v2beta1.SpiderMultusConfig) corev1.ResourceList {
	needed := map[string]int64{}
	for i := range networks {
		switch d := deviceOf(&networks[i].Spec); {
		case d.resource == "":
		case d.exclusive:
			needed[d.resource]++
		default:
			needed[d.resource] = max(needed[d.resource], 1) // The device is shared, so one unit is enough.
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
