package admission

import (
	"encoding/json"
	"errors"
	"reflect"
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/base/bounded"
)

// jsonTypeMismatchErrors returns an error for each value in the spec whose JSON type does not match its field
// in T. It returns nil if the object can be decoded. The API server's schema validation would find these
// mistakes too, but would print three lines for each.
func jsonTypeMismatchErrors[T any](raw []byte) field.ErrorList {
	var object map[string]any
	if bounded.Object(raw, bounded.ReviewedValues, &object) != nil {
		return nil
	}
	var errs field.ErrorList
	for len(errs) < maxErrorsPerRejection {
		wrong, ok := errors.AsType[*json.UnmarshalTypeError](bounded.Object(raw, bounded.ReviewedValues, new(T)))
		if !ok || !strings.HasPrefix(wrong.Field, "spec.") {
			break
		}
		// The path includes the capitalized names of embedded structs, which are not JSON keys.
		path := slices.DeleteFunc(strings.Split(wrong.Field, "."), func(name string) bool { return name < "a" })
		value := removeAtPath(object, path)
		if value == nil {
			break
		}
		errs = append(errs, field.Invalid(field.NewPath(path[0], path[1:]...), value, expectedTypeMessage(wrong.Type)))
		var err error
		if raw, err = json.Marshal(object); err != nil {
			break
		}
	}
	return errs
}

// removeAtPath removes the value at the path and returns it. If the path leads through a list, the whole list
// is removed and returned.
func removeAtPath(object map[string]any, path []string) any {
	value := object[path[0]]
	if inner, ok := value.(map[string]any); ok && len(path) > 1 {
		return removeAtPath(inner, path[1:])
	}
	delete(object, path[0])
	return value
}

// expectedTypeMessage returns a message that tells the user how to write a value of the type.
func expectedTypeMessage(t reflect.Type) string {
	switch t.Kind() {
	case reflect.Int, reflect.Int32, reflect.Int64:
		return "want a number, without quotes"
	case reflect.Bool:
		return "want true or false, without quotes"
	case reflect.Slice:
		return "want a list, in brackets or with a dash before each item"
	case reflect.String:
		return "want text: put it in quotes"
	}
	return "want fields with values"
}

// poolErrorsBeforeSchemaCheck finds simple mistakes in a pool, such as a missing subnet. The API server's schema
// validation would find them later, but would add a line to each error that says that other rules were not
// checked.
func poolErrorsBeforeSchemaCheck(p *v2beta1.SpiderIPPool) field.ErrorList {
	var errs field.ErrorList
	spec := field.NewPath("spec")
	if p.Spec.Subnet == "" {
		errs = append(errs, field.Required(spec.Child("subnet"), "name the network of the addresses, like 10.6.0.0/16"))
	}
	if v := p.Spec.IPVersion; v != nil && *v != 4 && *v != 6 {
		errs = append(errs, field.Invalid(spec.Child("ipVersion"), *v, "leave ipVersion out, it follows from subnet"))
	}
	for _, list := range []struct {
		name  string
		items v2beta1.Ranges
	}{{"ips", p.Spec.IPs}, {"excludeIPs", p.Spec.ExcludeIPs}} {
		if i := slices.Index(list.items, ""); i >= 0 {
			errs = append(errs, field.Required(spec.Child(list.name).Index(i), "write an address like 10.6.168.101, or leave the item out"))
		}
	}
	return errs
}
