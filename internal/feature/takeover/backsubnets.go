package takeover

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"

	"k8s.io/apimachinery/pkg/api/equality"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/crds"
	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/feature/subnets"
	"github.com/holdfast-ipam/holdfast/internal/feature/subnets/subnetdemand"
	"github.com/holdfast-ipam/holdfast/internal/feature/subnets/subnetplan"
	"github.com/holdfast-ipam/holdfast/internal/kube"
	"github.com/holdfast-ipam/holdfast/internal/kube/application"
)

// fieldChanges maps fields, such as metadata.labels, to their new values.
type fieldChanges map[string]any

// subnetHandover lists what has to be written so that Spiderpool can go on with the subnets and their pools.
//
// Spiderpool takes a subnet's free addresses from status.controlledIPPools, and never restores the entry of an
// automatic pool there. It would set the owner references itself, but would then copy the subnet's gateway and
// routes into pools that have none, and would stop at the first pool that its webhook refuses.
type subnetHandover struct {
	// These maps have an entry for each object that has to change, by its name.
	subnets, pools map[string]fieldChanges
	statuses       map[string]v2beta1.SubnetStatus
}

func planSubnetHandover(c *ClusterSnapshot) subnetHandover {
	h := subnetHandover{subnets: map[string]fieldChanges{}, pools: map[string]fieldChanges{}, statuses: map[string]v2beta1.SubnetStatus{}}
	_, workloads := c.decodeWorkloads(c.allKinds())
	poolsOfSubnet := map[string][]*v2beta1.SpiderIPPool{}
	serving := findServingPools(c)
	for _, p := range c.Pools {
		s := findSubnetOfPool(c, p)
		if s == nil {
			continue
		}
		poolsOfSubnet[s.Name] = append(poolsOfSubnet[s.Name], p)
		if p.DeletionTimestamp != nil || s.DeletionTimestamp != nil {
			continue // Kubernetes would delete a pool whose owner is being deleted.
		}
		key := application.KeyOfPool(p)
		changes := changesForFinalizer(p)
		if labels := labelsForSpiderpool(p, s, workloads[key.Application], serving[key]); !maps.Equal(labels, p.Labels) {
			changes["metadata.labels"] = labels
		}
		if metav1.GetControllerOfNoCopy(p) == nil {
			owner := metav1.NewControllerRef(s, v2beta1.GroupVersion().WithKind("SpiderSubnet"))
			changes["metadata.ownerReferences"] = append(slices.Clone(p.OwnerReferences), *owner)
		}
		if len(changes) > 0 {
			h.pools[p.Name] = changes
		}
	}
	for _, s := range c.Subnets {
		changes := changesForFinalizer(s)
		if family := s.Spec.AsPool().Family(); s.Spec.IPVersion == nil && family != 0 {
			changes["spec.ipVersion"] = family // Spiderpool's controller crashes without it.
		}
		if len(changes) > 0 {
			h.subnets[s.Name] = changes
		}
		if status := statusForSpiderpool(s, poolsOfSubnet[s.Name]); !equality.Semantic.DeepEqual(status, s.Status) {
			h.statuses[s.Name] = status
		}
	}
	return h
}

// findSubnetOfPool returns the SpiderSubnet that Spiderpool counts a pool in, or nil: the one with the pool's
// network, or else the one that an automatic pool names.
func findSubnetOfPool(c *ClusterSnapshot, p *v2beta1.SpiderIPPool) *v2beta1.SpiderSubnet {
	var ofNetwork, named *v2beta1.SpiderSubnet
	for _, s := range c.Subnets {
		isNamed := s.Name == p.Labels[application.LabelSubnet]
		switch hasNetwork := s.Spec.Subnet == p.Spec.Subnet; {
		case hasNetwork && isNamed:
			return s
		case hasNetwork:
			ofNetwork = s
		case isNamed && application.IsAutomatic(p):
			named = s
		}
	}
	return cmp.Or(ofNetwork, named)
}

// findServingPools returns the automatic pool that Holdfast's agents select for each key: the first by rank.
func findServingPools(c *ClusterSnapshot) map[application.PoolKey]*v2beta1.SpiderIPPool {
	serving := map[application.PoolKey]*v2beta1.SpiderIPPool{}
	for _, p := range c.Pools {
		if !application.IsAutomatic(p) || p.DeletionTimestamp != nil {
			continue
		}
		key := application.KeyOfPool(p)
		if other := serving[key]; other == nil || application.ComparePoolRank(p, other) < 0 {
			serving[key] = p
		}
	}
	return serving
}

