package identity

import (
	"errors"
	"fmt"
	"strings"

	appsv1 "k8s.io/api/apps/v1"
	"k8s.io/client-go/util/jsonpath"

	"github.com/holdfast-ipam/holdfast/internal/kube/application"
	"github.com/holdfast-ipam/holdfast/lease"
)

// StablePodOwnerKind describes a kind of Kubernetes object whose pods have stable names and keep their
// addresses. If neither Replicas nor Pods is set, such objects are never fetched. A pod name then keeps its
// addresses until the object is deleted.
type StablePodOwnerKind struct {
	// APIVersion and Kind match the owner references of the pods. Owners are fetched in this API version.
	APIVersion string `json:"apiVersion"`
	Kind       string `json:"kind"`
	// Resource is the name of the kind in URLs, such as statefulsets.
	Resource string `json:"resource,omitempty"`
	// Replicas is the JSONPath of the owner's replica count, such as .spec.replicas. The names of the pods
	// must end with ordinals.
	Replicas string `json:"replicas,omitempty"`
	// Pods is the JSONPath of the owner's list of pod names, such as .status.instanceNames.
	Pods string `json:"pods,omitempty"`
}

// StablePodOwnerKinds lists the owner kinds that the administrator has configured.
type StablePodOwnerKinds []StablePodOwnerKind

// Validate returns an error if a kind is incomplete, invalid or listed twice.
func (k StablePodOwnerKinds) Validate() error {
	for i, kind := range k {
		if err := kind.validate(); err != nil {
			return fmt.Errorf("[%d]: %w", i, err)
		}
		if first, _ := k.findKind(kind.APIVersion, kind.Kind); first != kind {
			return fmt.Errorf("[%d]: %s of group %q is named twice", i, kind.Kind, application.APIGroupOf(kind.APIVersion))
		}
	}
	return nil
}

func (k StablePodOwnerKind) validate() error {
	switch {
	case k.APIVersion == "" || k.Kind == "":
		return errors.New("apiVersion or kind is missing")
	case application.APIGroupOf(k.APIVersion) == appsv1.GroupName && k.Kind == "StatefulSet":
		return errors.New("enableStatefulSet is the setting for the StatefulSets of Kubernetes")
	case k.Replicas != "" && k.Pods != "":
		return errors.New("replicas and pods are both set: name one")
	case k.listsPods() && k.Resource == "":
		return errors.New("resource is missing: name the plural of the kind, such as statefulsets")
	}
	_, err := parseJSONPath(k.Replicas + k.Pods)
	return err
}

// listsPods reports whether owners of this kind state their pods, by a replica count or a list of names.
func (k StablePodOwnerKind) listsPods() bool { return k.Replicas != "" || k.Pods != "" }

// findKind returns the configured kind with the same API group and kind. It ignores the version, because a
// pod's owner reference may use another version.
func (k StablePodOwnerKinds) findKind(apiVersion, kind string) (StablePodOwnerKind, bool) {
	for _, named := range k {
		if named.Kind == kind && application.APIGroupOf(named.APIVersion) == application.APIGroupOf(apiVersion) {
			return named, true
		}
	}
	return StablePodOwnerKind{}, false
}

// OwnerKindListingPods returns the settings for the kind of a pod's owner. The bool is true if such owners
// state their pods, by a replica count or a list of names. Kubernetes' StatefulSet needs no configuration to
// be found, because [KeepAnnotation] may be set on its pods.
func (r AddressKeepingRules) OwnerKindListingPods(owner lease.Reference) (StablePodOwnerKind, bool) {
	ofKubernetes := StablePodOwnerKind{APIVersion: appsv1.SchemeGroupVersion.String(), Kind: "StatefulSet", Resource: "statefulsets", Replicas: ".spec.replicas"}
	kind, ok := append(StablePodOwnerKinds{ofKubernetes}, r.Kinds...).findKind(owner.APIVersion, owner.Kind)
	return kind, ok && kind.listsPods()
}

// parseJSONPath parses a JSONPath without braces, such as .spec.replicas. When the path is evaluated, a missing
// field yields no value instead of an error.
func parseJSONPath(path string) (*jsonpath.JSONPath, error) {
	parsed := jsonpath.New(path).AllowMissingKeys(true)
	if path != "" && !strings.HasPrefix(path, ".") {
		return nil, fmt.Errorf("path %q: want one like .spec.replicas", path)
	}
	if err := parsed.Parse("{" + path + "}"); err != nil {
		return nil, fmt.Errorf("path %q: %w", path, err)
	}
	return parsed, nil
}
