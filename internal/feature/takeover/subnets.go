package takeover

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"go4.org/netipx"
	"k8s.io/apimachinery/pkg/util/validation"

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

// reviewSubnets returns the findings about the SpiderSubnets themselves.
func reviewSubnets(c *ClusterSnapshot) []Finding {
	if len(c.Subnets) == 0 {
		return nil
	}
	var found []Finding
	withFinalizer := 0
	for i := range c.Subnets {
		s := &c.Subnets[i]
		if field, advice := findSchemaViolation(s); advice != "" {
			found = append(found, Finding{FindingUnsupported, "SpiderSubnet " + s.Name, field, advice})
		}
		if s.DeletionTimestamp != nil {
			found = append(found, Finding{FindingWorksDifferently, "SpiderSubnet " + s.Name, "metadata.deletionTimestamp",
				"it is being deleted, and Holdfast does not wait for its pools: to keep it, create it again once it is gone"})
		}
		if hasObsoleteFinalizer(s) {
			withFinalizer++
		}
	}
	if withFinalizer > 0 {
		found = append(found, Finding{FindingNeedsAction, "SpiderSubnets", "metadata.finalizers",
			fmt.Sprintf("%d have Spiderpool's, which would block their deletion. holdfast takeover removes it", withFinalizer)})
	}
	if !c.Settings.EnableSubnets {
		return append(found, Finding{FindingWorksDifferently, "SpiderSubnets", "", "the values switch subnets off, so nothing acts on them"})
	}
	return append(found, Finding{FindingWorksAsBefore, "SpiderSubnets", "", fmt.Sprintf("all %d, with their pools. Deleting one no longer deletes the pools that you wrote", len(c.Subnets))})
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
	case len(s.Name) > validation.LabelValueMaxLength:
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

// reviewAutomaticPools returns what Holdfast's controller will change in the automatic pools.
func reviewAutomaticPools(c *ClusterSnapshot) []Finding {
	var found []Finding
	workloads, byID := c.decodeWorkloads(&c.Settings.Settings)
	automatic := 0
	for i := range c.Pools {
		if !application.IsAutomatic(&c.Pools[i]) {
			continue
		}
		automatic++
		if w := byID[application.KeyOfPool(&c.Pools[i]).Application]; w != nil && w.Err != nil {
			found = append(found, Finding{FindingUnsupported, w.ID().String(), "", w.Err.Error() + ". Until then, new pods do not start"})
		}
	}
	switch {
	case c.Settings.MakesPools():
		found = slices.Concat(slices.Compact(found), reviewOperatorKinds(c), reviewSubnetPlans(c, workloads, byID))
	case automatic > 0:
		return []Finding{{FindingUnsupported, "values", "ipam.spiderSubnet", fmt.Sprintf("they switch automatic pools off, and the cluster has %d, whose applications could start no new pods: "+
			"set ipam.spiderSubnet.enable and ipam.spiderSubnet.autoPool.enable to true, and remove ipam.enableSpiderSubnet", automatic)}}
	}
	if automatic > 0 {
		found = append(found, Finding{FindingWorksAsBefore, "automatic pools", "", fmt.Sprintf("%d go on serving their applications, under the same names", automatic)})
	}
	return found
}

// reviewOperatorKinds reports the kinds that have automatic pools and that the chart's values do not list.
// Spiderpool needs no such list.
func reviewOperatorKinds(c *ClusterSnapshot) []Finding {
	var found []Finding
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
			found = append(found, Finding{FindingWorksDifferently, "kind " + kind.GroupKind().String(), "", "its pools go on serving, but are neither resized nor deleted, and new objects get none. " +
				"No object has the pods' annotations at a path that " + ownersValue + " could name: give new objects a SpiderIPPool"})
		default:
			owners, missing = append(owners, kind), append(missing, kind.GroupKind().String())
		}
	}
	if len(missing) == 0 {
		return found
	}
	value, _ := json.Marshal(owners) // The kinds consist of strings.
	return append(found, Finding{FindingWorksDifferently, "values", ownersValue, fmt.Sprintf("it lacks %s. Existing pools go on serving, but are neither resized nor deleted, "+
		"and new objects get none: install Holdfast with --set-json '%s=%s'", strings.Join(missing, ", "), ownersValue, value)})
}

// reviewSubnetPlans makes the plan that the controller will make for each subnet, and reports its changes.
func reviewSubnetPlans(c *ClusterSnapshot, workloads []*subnetdemand.Workload, byID map[application.ID]*subnetdemand.Workload) []Finding {
	state := subnetplan.State{
		Workloads: workloads, Usage: usageOfAddresses(c), Now: c.ReadAt,
		SpareAddresses: c.Settings.SpareAddresses, NoIPv4: c.Settings.NoIPv4, NoIPv6: c.Settings.NoIPv6,
		NamespaceLabels: func(string) (map[string]string, bool) { return nil, false }, // Spiderpool's subnets select no namespaces.
		Catalog: subnetdemand.Catalog{MembersOf: subnetdemand.IndexMembers(byID), FindWorkload: func(id application.ID) (*subnetdemand.Workload, bool) {
			_, isListed := c.Settings.KindOf(id)
			return byID[id], isListed
		}},
	}
	for i := range c.Pools {
		state.Pools = append(state.Pools, &c.Pools[i])
	}
	var found []Finding
	for i := range c.Subnets {
		state.Name, state.Subnet = c.Subnets[i].Name, &c.Subnets[i]
		plan := subnetplan.Make(&state)
		for _, change := range plan.Changes {
			found = append(found, describeChange(&change)...)
		}
		for _, problem := range plan.Problems {
			if problem.Reason == subnetplan.ReasonSubnetTooSmall {
				found = append(found, Finding{FindingWorksDifferently, problem.Workload.ID().String(), "", problem.Message})
			}
		}
	}
	return found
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

// describeChange returns the findings about a planned change. There are none if the pool keeps its addresses.
func describeChange(c *subnetplan.Change) (found []Finding) {
	switch {
	case c.Was == nil:
		return []Finding{{FindingWorksDifferently, c.Workload.ID().String(), "", "it has no pool of its own yet, and gets " + c.Is.Name}}
	case c.Is == nil:
		return []Finding{{FindingWorksDifferently, "SpiderIPPool " + c.Was.Name, "", fmt.Sprintf("no workload asks for it and no pod uses it, so Holdfast deletes it: "+
			"to keep it, set its label %s to false", application.LabelReclaim)}}
	}
	object, list := "SpiderIPPool "+c.Was.Name, func(addrs subnetplan.Set) string {
		return holder.JoinFirstNames(v2beta1.FormatRanges(addrs.IPSet()), 5)
	}
	if len(c.Added) > 0 {
		found = append(found, Finding{FindingWorksDifferently, object, "spec.ips", fmt.Sprintf("it grows by %d, as of now by %s, to have room for all replicas and a rolling update: "+
			"extend firewall rules, or fix its size by the annotation %s of the pod template", c.Added.Count(), list(c.Added), application.SizeAnnotation)})
	}
	if len(c.Removed) > 0 {
		found = append(found, Finding{FindingWorksDifferently, object, "spec.ips", fmt.Sprintf("it returns %s to its subnet, because its application's pods do not need them, or cannot use them", list(c.Removed))})
	}
	return found
}
