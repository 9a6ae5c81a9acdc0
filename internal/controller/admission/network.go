package admission

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	nadv1 "github.com/k8snetworkplumbingwg/network-attachment-definition-client/pkg/apis/k8s.cni.cncf.io/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/validation"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
)

// Render is a function that returns an error if no NetworkAttachmentDefinition can be generated from a
// SpiderMultusConfig. The message begins with the invalid field, "spec.customCNI ...", or with "annotation
// KEY: ...".
type Render func(*v2beta1.SpiderMultusConfig) error

// ValidateMultusConfig validates a SpiderMultusConfig. others are the SpiderMultusConfigs in its namespace,
// and may include the object itself. definition is the existing NetworkAttachmentDefinition with the name
// that it asks for, or nil. was is the object before the update, or nil for a new object.
func ValidateMultusConfig(is, was *v2beta1.SpiderMultusConfig, others []v2beta1.SpiderMultusConfig, definition *metav1.PartialObjectMetadata, render Render) field.ErrorList {
	return multusConfigErrors(is, was, others, definition, render, false)
}

// multusConfigErrors implements [ValidateMultusConfig], the validation of a SpiderMultusConfig. unrendered is
// set if no NetworkAttachmentDefinition was generated from the old version. No pod then depends on the old
// name, so the name may change.
func multusConfigErrors(is, was *v2beta1.SpiderMultusConfig, others []v2beta1.SpiderMultusConfig, definition *metav1.PartialObjectMetadata, render Render, unrendered bool) field.ErrorList {
	// A SpiderMultusConfig that is being deleted does not block its network's name. The controller renders
	// the new network as soon as that object is gone.
	staying := slices.DeleteFunc(slices.Clone(others), func(o v2beta1.SpiderMultusConfig) bool { return o.DeletionTimestamp != nil })
	if was == nil {
		return firstErrorPerField(errorsForNewFaults(slices.Concat(emptyNetworkNameFaults(is), networkNameFaults(is, staying, definition), faultsFromMultusConfigCheck(is, render), bondOptionFaults(is)), nil))
	}
	if equality.Semantic.DeepEqual(is.Spec, was.Spec) && maps.Equal(is.Annotations, was.Annotations) {
		return nil
	}
	errs := errorsForNewFaults(emptyNetworkNameFaults(is), emptyNetworkNameFaults(was))
	switch {
	case is.DefinitionName() == was.DefinitionName():
		// The name is unchanged, so the update adds no name conflict.
	case unrendered, len(networkNameFaults(was, others, nil)) > 0: // Nothing was rendered under the old name.
		errs = append(errs, errorsForNewFaults(networkNameFaults(is, staying, definition), nil)...)
	default:
		errs = append(errs, field.Forbidden(annotationPath(v2beta1.AnnotationDefinitionName), fmt.Sprintf(
			"the NetworkAttachmentDefinition of this SpiderMultusConfig is called %q and keeps the name, because pods may name it: create another SpiderMultusConfig for the name %q",
			was.DefinitionName(), is.DefinitionName())))
	}
	errs = append(errs, errorsForNewFaults(faultsFromMultusConfigCheck(is, render), faultsFromMultusConfigCheck(was, render))...)
	return firstErrorPerField(append(errs, errorsForNewFaults(bondOptionFaults(is), bondOptionFaults(was))...))
}

// firstErrorPerField keeps only the first error of each field. Otherwise an invalid name would be reported
// twice, because it also fails to render.
func firstErrorPerField(errs field.ErrorList) field.ErrorList {
	var kept field.ErrorList
	for _, err := range errs {
		if !slices.ContainsFunc(kept, func(k *field.Error) bool { return k.Field == err.Field }) {
			kept = append(kept, err)
		}
	}
	return kept
}

func annotationPath(key string) *field.Path { return field.NewPath("metadata", "annotations").Key(key) }

