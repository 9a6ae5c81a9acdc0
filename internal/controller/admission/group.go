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

// The annotations by which groups are named. The first one is for networks that give RDMA devices.
const (
	annotationRDMAGroup    = v2beta1.AnnotationRDMAGroup
	annotationNetworkGroup = v2beta1.AnnotationNetworkGroup
)

// GroupAnnotations returns the annotations that name a group of networks, in the order in which they count.
func GroupAnnotations() []string { return []string{annotationRDMAGroup, annotationNetworkGroup} }

// group is a group of networks: SpiderMultusConfigs that have an annotation with a common value. If a pod
// or its namespace has that annotation and value, the webhook gives the pod all networks of the group, and
// requests the devices that these networks need from the device plugins.
type group struct {
	// Key is the annotation and Value the value that its SpiderMultusConfigs have.
	Key, Value string
}

// groupNamedBy returns the group that the annotations of a pod or a namespace name, ok false for none.
func groupNamedBy(annotations map[string]string) (g group, ok bool) {
	for _, key := range GroupAnnotations() {
		if value, ok := annotations[key]; ok {
			return group{Key: key, Value: value}, true
		}
	}
	return group{}, false
}

// has reports whether a SpiderMultusConfig belongs to the group. Spiderpool has copied the annotation
// to a label, and goes by that.
func (g group) has(smc *v2beta1.SpiderMultusConfig) bool {
	value, ok := smc.Annotations[g.Key]
	if !ok {
		value, ok = smc.Labels[g.Key]
	}
	return ok && value == g.Value
}

// members returns the SpiderMultusConfigs of the group, ordered by their interfaces on the nodes and then by
// name. So a pod that is created anew has the same networks on the same interfaces.
func (g group) members(all []v2beta1.SpiderMultusConfig) (networks []v2beta1.SpiderMultusConfig) {
	for i := range all {
		if smc := &all[i]; g.has(smc) && smc.DeletionTimestamp == nil {
			networks = append(networks, *smc)
		}
	}
	slices.SortFunc(networks, func(x, y v2beta1.SpiderMultusConfig) int {
		return cmp.Or(strings.Compare(deviceOf(&x.Spec).nic, deviceOf(&y.Spec).nic),
			strings.Compare(x.Namespace, y.Namespace), strings.Compare(x.Name, y.Name))
	})
	return networks
}

// checkMember returns why a SpiderMultusConfig cannot be in the groups that its annotations name. The error
// begins with the field, "spec.macvlan...", or with "annotation KEY: ".
func checkMember(smc *v2beta1.SpiderMultusConfig) error {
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
	switch {
	case d.block == "":
		return fmt.Errorf("annotation %s: a network of type %s is not added to pods: use macvlan, ipvlan, vlan, sriov, ib-sriov or ipoib, or name this one in the pods", key, cmp.Or(spec.CNIType, v2beta1.CNITypeCustom))
	case key == annotationRDMAGroup && d.resource == "" && d.block != blockIPoIB:
		return fmt.Errorf("spec.%s.rdmaResourceName is empty: name the resource of the RDMA device plugin, or use the annotation %s", d.block, annotationNetworkGroup)
	case (key == annotationRDMAGroup || d.resource != "") && (d.pools == nil || len(d.pools.IPv4)+len(d.pools.IPv6) == 0):
		return fmt.Errorf("spec.%s.ippools names no pool: name one, because the pods that get this network name none", d.block)
	}
	return nil
}

// blockIPoIB is the field of the spec for IP over InfiniBand, which needs no device plugin.
const blockIPoIB = "ipoib"

// device is what a network takes of a node. The zero device is that of a network that is not added to pods.
type device struct {
	// block is the field of the spec with the network's settings.
	block string
	// nic identifies the interface of the node.
	nic string
	// resource is that of a device plugin, empty for none.
	resource string
	// own is set if each network needs one for itself, a virtual function.
	own   bool
	pools *v2beta1.NetworkPools
}

func deviceOf(spec *v2beta1.MultusConfigSpec) device {
	switch {
	case spec.CNIType == v2beta1.CNITypeMacvlan && spec.Macvlan != nil:
		return ofSubInterface("macvlan", spec.Macvlan)
	case spec.CNIType == v2beta1.CNITypeIPvlan && spec.IPvlan != nil:
		return ofSubInterface("ipvlan", spec.IPvlan)
	case spec.CNIType == v2beta1.CNITypeVlan && spec.Vlan != nil:
		return ofSubInterface("vlan", &spec.Vlan.SubInterface)
	case spec.CNIType == v2beta1.CNITypeSRIOV && spec.SRIOV != nil:
		return device{block: "sriov", nic: spec.SRIOV.ResourceName, resource: spec.SRIOV.ResourceName, own: true, pools: spec.SRIOV.IPPools}
	case spec.CNIType == v2beta1.CNITypeIBSRIOV && spec.IBSRIOV != nil:
		return device{block: "ibsriov", nic: spec.IBSRIOV.ResourceName, resource: spec.IBSRIOV.ResourceName, own: true, pools: spec.IBSRIOV.IPPools}
	case spec.CNIType == v2beta1.CNITypeIPoIB && spec.IPoIB != nil:
		return device{block: blockIPoIB, nic: spec.IPoIB.Master, pools: spec.IPoIB.IPPools}
	}
	return device{}
}

func ofSubInterface(block string, s *v2beta1.SubInterface) device {
	d := device{block: block, resource: s.RdmaResourceName, pools: s.IPPools}
	switch {
	case len(s.Master) > 1 && s.Bond != nil:
		d.nic = s.Bond.Name
	case len(s.Master) > 0:
		d.nic = s.Master[0]
	}
	return d
}

// limitsWith returns the limits of a pod's first container with the devices that the networks need. Those
// that a container names already stay as they are.
func limitsWith(pod *corev1.PodSpec, networks []v2beta1.SpiderMultusConfig) corev1.ResourceList {
	needed := map[string]int64{}
	for i := range networks {
		switch d := deviceOf(&networks[i].Spec); {
		case d.resource == "":
		case d.own:
			needed[d.resource]++
		default:
			needed[d.resource] = max(needed[d.resource], 1) // pods share it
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
