package admission

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	nadv1 "github.com/k8snetworkplumbingwg/network-attachment-definition-client/pkg/apis/k8s.cni.cncf.io/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/validation"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/base/bounded"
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

// multusConfigErrors implements [ValidateMultusConfig]. unrendered is set if no NetworkAttachmentDefinition was
// generated from the old version. No pod then depends on the old name, so the name may change.
func multusConfigErrors(is, was *v2beta1.SpiderMultusConfig, others []v2beta1.SpiderMultusConfig, definition *metav1.PartialObjectMetadata, render Render, unrendered bool) field.ErrorList {
	if was != nil && equality.Semantic.DeepEqual(is.Spec, was.Spec) && maps.Equal(is.Annotations, was.Annotations) {
		return nil
	}
	errs := errorsForNewFaults(is, was, emptyNetworkNameFaults)
	switch {
	case was != nil && is.DefinitionName() == was.DefinitionName(): // The update adds no name conflict.
	case was == nil, unrendered, len(networkNameErrors(was, others, nil)) > 0: // Nothing was rendered under an old name.
		// A SpiderMultusConfig that is being deleted does not block its network's name. The controller renders
		// the new network as soon as that object is gone.
		staying := slices.DeleteFunc(slices.Clone(others), func(o v2beta1.SpiderMultusConfig) bool { return o.DeletionTimestamp != nil })
		errs = append(errs, networkNameErrors(is, staying, definition)...)
	default:
		errs = append(errs, field.Forbidden(annotationPath(v2beta1.AnnotationDefinitionName), fmt.Sprintf(
			"the NetworkAttachmentDefinition of this SpiderMultusConfig is called %q and keeps the name, because pods may name it: create another SpiderMultusConfig for the name %q",
			was.DefinitionName(), is.DefinitionName())))
	}
	return firstErrorPerField(slices.Concat(errs, errorsForNewFaults(is, was, render.faults), errorsForNewFaults(is, was, bondOptionFaults)))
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

// faults returns the error of the check as a fault.
func (check Render) faults(smc *v2beta1.SpiderMultusConfig) []fault {
	if err := check(smc); err != nil {
		return []fault{networkFault(smc, err)}
	}
	return nil
}

// networkFault returns a fault of the field or annotation that the error's message begins with.
func networkFault(smc *v2beta1.SpiderMultusConfig, err error) fault {
	fieldErr := &field.Error{Type: field.ErrorTypeInvalid, Field: "spec", BadValue: field.OmitValueType{}, Detail: err.Error()}
	if at, _, _ := strings.Cut(err.Error(), " "); strings.HasPrefix(at, "spec.") {
		fieldErr.Field = strings.TrimRight(at, ":,")
	}
	if key, detail, ok := strings.Cut(strings.TrimPrefix(err.Error(), "annotation "), ": "); ok && smc.Annotations[key] != "" {
		fieldErr.Field, fieldErr.BadValue, fieldErr.Detail = annotationPath(key).String(), smc.Annotations[key], detail
	}
	return newFault(err.Error(), fieldErr)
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

// networkNameErrors returns an error if the name for the NetworkAttachmentDefinition is invalid, or is taken by
// another SpiderMultusConfig.
func networkNameErrors(smc *v2beta1.SpiderMultusConfig, others []v2beta1.SpiderMultusConfig, definition *metav1.PartialObjectMetadata) field.ErrorList {
	name := smc.DefinitionName()
	at := field.NewPath("metadata", "name")
	if smc.Annotations[v2beta1.AnnotationDefinitionName] != "" {
		at = annotationPath(v2beta1.AnnotationDefinitionName)
	}
	if reasons := validation.IsDNS1123Subdomain(name); len(reasons) > 0 {
		return field.ErrorList{field.Invalid(at, name, strings.Join(reasons, "; "))}
	}
	for i := range others {
		o := &others[i]
		hasName := o.DefinitionName() == name || ownsNetworkAttachmentDefinition(o, definition)
		if o.Name != smc.Name && hasName {
			return field.ErrorList{{
				Type: field.ErrorTypeDuplicate, Field: at.String(), BadValue: name,
				Detail: fmt.Sprintf("the net-attach-def %s/%s already exists and is managed by SpiderMultusConfig %[1]s/%[3]s. Choose another name", smc.Namespace, name, o.Name),
			}}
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

func ownsNetworkAttachmentDefinition(smc *v2beta1.SpiderMultusConfig, definition *metav1.PartialObjectMetadata) bool {
	return definition != nil && metav1.IsControlledBy(definition, smc)
}

func (h *Handler) networkDefaultsPatch(smc *v2beta1.SpiderMultusConfig) []Operation {
	if !h.config.Rules.Inject {
		return nil
	}
	return GroupLabelsPatch(smc)
}

func (h *Handler) validateNetwork(ctx context.Context, is, was *v2beta1.SpiderMultusConfig) (verdict, error) {
	var others []v2beta1.SpiderMultusConfig
	_, err := bounded.List(ctx, h.config.CRDs.MultusConfigs(is.Namespace).List, metav1.ListOptions{}, func(other *v2beta1.SpiderMultusConfig) bool {
		slim := bounded.Meta(&other.ObjectMeta)
		slim.Annotations = map[string]string{v2beta1.AnnotationDefinitionName: bounded.Name(other.DefinitionName())}
		others = append(others, v2beta1.SpiderMultusConfig{ObjectMeta: slim})
		return true
	})
	if err != nil {
		return verdict{}, fmt.Errorf("list SpiderMultusConfigs: %w", err)
	}
	definition, err := h.fetchNetworkAttachmentDefinition(ctx, is)
	if err != nil {
		return verdict{}, err
	}
	unrendered := false
	if was != nil && was.DefinitionName() != is.DefinitionName() {
		former, err := h.fetchNetworkAttachmentDefinition(ctx, was)
		if err != nil {
			return verdict{}, err
		}
		// The name may change only if no NetworkAttachmentDefinition was rendered under the old name. If none
		// exists yet but the old spec is valid, the controller is about to render it, so it counts as
		// rendered.
		unrendered = !ownsNetworkAttachmentDefinition(was, former) && (former != nil || h.config.Render(was) != nil)
	}
	errs := multusConfigErrors(is, was, others, definition, h.config.Render, unrendered)
	specChanged := was == nil || !equality.Semantic.DeepEqual(is.Spec, was.Spec)
	if h.config.Allow != nil && specChanged {
		errs = firstErrorPerField(append(errorsForNewFaults(is, nil, h.config.Allow.faults), errs...))
	}
	if h.config.Rules.Inject {
		errs = firstErrorPerField(append(errs, errorsForNewFaults(is, was, Render(checkNetworkGroupMembership).faults)...))
	}
	if h.reader.isEmptyDefinition(ctx, definition) {
		definition = nil // The controller adopts the definition, so there is no reason to warn.
	}
	warnings := multusConfigWarnings(is, definition)
	if specChanged && len(errs) == 0 {
		warnings = slices.Concat(warnings, h.linkWarnings(ctx, is), h.networkPoolWarnings(ctx, is))
	}
	return verdict{errs, warnings}, nil
}

// fetchNetworkAttachmentDefinition returns the metadata of the NetworkAttachmentDefinition whose name the
// SpiderMultusConfig asks for, or nil if there is none.
func (h *Handler) fetchNetworkAttachmentDefinition(ctx context.Context, smc *v2beta1.SpiderMultusConfig) (*metav1.PartialObjectMetadata, error) {
	definitions := nadv1.SchemeGroupVersion.WithResource("network-attachment-definitions")
	definition, err := h.config.Metadata.Resource(definitions).Namespace(smc.Namespace).Get(ctx, smc.DefinitionName(), metav1.GetOptions{})
	switch {
	case apierrors.IsNotFound(err), // The object or its kind does not exist.
		apierrors.IsForbidden(err): // An agent that does not render this kind lacks permission to read it.
		return nil, nil
	case err != nil:
		return nil, fmt.Errorf("read NetworkAttachmentDefinition %s/%s: %w", smc.Namespace, smc.DefinitionName(), err)
	}
	return definition, nil
}

// multusConfigWarnings warns about a name with a dot, and about a hand-written definition with the same name.
func multusConfigWarnings(smc *v2beta1.SpiderMultusConfig, definition *metav1.PartialObjectMetadata) (warnings []string) {
	if name := smc.DefinitionName(); strings.Contains(name, ".") {
		warnings = append(warnings, fmt.Sprintf("Multus refuses the name %s in a pod's annotation, because of the dot: write '[%s]' there, or choose a name without a dot", name, networkSelectionJSON(smc.Namespace, name)))
	}
	if definition == nil || metav1.GetControllerOf(definition) != nil || definition.Labels[v2beta1.LabelRendered] != "" {
		return warnings
	}
	return append(warnings, fmt.Sprintf(
		"NetworkAttachmentDefinition %s was not rendered from a SpiderMultusConfig and stays as it is: delete it, give this network another name with the annotation %s, or label the other %s=true to have it replaced",
		smc.DefinitionName(), v2beta1.AnnotationDefinitionName, v2beta1.LabelRendered))
}
