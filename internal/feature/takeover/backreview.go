package takeover

import (
	"fmt"
	"slices"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/feature/subnets/subnetdemand"
	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
	"github.com/holdfast-ipam/holdfast/internal/kube/application"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
)

// reviewSubnetsForSpiderpool reports what Spiderpool cannot do with the subnets, their pools and their applications.
func reviewSubnetsForSpiderpool(c *ClusterSnapshot) []Finding {
	var found []Finding
	for i := range c.Subnets {
		s := &c.Subnets[i]
		object := "SpiderSubnet " + s.Name
		if hasRouteWithoutGateway(s.Spec.Routes) {
			found = append(found, Finding{FindingUnsupported, object, "spec.routes", adviceForRouteWithoutGateway})
		}
		if len(s.Spec.NamespaceName) > 0 || s.Spec.NamespaceAffinity != nil {
			found = append(found, Finding{FindingWorksDifferently, object, "spec.namespaceName", "Spiderpool drops it and spec.namespaceAffinity: all namespaces can then take addresses"})
		}
		if s.Spec.MaxIPsPerApplication != nil || s.Spec.MaxIPsPerNamespace != nil {
			found = append(found, Finding{FindingWorksDifferently, object, "spec.maxIPsPerApplication", "Spiderpool drops it and spec.maxIPsPerNamespace: one application can then take all addresses"})
		}
		for j := range c.Pools {
			found = append(found, reviewPoolInSubnet(&c.Pools[j], s)...)
		}
	}
	workloads, _ := c.decodeWorkloads(c.allKinds())
	for _, w := range workloads {
		if len(w.Request.Uses) > 0 {
			found = append(found, reviewWorkloadForSpiderpool(w)...)
		}
	}
	return append(found, reviewOwnerVersions(c)...)
}

// reviewPoolInSubnet reports a pool that lies in a subnet's network, and that Spiderpool's webhook would refuse.
func reviewPoolInSubnet(p *v2beta1.SpiderIPPool, s *v2beta1.SpiderSubnet) []Finding {
	ofPool, _ := p.Spec.Prefix()
	ofSubnet, _ := s.Spec.AsPool().Prefix()
	object, owner := "SpiderIPPool "+p.Name, metav1.GetControllerOfNoCopy(p)
	switch {
	case !ofPool.Overlaps(ofSubnet):
	case p.Spec.Subnet != s.Spec.Subnet:
		return []Finding{{FindingUnsupported, object, "spec.subnet", fmt.Sprintf("it overlaps %s of SpiderSubnet %s, and Spiderpool manages only pools with exactly that network: make the two equal", s.Spec.Subnet, s.Name)}}
	case owner != nil && owner.Kind != "SpiderSubnet":
		return []Finding{{FindingUnsupported, object, "metadata.ownerReferences", fmt.Sprintf("%s %s controls it, and Spiderpool then stops counting the pools of SpiderSubnet %s: remove the reference", owner.Kind, owner.Name, s.Name)}}
	case len(listedAddresses(&p.Spec).Without(listedAddresses(s.Spec.AsPool()))) > 0:
		return []Finding{{FindingWorksDifferently, object, "spec.ips", fmt.Sprintf("SpiderSubnet %s lacks some of them, so Spiderpool refuses changes of the pool: add them to the subnet", s.Name)}}
	}
	return nil
}

// reviewWorkloadForSpiderpool reports a workload whose automatic pools Spiderpool cannot serve, or makes smaller.
func reviewWorkloadForSpiderpool(w *subnetdemand.Workload) []Finding {
	id, size := w.ID(), w.Request.Size
	finding := func(result FindingCategory, annotation, message string) []Finding {
		return []Finding{{result, w.Kind + " " + w.Namespace + "/" + w.Name, annotation, message}}
	}
	subnets := map[string]bool{}
	for _, use := range w.Request.Uses {
		subnets[use.Subnet] = true
	}
	_, isBuiltIn := new(application.Settings).KindOf(id)
	switch {
	case id.Name != w.Name:
		return finding(FindingUnsupported, w.Request.Source, "Spiderpool gives no pool to a workload whose name has more than 63 characters: name a SpiderIPPool instead")
	case id.Group == "":
		return finding(FindingUnsupported, w.Request.Source, "Spiderpool refuses the automatic pools of this kind to its pods: name a SpiderIPPool instead")
	case len(subnets) < len(w.Request.Uses):
		return finding(FindingUnsupported, w.Request.Source, "Spiderpool refuses one subnet for two interfaces: name another subnet for one of them")
	case !isBuiltIn && !size.Fixed:
		return finding(FindingUnsupported, application.SizeAnnotation, fmt.Sprintf(`Spiderpool needs a fixed number for this kind: set it in the pod template, such as "%d"`, w.WantedAddresses(1)))
	case !size.Fixed && size.Number < w.Surge:
		return finding(FindingWorksDifferently, application.SizeAnnotation, fmt.Sprintf(`Spiderpool leaves its pools no room for a rolling update, which may then wait: set it to "+%d" in the pod template`, w.Surge))
	}
	return nil
}

