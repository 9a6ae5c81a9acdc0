package takeover

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"go4.org/netipx"
	"k8s.io/apimachinery/pkg/api/validate/content"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/feature/subnets/subnetdemand"
	"github.com/holdfast-ipam/holdfast/internal/feature/subnets/subnetplan"
	"github.com/holdfast-ipam/holdfast/internal/ipam/holder"
	"github.com/holdfast-ipam/holdfast/internal/kube/application"
)

// The schema of a SpiderSubnet sets these limits for its lists. Spiderpool's has none.
const (
	maxSubnetRanges = 2048
	maxSubnetRoutes = 256
)

const ownersValue = "ipam.spiderSubnet.autoPool.owners"

func reviewSubnets(c *ClusterSnapshot, found *findings) {
	if len(c.Subnets) == 0 {
		return
	}
	withFinalizer := 0
	for _, s := range c.Subnets {
		if field, advice := findSchemaViolation(s); advice != "" {
			found.add(FindingUnsupported, "SpiderSubnet "+s.Name, field, advice)
		}
		if s.DeletionTimestamp != nil {
			found.add(FindingWorksDifferently, "SpiderSubnet "+s.Name, "metadata.deletionTimestamp",
				"it is being deleted, and Holdfast does not wait for its pools: to keep it, create it again once it is gone")
		}
		if hasObsoleteFinalizer(s) {
			withFinalizer++
		}
	}
	if withFinalizer > 0 {
		found.addf(FindingNeedsAction, "SpiderSubnets", "metadata.finalizers",
			"%d have Spiderpool's, which would block their deletion. holdfast takeover removes it", withFinalizer)
	}
	if !c.Settings.EnableSubnets {
		found.add(FindingWorksDifferently, "SpiderSubnets", "", "the values switch subnets off, so nothing acts on them")
		return
	}
	found.addf(FindingWorksAsBefore, "SpiderSubnets", "", "all %d, with their pools. Deleting one no longer deletes the pools that you wrote", len(c.Subnets))
}

// hasObsoleteFinalizer reports whether Spiderpool's finalizer can be removed without completing a deletion.
func hasObsoleteFinalizer(s *v2beta1.SpiderSubnet) bool {
	return s.DeletionTimestamp == nil && slices.Contains(s.Finalizers, v2beta1.Finalizer)
}

// findSchemaViolation returns a field of a SpiderSubnet that Spiderpool has stored and Holdfast's schema refuses,
// with advice for the user. Both are empty if there is none.
func findSchemaViolation(s *v2beta1.SpiderSubnet) (field, advice string) {
	const refused = ". Until then, the API server refuses changes of the field"
	spec := s.Spec.AsPool()
	network, _ := spec.Prefix()
	_, invalid := spec.Addresses()
	switch {
	case len(s.Name) > content.LabelValueMaxLength:
		return "metadata.name", "it has more than 63 characters, so no pool can name it and the API server refuses changes of the object: replace it by one with a shorter name"
	case invalid != nil:
		return "spec", invalid.Error()
	case network.String() != spec.Subnet:
		return "spec.subnet", fmt.Sprintf("write it as %s, here and in its pools, after holdfast takeover has replaced the CRDs. Until then, no pool can be created from it", network)
	case len(spec.IPs) > maxSubnetRanges:
		return "spec.ips", fmt.Sprintf("it has more than %d items: join them to ranges"+refused, maxSubnetRanges)
	case len(spec.ExcludeIPs) > maxSubnetRanges:
		return "spec.excludeIPs", fmt.Sprintf("it has more than %d items: join them to ranges"+refused, maxSubnetRanges)
	case len(spec.Routes) > maxSubnetRoutes:
		return "spec.routes", fmt.Sprintf("it has more than %d items: join them to larger networks. Until then, no pool can be created from it", maxSubnetRoutes)
	}
	return "", ""
}

// reviewAutomaticPools reports what Holdfast's controller will change in the automatic pools.
func reviewAutomaticPools(c *ClusterSnapshot, found *findings) {
	workloads, byID := c.decodeWorkloads(&c.Settings.Settings)
	var invalid findings
	automatic := 0
	for _, p := range c.Pools {
		if !application.IsAutomatic(p) {
			continue
		}
		automatic++
		if w := byID[application.KeyOfPool(p).Application]; w != nil && w.Err != nil {
			invalid.add(FindingUnsupported, w.ID().String(), "", w.Err.Error()+". Until then, new pods do not start")
		}
	}
	switch {
	case c.Settings.MakesPools():
		*found = append(*found, slices.Compact(invalid)...)
		reviewOperatorKinds(c, found)
		reviewSubnetPlans(c, workloads, byID, found)
	case automatic > 0:
		found.addf(FindingUnsupported, "values", "ipam.spiderSubnet", "they switch automatic pools off, and the cluster has %d, whose applications could start no new pods: "+
			"set ipam.spiderSubnet.enable and ipam.spiderSubnet.autoPool.enable to true, and remove ipam.enableSpiderSubnet", automatic)
		return
	}
	if automatic > 0 {
		found.addf(FindingWorksAsBefore, "automatic pools", "", "%d go on serving their applications, under the same names", automatic)
	}
}

