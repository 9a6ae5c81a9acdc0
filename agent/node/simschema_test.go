package node

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"

	"k8s.io/apimachinery/pkg/api/validation"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/util/validation/field"
	"k8s.io/kube-openapi/pkg/validation/spec"
	"k8s.io/kube-openapi/pkg/validation/strfmt"
	"k8s.io/kube-openapi/pkg/validation/validate"
	"sigs.k8s.io/yaml"
)

// simSchemas are the schemas of this project's CustomResourceDefinitions, by resource. They judge writes with
// the API server's library. Their rules in CEL are left out: [sim.storedBlocks] fails for a block that breaks one.
type simSchemas map[string]*spec.Schema

func loadSimSchemas() (simSchemas, error) {
	files, err := filepath.Glob("../../crds/yaml/*.yaml")
	if err != nil || len(files) == 0 {
		return nil, fmt.Errorf("no definitions found: %w", err)
	}
	schemas := simSchemas{}
	for _, file := range files {
		var definition struct {
			Spec struct {
				Names    struct{ Plural string }
				Versions []struct {
					Schema struct{ OpenAPIV3Schema *spec.Schema }
				}
			}
		}
		text, err := os.ReadFile(file)
		if err == nil {
			err = yaml.Unmarshal(text, &definition)
		}
		if err != nil {
			return nil, fmt.Errorf("%s: %w", file, err)
		}
		schemas[definition.Spec.Names.Plural] = definition.Spec.Versions[0].Schema.OpenAPIV3Schema
	}
	return schemas, nil
}

// check returns the reason for which an API server refuses an object as invalid, or nil.
func (s simSchemas) check(resource string, o simObject) error {
	schema, ok := s[resource]
	if !ok {
		return nil
	}
	o.SetManagedFields(nil) // as the empty entry in each patch asks for
	errs := validation.ValidateObjectMetaAccessor(o, o.GetNamespace() != "", validation.NameIsDNSSubdomain, field.NewPath("metadata"))
	if len(errs) > 0 {
		return errs.ToAggregate()
	}
	fields, err := runtime.DefaultUnstructuredConverter.ToUnstructured(o)
	if err != nil {
		return err
	}
	return validate.NewSchemaValidator(schema, nil, "", strfmt.Default).Validate(fields).AsError()
}

// unprocessable is the answer to a write that a schema or the webhook refuses.
func unprocessable(q simRequest) (int, any) {
	return simStatus(http.StatusUnprocessableEntity, metav1.StatusReasonInvalid, q)
}