// labelsForSpiderpool returns a pool's labels, so that Spiderpool finds the same pool for an application as Holdfast
// did. Spiderpool also compares the workload's UID, and starts no pod if two pools match. w is nil if there is no
// workload, and serving is nil for a pool that a person wrote.
func labelsForSpiderpool(p *v2beta1.SpiderIPPool, s *v2beta1.SpiderSubnet, w *subnetdemand.Workload, serving *v2beta1.SpiderIPPool) map[string]string {
	labels := map[string]string{}
	maps.Copy(labels, p.Labels)
	labels[application.LabelSubnet] = s.Name
	switch {
	case serving == nil:
	case serving != p: // Like Holdfast, Spiderpool then deletes the pool after its last pod.
		labels[application.LabelUID], labels[application.LabelReclaim] = "", "true"
	case w != nil:
		labels[application.LabelUID] = string(w.UID)
	}
	return labels
}

// changesForFinalizer returns the change that adds Spiderpool's finalizer, if the object lacks it and can get it.
func changesForFinalizer(object metav1.Object) fieldChanges {
	if object.GetDeletionTimestamp() != nil || slices.Contains(object.GetFinalizers(), v2beta1.Finalizer) {
		return fieldChanges{}
	}
	return fieldChanges{"metadata.finalizers": append(slices.Clone(object.GetFinalizers()), v2beta1.Finalizer)}
}

// listedAddresses returns spec.ips without spec.excludeIPs. Unlike Holdfast, Spiderpool counts network and broadcast
// addresses. An invalid list counts as empty.
func listedAddresses(spec *v2beta1.IPPoolSpec) subnetplan.Set {
	listed, _ := v2beta1.ParseRanges(spec.IPs)
	excluded, _ := v2beta1.ParseRanges(spec.ExcludeIPs)
	return subnetplan.SetOf(listed).Without(subnetplan.SetOf(excluded))
}

// statusForSpiderpool returns the status that Spiderpool would have written for a subnet with these pools.
func statusForSpiderpool(s *v2beta1.SpiderSubnet, pools []*v2beta1.SpiderIPPool) v2beta1.SubnetStatus {
	all := listedAddresses(s.Spec.AsPool())
	var allocated subnetplan.Set
	records := map[string]subnets.ControlledPool{}
	for _, p := range pools {
		addrs := listedAddresses(&p.Spec)
		if !application.IsAutomatic(p) {
			addrs = addrs.Within(all)
		}
		if len(addrs) > 0 {
			records[p.Name], allocated = subnets.NewControlledPool(p, addrs), append(allocated, addrs...)
		}
	}
	status := v2beta1.SubnetStatus{TotalIPCount: new(all.Count()), AllocatedIPCount: new(allocated.Count())}
	if len(records) > 0 {
		text, _ := json.Marshal(records) // The records consist of strings.
		status.ControlledIPPools = new(string(text))
	}
	return status
}

// reviewSubnetHandover reports the writes as steps that are needed.
func reviewSubnetHandover(c *ClusterSnapshot, found *findings) {
	h := planSubnetHandover(c)
	for _, name := range slices.Sorted(maps.Keys(h.statuses)) {
		found.add(FindingNeedsAction, "SpiderSubnet "+name, "status.controlledIPPools", "Spiderpool reads here which addresses its pools have. holdfast takeover --back writes them")
	}
	if len(h.subnets) > 0 {
		found.addf(FindingNeedsAction, "SpiderSubnets", "", "%d lack Spiderpool's finalizer, or spec.ipVersion. holdfast takeover --back adds them", len(h.subnets))
	}
	if len(h.pools) > 0 {
		found.addf(FindingNeedsAction, "SpiderIPPools", "metadata", "%d lack the owner reference, finalizer or labels of a subnet's pool. "+
			"holdfast takeover --back adds them. From then on, deleting a SpiderSubnet deletes all its pools", len(h.pools))
	}
}

// write makes the changes, and updates the snapshot's objects.
func (h subnetHandover) write(ctx context.Context, kinds *crds.Clients, c *ClusterSnapshot) error {
	for _, s := range c.Subnets {
		err := patchFields(ctx, kinds.Subnets(), s, h.subnets[s.Name])
		if status, ok := h.statuses[s.Name]; ok && err == nil {
			s.Status = status
			_, err = kinds.Subnets().UpdateStatus(ctx, s, metav1.UpdateOptions{})
		}
		if err != nil {
			return fmt.Errorf("prepare SpiderSubnet %s for Spiderpool: %w", s.Name, err)
		}
	}
	for _, p := range c.Pools {
		if err := patchFields(ctx, kinds.IPPools(), p, h.pools[p.Name]); err != nil {
			return fmt.Errorf("attach SpiderIPPool %s to its SpiderSubnet: %w", p.Name, err)
		}
	}
	return nil
}

// patchFields changes fields of an object, and updates the resourceVersion in object. An update of the whole object
// would drop an empty spec.routes, which keeps a pool from inheriting routes.
func patchFields[T metav1.Object](ctx context.Context, client kube.Patcher[T], object T, changes fieldChanges) error {
	for field, value := range changes {
		changed, err := kube.PatchField(ctx, client, object, field, value)
		if err != nil {
			return err
		}
		object.SetResourceVersion(changed.GetResourceVersion())
	}
	return nil
}