// reviewOperatorKinds reports the kinds that have automatic pools and that the chart's values do not list.
// Spiderpool needs no such list.
func reviewOperatorKinds(c *ClusterSnapshot, found *findings) {
	var owners []application.Kind
	if listed := c.Settings.OperatorKinds; listed != nil {
		owners = slices.Clone(*listed)
	}
	var missing []string
	for _, kind := range c.OperatorKinds {
		_, isListed := c.Settings.KindOf(application.NewID(kind.APIVersion, kind.Kind, "", ""))
		switch {
		case isListed:
		case kind.Annotations == "": // The controller would take a listed kind's pools for unwanted.
			found.add(FindingWorksDifferently, "kind "+kind.GroupKind().String(), "", "its pools go on serving, but are neither resized nor deleted, and new objects get none. "+
				"No object has the pods' annotations at a path that "+ownersValue+" could name: give new objects a SpiderIPPool")
		default:
			owners, missing = append(owners, kind), append(missing, kind.GroupKind().String())
		}
	}
	if len(missing) == 0 {
		return
	}
	value, _ := json.Marshal(owners) // The kinds consist of strings.
	found.addf(FindingWorksDifferently, "values", ownersValue, "it lacks %s. Existing pools go on serving, but are neither resized nor deleted, "+
		"and new objects get none: install Holdfast with --set-json '%s=%s'", strings.Join(missing, ", "), ownersValue, value)
}

// reviewSubnetPlans makes the plan that the controller will make for each subnet, and reports its changes.
func reviewSubnetPlans(c *ClusterSnapshot, workloads []*subnetdemand.Workload, byID map[application.ID]*subnetdemand.Workload, found *findings) {
	state := subnetplan.State{
		Pools: c.Pools, Workloads: workloads, Usage: usageOfAddresses(c), Now: c.ReadAt,
		SpareAddresses: c.Settings.SpareAddresses, NoIPv4: c.Settings.NoIPv4, NoIPv6: c.Settings.NoIPv6,
		NamespaceLabels: func(string) (map[string]string, bool) { return nil, false }, // Spiderpool's subnets select no namespaces.
		MembersOf:       subnetdemand.IndexMembers(byID), FindWorkload: func(id application.ID) (*subnetdemand.Workload, bool) {
			_, isListed := c.Settings.KindOf(id)
			return byID[id], isListed
		},
	}
	for _, s := range c.Subnets {
		state.Name, state.Subnet = s.Name, s
		plan := subnetplan.Make(&state)
		for _, change := range plan.Changes {
			reviewChange(&change, found)
		}
		for _, problem := range plan.Problems {
			if problem.Reason == subnetplan.ReasonSubnetTooSmall {
				found.add(FindingWorksDifferently, problem.Workload.ID().String(), "", problem.Message)
			}
		}
	}
}

// usageOfAddresses returns which addresses are reserved, and which the survey will find in use.
func usageOfAddresses(c *ClusterSnapshot) subnetplan.Usage {
	usage := (&subnetplan.Records{Reserved: c.Reserved}).Usage()
	var taken []netipx.IPRange
	for _, allocations := range allocationsByPool(c) {
		for addr := range allocations {
			taken = append(taken, netipx.IPRangeFrom(addr, addr))
		}
	}
	usage.Taken = subnetplan.Union(taken)
	return usage
}

// reviewChange reports a planned change, unless the pool keeps its addresses.
func reviewChange(c *subnetplan.Change, found *findings) {
	switch {
	case c.Was == nil:
		found.add(FindingWorksDifferently, c.Workload.ID().String(), "", "it has no pool of its own yet, and gets "+c.Is.Name)
		return
	case c.Is == nil:
		found.addf(FindingWorksDifferently, "SpiderIPPool "+c.Was.Name, "", "no workload asks for it and no pod uses it, so Holdfast deletes it: "+
			"to keep it, set its label %s to false", application.LabelReclaim)
		return
	}
	object, list := "SpiderIPPool "+c.Was.Name, func(addrs subnetplan.Set) string {
		return holder.JoinFirstNames(v2beta1.FormatRanges(addrs.IPSet()), 5)
	}
	if len(c.Added) > 0 {
		found.addf(FindingWorksDifferently, object, "spec.ips", "it grows by %d, as of now by %s, to have room for all replicas and a rolling update: "+
			"extend firewall rules, or fix its size by the annotation %s of the pod template", c.Added.Count(), list(c.Added), application.SizeAnnotation)
	}
	if len(c.Removed) > 0 {
		found.addf(FindingWorksDifferently, object, "spec.ips", "it returns %s to its subnet, because its application's pods do not need them, or cannot use them", list(c.Removed))
	}
}
