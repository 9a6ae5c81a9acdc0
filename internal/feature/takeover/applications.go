package takeover

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"github.com/holdfast-ipam/holdfast/internal/feature/subnets/subnetdemand"
	"github.com/holdfast-ipam/holdfast/internal/kube/application"
)

// readApplications reads the workloads that name a subnet or have an automatic pool. The labels of these pools
// show which kinds of operators there are.
func (r *clusterReader) readApplications(ctx context.Context) {
	c := r.cluster
	hasPool := map[application.ID]bool{}
	for _, p := range c.Pools {
		if !application.IsAutomatic(p) {
			continue
		}
		id := application.KeyOfPool(p).Application
		hasPool[id] = true
		if _, isKnown := c.allKinds().KindOf(id); !isKnown {
			guess, _ := meta.UnsafeGuessKindToResource(id.GroupKind().WithVersion(""))
			resource := cmp.Or(r.resourceOfKind[id.GroupKind()], guess.Resource)
			c.OperatorKinds = append(c.OperatorKinds, application.Kind{APIVersion: application.APIVersionOfPool(p), Kind: id.Kind, Resource: resource})
		}
	}
	if len(hasPool)+len(c.Subnets) == 0 {
		return
	}
	for _, kind := range c.allKinds().Kinds() {
		forEachObject(ctx, r, kind.GroupVersionResource(), func(object *unstructured.Unstructured) {
			if hasPool[applicationOf(object)] || findSubnetAnnotations(object.Object["spec"], ".spec") != "" {
				c.Workloads = append(c.Workloads, object)
			}
		})
	}
	for i := range c.OperatorKinds {
		kind := &c.OperatorKinds[i]
		for _, object := range c.Workloads {
			if applicationOf(object).GroupKind() == kind.GroupKind() {
				kind.Annotations = cmp.Or(kind.Annotations, findSubnetAnnotations(object.Object["spec"], ".spec"))
			}
		}
	}
}

// allKinds returns settings that list the built-in kinds and all kinds that have automatic pools.
func (c *ClusterSnapshot) allKinds() *application.Settings {
	return &application.Settings{OperatorKinds: &c.OperatorKinds}
}

func applicationOf(object *unstructured.Unstructured) application.ID {
	return application.NewID(object.GetAPIVersion(), object.GetKind(), object.GetNamespace(), object.GetName())
}

// findSubnetAnnotations returns the path of the first map within a JSON value that names subnets, or "". The value
// itself is at path. Lists are not searched, because a path in the chart's values cannot lead through one.
func findSubnetAnnotations(value any, path string) string {
	fields, _ := value.(map[string]any)
	for _, name := range slices.Sorted(maps.Keys(fields)) {
		if name == application.SubnetAnnotation || name == application.SubnetListAnnotation {
			return path
		}
		if found := findSubnetAnnotations(fields[name], path+"."+name); found != "" {
			return found
		}
	}
	return ""
}

// decodeWorkloads returns the workloads whose kinds the settings list, as a list and by application.
func (c *ClusterSnapshot) decodeWorkloads(s *application.Settings) (list []*subnetdemand.Workload, byID map[application.ID]*subnetdemand.Workload) {
	byID = map[application.ID]*subnetdemand.Workload{}
	for _, object := range c.Workloads {
		if kind, ok := s.KindOf(applicationOf(object)); ok {
			w := subnetdemand.Decode(kind, object)
			list, byID[w.ID()] = append(list, w), w
		}
	}
	return list, byID
}