// reviewOwnerVersions reports the automatic pools whose labels have another API version than the owner references of
// their application's pods. Holdfast ignores the version, and Spiderpool compares it.
func reviewOwnerVersions(c *ClusterSnapshot) []Finding {
	versions := map[application.ID]string{}
	for i := range c.Pods {
		if owner := metav1.GetControllerOfNoCopy(&c.Pods[i]); owner != nil {
			versions[application.NewID(owner.APIVersion, owner.Kind, c.Pods[i].Namespace, owner.Name)] = owner.APIVersion
		}
	}
	var found []Finding
	for i := range c.Pools {
		p := &c.Pools[i]
		if version, ok := versions[application.KeyOfPool(p).Application]; ok && version != application.APIVersionOfPool(p) {
			found = append(found, Finding{FindingWorksDifferently, "SpiderIPPool " + p.Name, "metadata.labels", fmt.Sprintf(
				"they name %s, and the pods' owner is of %s: Spiderpool does not find the pool, and new pods get other addresses", application.APIVersionOfPool(p), version)})
		}
	}
	return found
}

const adviceForRouteWithoutGateway = "Spiderpool needs a gw in each route: add it, or remove the route"

func hasRouteWithoutGateway(routes []v2beta1.Route) bool {
	return slices.ContainsFunc(routes, func(r v2beta1.Route) bool { return r.Gw == "" })
}

// reviewFieldsOfHoldfast reports the fields of pools, networks and SpiderEndpoints that Spiderpool's CRDs would prune.
func reviewFieldsOfHoldfast(c *ClusterSnapshot) []Finding {
	var found []Finding
	add := func(isSet bool, result FindingCategory, object, path, message string) {
		if isSet {
			found = append(found, Finding{result, object, path, message})
		}
	}
	for i := range c.Pools {
		p := &c.Pools[i]
		add(p.Spec.PerNode != nil, FindingUnsupported, describeObject("SpiderIPPool", p), "spec.perNode", "Spiderpool drops it, which leaves the pool without addresses: create a pool for each node, with spec.nodeName")
	}
	for i := range c.Networks {
		spec, object := &c.Networks[i].Spec, describeObject("SpiderMultusConfig", &c.Networks[i])
		found = append(found, reviewFirstPlugin(&c.Networks[i], true)...)
		const writeCustom = ": write the network's configuration into spec.customCNI"
		add(spec.Bridge != nil, FindingUnsupported, object, "spec.bridge", "Spiderpool has no networks of this type"+writeCustom)
		add(spec.SinglePlugin, FindingUnsupported, object, "spec.singlePlugin", "Spiderpool drops it, and renders a list of plugins"+writeCustom)
		add(spec.AllowPersistentIPs, FindingWorksDifferently, object, "spec.allowPersistentIPs", "Spiderpool drops it: virtual machines get no IPAMClaims")
		add(spec.OVS != nil && spec.OVS.Local, FindingWorksDifferently, object, "spec.ovs.local", "Spiderpool drops it, and checks no bridge")
		overridesDisableIPAM := spec.IPAM != nil && spec.IPAM.Enabled != nil && *spec.IPAM.Enabled == spec.DisableIPAM
		add(overridesDisableIPAM, FindingWorksDifferently, object, "spec.ipam.enabled", fmt.Sprintf("a Spiderpool without this field follows spec.disableIPAM, which says the opposite: set that to %t", !spec.DisableIPAM))
	}
	for i := range c.Endpoints {
		e := &c.Endpoints[i]
		decoded, err := cluster.FromSpiderEndpoint(e)
		add(err == nil && cluster.AwaitsFirstPod(&decoded), FindingWorksDifferently, describeObject("SpiderEndpoint", e), "spec", "Spiderpool drops it, so the pod does not get its exported or restored addresses: start the pod first")
	}
	return found
}

// reviewAnnotationsOfHoldfast reports the annotations by which a pod gets or keeps an address only under Holdfast.
func reviewAnnotationsOfHoldfast(c *ClusterSnapshot) (found []Finding) {
	for _, t := range c.Templates {
		for _, ignored := range [][2]string{
			{selection.AddressesAnnotation, "a new pod gets any address of its pools"},
			{identity.KeepAnnotation, "a pod that is not a StatefulSet's gets another address when it is recreated"},
			{identity.RetentionAnnotation, "the addresses of pods that are scaled away or deleted are released"},
		} {
			if _, ok := t.Annotations[ignored[0]]; ok {
				found = append(found, Finding{FindingWorksDifferently, t.Object, "metadata.annotations[" + ignored[0] + "]", "Spiderpool ignores it: " + ignored[1]})
			}
		}
	}
	return found
}
