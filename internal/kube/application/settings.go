package application

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/runtime/schema"
)

// Settings are the cluster's settings for subnets. The zero value switches subnets off. The keys that also exist in
// Spiderpool's configuration have the same names.
type Settings struct {
	// EnableSubnets lets the controller watch SpiderSubnets.
	EnableSubnets bool `json:"enableSpiderSubnet"`
	// EnableAutomaticPools gives pools to applications. It has no effect without EnableSubnets.
	EnableAutomaticPools bool `json:"enableAutoPoolForApplication"`
	// SpareAddresses is the least number of addresses that a pool has beyond its application's replicas, unless
	// [SizeAnnotation] is present.
	SpareAddresses int64 `json:"clusterSubnetAutoPoolDefaultRedundantIPNumber"`
	// OperatorKinds lists the kinds of operators that get pools, nil for none. It is a pointer so that Settings
	// stays comparable.
	OperatorKinds *[]Kind `json:"autoPoolOwners"`
}

// MakesPools reports whether applications get automatic pools.
func (s *Settings) MakesPools() bool { return s.EnableSubnets && s.EnableAutomaticPools }

// Kinds returns all kinds of workloads that get automatic pools.
func (s *Settings) Kinds() []Kind {
	const ofTemplate = ".spec.template.metadata.annotations"
	kinds := []Kind{
		{APIVersion: "apps/v1", Kind: "Deployment", Resource: "deployments", Annotations: ofTemplate},
		{APIVersion: "apps/v1", Kind: "StatefulSet", Resource: "statefulsets", Annotations: ofTemplate},
		{APIVersion: "apps/v1", Kind: "DaemonSet", Resource: "daemonsets", Annotations: ofTemplate},
		{APIVersion: "apps/v1", Kind: "ReplicaSet", Resource: "replicasets", Annotations: ofTemplate},
		{APIVersion: "v1", Kind: "ReplicationController", Resource: "replicationcontrollers", Annotations: ofTemplate},
		{APIVersion: "batch/v1", Kind: "Job", Resource: "jobs", Annotations: ofTemplate},
		{APIVersion: "batch/v1", Kind: "CronJob", Resource: "cronjobs", Annotations: ".spec.jobTemplate" + ofTemplate},
	}
	if s.OperatorKinds == nil {
		return kinds
	}
	for _, k := range *s.OperatorKinds {
		k.Annotations = cmp.Or(k.Annotations, ofTemplate)
		kinds = append(kinds, k)
	}
	return kinds
}

// KindOf returns the kind of an application. The result is false if that kind gets no automatic pools.
func (s *Settings) KindOf(id ID) (Kind, bool) {
	for _, k := range s.Kinds() {
		if k.GroupKind() == id.GroupKind() {
			return k, true
		}
	}
	return Kind{}, false
}

// Validate returns an error if a setting is invalid.
func (s *Settings) Validate() error {
	if s.SpareAddresses < 0 {
		return errors.New("clusterSubnetAutoPoolDefaultRedundantIPNumber is negative: want 0 or more")
	}
	kinds := s.Kinds()
	for i, k := range kinds {
		if k.APIVersion == "" || k.Kind == "" || k.Resource == "" {
			return errors.New("autoPoolOwners: an element lacks apiVersion, kind or resource")
		}
		if slices.ContainsFunc(kinds[:i], func(other Kind) bool { return other.GroupKind() == k.GroupKind() }) {
			return fmt.Errorf("autoPoolOwners: %s is built in, or listed twice: remove it", k.GroupKind())
		}
		for _, path := range []string{k.Annotations, k.Replicas, k.MaxSurge} {
			isPlain := strings.HasPrefix(path, ".") && !strings.ContainsAny(path, `[]{}*\ `) && !slices.Contains(FieldNames(path), "")
			if path != "" && !isPlain {
				return fmt.Errorf("autoPoolOwners: path %q of %s: want one like .spec.replicas", path, k.GroupKind())
			}
		}
	}
	return nil
}

// Kind describes a kind of object that controls pods. Each path is a list of field names, such as .spec.replicas.
type Kind struct {
	APIVersion string `json:"apiVersion"`
	Kind       string `json:"kind"`
	// Resource is the name of the kind in URLs, such as clonesets.
	Resource string `json:"resource"`
	// Annotations is the path of the annotations that the pods get, by default those of .spec.template.
	Annotations string `json:"annotations,omitempty"`
	// Replicas is the path of the number of pods, by default .spec.replicas. An object without that field has one
	// pod.
	Replicas string `json:"replicas,omitempty"`
	// MaxSurge is the path of the number or percentage of additional pods in a rolling update.
	MaxSurge string `json:"maxSurge,omitempty"`
}

// GroupKind returns the kind without its version.
func (k Kind) GroupKind() schema.GroupKind {
	return schema.GroupKind{Group: APIGroupOf(k.APIVersion), Kind: k.Kind}
}

// GroupVersionResource returns the resource for requests to the API server.
func (k Kind) GroupVersionResource() schema.GroupVersionResource {
	group, version := splitAPIVersion(k.APIVersion)
	return schema.GroupVersionResource{Group: group, Version: version, Resource: k.Resource}
}

// GroupKind returns the kind of the application's workload.
func (id ID) GroupKind() schema.GroupKind { return schema.GroupKind{Group: id.Group, Kind: id.Kind} }

// FieldNames splits a path of a [Kind].
func FieldNames(path string) []string { return strings.Split(strings.TrimPrefix(path, "."), ".") }