// faultsFromMultusConfigCheck runs a check on a SpiderMultusConfig, and returns the check's error as a fault.
// The fault refers to the field or annotation that the error message begins with.
func faultsFromMultusConfigCheck(smc *v2beta1.SpiderMultusConfig, check Render) []fault {
	err := check(smc)
	if err == nil {
		return nil
	}
	fieldErr := &field.Error{Type: field.ErrorTypeInvalid, Field: "spec", BadValue: field.OmitValueType{}, Detail: err.Error()}
	if at, _, _ := strings.Cut(err.Error(), " "); strings.HasPrefix(at, "spec.") {
		fieldErr.Field = strings.TrimRight(at, ":,")
	}
	if key, detail, ok := strings.Cut(strings.TrimPrefix(err.Error(), "annotation "), ": "); ok && smc.Annotations[key] != "" {
		fieldErr.Field, fieldErr.BadValue, fieldErr.Detail = annotationPath(key).String(), smc.Annotations[key], detail
	}
	return []fault{newFault(err.Error(), fieldErr)}
}

// emptyNetworkNameFaults returns a fault if the annotation that names the NetworkAttachmentDefinition is
// present but empty. If such a SpiderMultusConfig is stored anyway, its own name is used instead.
func emptyNetworkNameFaults(smc *v2beta1.SpiderMultusConfig) []fault {
	if name, ok := smc.Annotations[v2beta1.AnnotationDefinitionName]; !ok || name != "" {
		return nil
	}
	detail := strings.Join(validation.IsDNS1123Subdomain(""), "; ")
	return []fault{newFault("empty name", field.Invalid(annotationPath(v2beta1.AnnotationDefinitionName), "", detail))}
}

// networkNameFaults returns a fault if the name for the NetworkAttachmentDefinition is invalid, or is taken by
// another SpiderMultusConfig.
func networkNameFaults(smc *v2beta1.SpiderMultusConfig, others []v2beta1.SpiderMultusConfig, definition *metav1.PartialObjectMetadata) []fault {
	name := smc.DefinitionName()
	at := field.NewPath("metadata", "name")
	if smc.Annotations[v2beta1.AnnotationDefinitionName] != "" {
		at = annotationPath(v2beta1.AnnotationDefinitionName)
	}
	if reasons := validation.IsDNS1123Subdomain(name); len(reasons) > 0 {
		return []fault{newFault("name "+name, field.Invalid(at, name, strings.Join(reasons, "; ")))}
	}
	for i := range others {
		o := &others[i]
		hasName := o.DefinitionName() == name || ownsNetworkAttachmentDefinition(o, definition)
		if o.Name != smc.Name && hasName {
			return []fault{newFault("name "+name+" of "+o.Name, &field.Error{
				Type: field.ErrorTypeDuplicate, Field: at.String(), BadValue: name,
				Detail: fmt.Sprintf("the net-attach-def %s/%s already exists and is managed by SpiderMultusConfig %[1]s/%[3]s. Choose another name", smc.Namespace, name, o.Name),
			})}
		}
	}
	return nil
}

// isEmptyDefinition reports whether a NetworkAttachmentDefinition has neither a configuration nor a
// controller, so that a SpiderMultusConfig adopts it. The result is false if definition is nil or cannot be
// read.
func (r apiReader) isEmptyDefinition(ctx context.Context, definition *metav1.PartialObjectMetadata) bool {
	if definition == nil || metav1.GetControllerOf(definition) != nil {
		return false
	}
	var stored nadv1.NetworkAttachmentDefinition
	request := r.newGetRequest("/apis", nadv1.SchemeGroupVersion.String()).
		Namespace(definition.Namespace).Resource("network-attachment-definitions").Name(definition.Name)
	return r.fetchAndDecodeJSON(ctx, request, &stored) == nil && stored.Spec.Config == ""
}

// ownsNetworkAttachmentDefinition reports whether a NetworkAttachmentDefinition was generated from the
// SpiderMultusConfig.
func ownsNetworkAttachmentDefinition(smc *v2beta1.SpiderMultusConfig, definition *metav1.PartialObjectMetadata) bool {
	if definition == nil {
		return false
	}
	owner := metav1.GetControllerOf(definition)
	return owner != nil && owner.UID == smc.UID
}
