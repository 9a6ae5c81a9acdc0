package takeover

import (
	"fmt"
	"net/netip"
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
func reviewSubnetsForSpiderpool(c *ClusterSnapshot, found *findings) {
	for _, s := range c.Subnets {
		object := "SpiderSubnet " + s.Name
		reviewRoutersForSpiderpool(object, s.Spec.Gateway, s.Spec.Routes, found)
		if len(s.Spec.NamespaceName) > 0 || s.Spec.NamespaceAffinity != nil {
			found.add(FindingWorksDifferently, object, "spec.namespaceName", "Spiderpool drops it and spec.namespaceAffinity: all namespaces can then take addresses")
		}
		if s.Spec.MaxIPsPerApplication != nil || s.Spec.MaxIPsPerNamespace != nil {
			found.add(FindingWorksDifferently, object, "spec.maxIPsPerApplication", "Spiderpool drops it and spec.maxIPsPerNamespace: one application can then take all addresses")
		}
		for _, p := range c.Pools {
			reviewPoolInSubnet(p, s, found)
		}
	}
	workloads, _ := c.decodeWorkloads(c.allKinds())
	for _, w := range workloads {
		if len(w.Request.Uses) > 0 {
			reviewWorkloadForSpiderpool(w, found)
		}
	}
}

// reviewPoolInSubnet reports a pool that lies in a subnet's network, and that Spiderpool's webhook would refuse.
func reviewPoolInSubnet(p *v2beta1.SpiderIPPool, s *v2beta1.SpiderSubnet, found *findings) {
	ofPool, _ := p.Spec.Prefix()
	ofSubnet, _ := s.Spec.AsPool().Prefix()
	object, owner := "SpiderIPPool "+p.Name, metav1.GetControllerOfNoCopy(p)
	switch {
	case !ofPool.Overlaps(ofSubnet):
	case p.Spec.Subnet != s.Spec.Subnet:
		found.addf(FindingUnsupported, object, "spec.subnet", "it overlaps %s of SpiderSubnet %s, and Spiderpool manages only pools with exactly that network: make the two equal", s.Spec.Subnet, s.Name)
	case owner != nil && owner.Kind != "SpiderSubnet":
		found.addf(FindingUnsupported, object, "metadata.ownerReferences", "%s %s controls it, and Spiderpool then stops counting the pools of SpiderSubnet %s: remove the reference", owner.Kind, owner.Name, s.Name)
	case len(listedAddresses(&p.Spec).Without(listedAddresses(s.Spec.AsPool()))) > 0:
		found.addf(FindingWorksDifferently, object, "spec.ips", "SpiderSubnet %s lacks some of them, so Spiderpool refuses changes of the pool: add them to the subnet", s.Name)
	}
}

// reviewWorkloadForSpiderpool reports a workload whose automatic pools Spiderpool cannot serve, or makes smaller.
func reviewWorkloadForSpiderpool(w *subnetdemand.Workload, found *findings) {
	id, size, object := w.ID(), w.Request.Size, w.Kind+" "+w.Namespace+"/"+w.Name
	subnets := map[string]bool{}
	for _, use := range w.Request.Uses {
		subnets[use.Subnet] = true
	}
	_, isBuiltIn := new(application.Settings).KindOf(id)
	switch {
	case id.Name != w.Name:
		found.add(FindingUnsupported, object, w.Request.Source, "Spiderpool gives no pool to a workload whose name has more than 63 characters: name a SpiderIPPool instead")
	case id.Group == "":
		found.add(FindingUnsupported, object, w.Request.Source, "Spiderpool refuses the automatic pools of this kind to its pods: name a SpiderIPPool instead")
	case len(subnets) < len(w.Request.Uses):
		found.add(FindingUnsupported, object, w.Request.Source, "Spiderpool refuses one subnet for two interfaces: name another subnet for one of them")
	case !isBuiltIn && !size.Fixed:
		found.addf(FindingUnsupported, object, application.SizeAnnotation, `Spiderpool needs a fixed number for this kind: set it in the pod template, such as "%d"`, w.WantedAddresses(1))
	case !size.Fixed && size.Number < w.Surge:
		found.addf(FindingWorksDifferently, object, application.SizeAnnotation, `Spiderpool leaves its pools no room for a rolling update, which may then wait: set it to "+%d" in the pod template`, w.Surge)
	}
}

// reviewOwnerVersions reports the automatic pools whose labels have another API version than the owner references of
// their application's pods. Holdfast ignores the version, and Spiderpool compares it.
func reviewOwnerVersions(c *ClusterSnapshot, found *findings) {
	versions := map[application.ID]string{}
	for _, pod := range c.Pods {
		if owner := metav1.GetControllerOfNoCopy(pod); owner != nil {
			versions[application.NewID(owner.APIVersion, owner.Kind, pod.Namespace, owner.Name)] = owner.APIVersion
		}
	}
	for _, p := range c.Pools {
		if version, ok := versions[application.KeyOfPool(p).Application]; ok && version != application.APIVersionOfPool(p) {
			found.addf(FindingWorksDifferently, "SpiderIPPool "+p.Name, "metadata.labels",
				"they name %s, and the pods' owner is of %s: Spiderpool does not find the pool, and new pods get other addresses", application.APIVersionOfPool(p), version)
		}
	}
}

// reviewRoutersForSpiderpool reports the gateway and the routes of a pool or a subnet that Spiderpool would refuse.
func reviewRoutersForSpiderpool(object, gateway string, routes []v2beta1.Route, found *findings) {
	const linkLocal = "Spiderpool takes no link-local router: write the router's address in the subnet"
	isLinkLocal := func(text string) bool {
		addr, _ := netip.ParseAddr(text) // The zero Addr is not.
		return addr.Is6() && addr.IsLinkLocalUnicast()
	}
	if isLinkLocal(gateway) {
		found.add(FindingUnsupported, object, "spec.gateway", linkLocal)
	}
	if slices.ContainsFunc(routes, func(r v2beta1.Route) bool { return isLinkLocal(r.Gw) }) {
		found.add(FindingUnsupported, object, "spec.routes", linkLocal)
	}
	if slices.ContainsFunc(routes, func(r v2beta1.Route) bool { return r.Gw == "" }) {
		found.add(FindingUnsupported, object, "spec.routes", "Spiderpool needs a gw in each route: add it, or remove the route")
	}
}

// reviewFieldsOfHoldfast reports the fields of pools, networks and SpiderEndpoints that Spiderpool's CRDs would prune
// or refuse.
func reviewFieldsOfHoldfast(c *ClusterSnapshot, found *findings) {
	add := func(isSet bool, result FindingCategory, object, path, message string) {
		if isSet {
			found.add(result, object, path, message)
		}
	}
	for _, p := range c.Pools {
		reviewRoutersForSpiderpool("SpiderIPPool "+p.Name, p.Spec.Gateway, p.Spec.Routes, found)
	}
	for _, p := range c.Pools {
		add(p.Spec.PerNode != nil, FindingUnsupported, "SpiderIPPool "+p.Name, "spec.perNode", "Spiderpool drops it, which leaves the pool without addresses: create a pool for each node, with spec.nodeName")
	}
	for _, n := range c.Networks {
		spec, object := &n.Spec, describeObject("SpiderMultusConfig", n)
		reviewFirstPlugin(n, true, found)
		const writeCustom = ": write the network's configuration into spec.customCNI"
		add(spec.Bridge != nil, FindingUnsupported, object, "spec.bridge", "Spiderpool has no networks of this type"+writeCustom)
		add(spec.SinglePlugin, FindingUnsupported, object, "spec.singlePlugin", "Spiderpool drops it, and renders a list of plugins"+writeCustom)
		add(spec.AllowPersistentIPs, FindingWorksDifferently, object, "spec.allowPersistentIPs", "Spiderpool drops it: virtual machines get no IPAMClaims")
		add(spec.OVS != nil && spec.OVS.Local, FindingWorksDifferently, object, "spec.ovs.local", "Spiderpool drops it, and checks no bridge")
		add(spec.IPAM != nil && spec.IPAM.SLAAC != nil, FindingWorksDifferently, object, "spec.ipam.slaac", "Spiderpool drops it: every interface forms addresses in advertised prefixes")
		overridesDisableIPAM := spec.IPAM != nil && spec.IPAM.Enabled != nil && *spec.IPAM.Enabled == spec.DisableIPAM
		add(overridesDisableIPAM, FindingWorksDifferently, object, "spec.ipam.enabled", fmt.Sprintf("a Spiderpool without this field follows spec.disableIPAM, which says the opposite: set that to %t", !spec.DisableIPAM))
	}
	for _, e := range c.Endpoints {
		decoded, err := cluster.FromSpiderEndpoint(e)
		add(err == nil && cluster.AwaitsFirstPod(&decoded), FindingWorksDifferently, describeObject("SpiderEndpoint", e), "spec", "Spiderpool drops it, so the pod does not get its exported or restored addresses: start the pod first")
	}
}

// reviewAnnotationsOfHoldfast reports the annotations by which a pod gets or keeps an address only under Holdfast.
func reviewAnnotationsOfHoldfast(c *ClusterSnapshot, found *findings) {
	for _, t := range c.Templates {
		for _, ignored := range [][2]string{
			{selection.AddressesAnnotation, "a new pod gets any address of its pools"},
			{identity.KeepAnnotation, "a pod that is not a StatefulSet's gets another address when it is recreated"},
			{identity.RetentionAnnotation, "the addresses of pods that are scaled away or deleted are released"},
		} {
			if _, ok := t.Annotations[ignored[0]]; ok {
				found.add(FindingWorksDifferently, t.Object, "metadata.annotations["+ignored[0]+"]", "Spiderpool ignores it: "+ignored[1])
			}
		}
	}
}
