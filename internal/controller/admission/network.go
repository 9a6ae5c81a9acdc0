package admission

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/api/equality"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/validation"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
)

// Render returns why a SpiderMultusConfig cannot be rendered, or nil. The error begins with
// the invalid field, "spec.customCNI ...", or with "annotation KEY: ...".
type Render func(*v2beta1.SpiderMultusConfig) error


// Network returns the rules that a SpiderMultusConfig breaks. others are those of its
// namespace, and may include it. definition is the NetworkAttachmentDefinition that has its
// name, nil for none. was is the object before the update, nil for a new one.
func Network(is, was *v2beta1.SpiderMultusConfig, others []v2beta1.SpiderMultusConfig, definition *metav1.PartialObjectMetadata, render Render) field.ErrorList {
	return networkFaults(is, was, others, definition, render, false)
}

// networkFaults is [Network]. unrendered says that no definition was rendered from was, so that no pod depends on its name.
func networkFaults(is, was *v2beta1.SpiderMultusConfig, others []v2beta1.SpiderMultusConfig, definition *metav1.PartialObjectMetadata, render Render, unrendered bool) field.ErrorList {
	// The controller renders a network as soon as a deleted one of its name is gone.
	staying := slices.DeleteFunc(slices.Clone(others), func(o v2beta1.SpiderMultusConfig) bool { return o.DeletionTimestamp != nil })
	if was == nil {
		return once(worse(slices.Concat(emptyName(is), nameFaults(is, staying, definition), renderFaults(is, render)), nil))
	}
	if equality.Semantic.DeepEqual(is.Spec, was.Spec) && maps.Equal(is.Annotations, was.Annotations) {
		return nil
	}
	errs := worse(emptyName(is), emptyName(was))
	switch {
	case is.DefinitionName() == was.DefinitionName():
		// If another object has the name, this update does not change that.
	case unrendered, len(nameFaults(was, others, nil)) > 0: // nothing was rendered under it
		errs = append(errs, worse(nameFaults(is, staying, definition), nil)...)
	default:
		errs = append(errs, field.Forbidden(annotation(v2beta1.AnnotationDefinitionName), fmt.Sprintf(
			"the NetworkAttachmentDefinition of this SpiderMultusConfig is called %q and keeps the name, because pods may name it: create another SpiderMultusConfig for the name %q",
			was.DefinitionName(), is.DefinitionName())))
	}
	return once(append(errs, worse(renderFaults(is, render), renderFaults(was, render))...))
}

// once keeps the first error of each field: an invalid name cannot be rendered either.
func once(errs field.ErrorList) field.ErrorList {
	var kept field.ErrorList
	for _, err := range errs {
		if !slices.ContainsFunc(kept, func(k *field.Error) bool { return k.Field == err.Field }) {
			kept = append(kept, err)
		}
	}
	return kept
}

func annotation(key string) *field.Path { return field.NewPath("metadata", "annotations").Key(key) }

// renderFaults returns the error of render, at the field or annotation that it begins with.
func renderFaults(smc *v2beta1.SpiderMultusConfig, render Render) []fault {
	err := render(smc)
	if err == nil {
		return nil
	}
	told := &field.Error{Type: field.ErrorTypeInvalid, Field: "spec", BadValue: field.OmitValueType{}, Detail: err.Error()}
	if at, _, _ := strings.Cut(err.Error(), " "); strings.HasPrefix(at, "spec.") {
		told.Field = strings.TrimRight(at, ":,")
	}
	if key, detail, ok := strings.Cut(strings.TrimPrefix(err.Error(), "annotation "), ": "); ok && smc.Annotations[key] != "" {
		told.Field, told.BadValue, told.Detail = annotation(key).String(), smc.Annotations[key], detail
	}
	return []fault{always(err.Error(), told)}
}

// emptyName refuses an empty annotation for the name. If there is one in spite of that, the definition
// has the name of its SpiderMultusConfig.
func emptyName(smc *v2beta1.SpiderMultusConfig) []fault {
	if name, ok := smc.Annotations[v2beta1.AnnotationDefinitionName]; !ok || name != "" {
		return nil
	}
	return []fault{always("empty name", field.Invalid(annotation(v2beta1.AnnotationDefinitionName), "", strings.Join(validation.IsDNS1123Subdomain(""), "; ")))}
}

// nameFaults returns why the definition cannot have its name.
func nameFaults(smc *v2beta1.SpiderMultusConfig, others []v2beta1.SpiderMultusConfig, definition *metav1.PartialObjectMetadata) []fault {
	name := smc.DefinitionName()
	at := field.NewPath("metadata", "name")
	if smc.Annotations[v2beta1.AnnotationDefinitionName] != "" {
		at = annotation(v2beta1.AnnotationDefinitionName)
	}
	if reasons := validation.IsDNS1123Subdomain(name); len(reasons) > 0 {
		return []fault{always("name "+name, field.Invalid(at, name, strings.Join(reasons, "; ")))}
	}
	for i := range others {
		o := &others[i]
		if o.Name != smc.Name && (o.DefinitionName() == name || owns(o, definition)) {
			return []fault{always("name "+name+" of "+o.Name, &field.Error{
				Type: field.ErrorTypeDuplicate, Field: at.String(), BadValue: name,
				Detail: fmt.Sprintf("the net-attach-def %s/%s already exists and is managed by SpiderMultusConfig %[1]s/%[3]s. Choose another name", smc.Namespace, name, o.Name),
			})}
		}
	}
	return nil
}

// owns reports whether the definition was rendered from the SpiderMultusConfig.
func owns(smc *v2beta1.SpiderMultusConfig, definition *metav1.PartialObjectMetadata) bool {
	if definition == nil {
		return false
	}
	owner := metav1.GetControllerOf(definition)
	return owner != nil && owner.UID == smc.UID
}
