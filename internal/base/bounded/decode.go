package bounded

import (
	"encoding/json"
	"strings"

	utiljson "k8s.io/apimachinery/pkg/util/json"
	"sigs.k8s.io/yaml"
)

// JSON decodes an annotation or a CNI configuration as [json.Unmarshal] does.
func JSON[T ~string | ~[]byte](text T, into any) error {
	if err := Check(len(text), TextBytes, "bytes"); err != nil {
		return err
	}
	return Object([]byte(text), TextValues, into)
}

// Evidence decodes an annotation that shows addresses in use, and so refuses none that Kubernetes stores. The
// elements of the lists in into have to be small.
func Evidence(text string, into any) error {
	if err := Check(len(text), TextBytes, "bytes"); err != nil {
		return err
	}
	return json.Unmarshal([]byte(text), into)
}

// Object decodes an API object with at most maxValues values, as [json.Unmarshal] does.
func Object(text []byte, maxValues int, into any) error {
	if err := checkValues(text, maxValues); err != nil {
		return err
	}
	return json.Unmarshal(text, into)
}

// Untyped decodes an API object, or a field of one, as Kubernetes does: the case of keys matters, and whole
// numbers are int64.
func Untyped(text []byte, into any) error {
	if err := checkValues(text, ObjectValues); err != nil {
		return err
	}
	return utiljson.Unmarshal(text, into)
}

// checkValues counts the values in a JSON text without decoding it. An empty list or object counts as if it had
// one value.
func checkValues(text []byte, limit int) error {
	values, inString := 0, false
	for i := 0; i < len(text) && values <= limit; i++ {
		switch c := text[i]; {
		case c == '\\':
			i++
		case c == '"':
			inString = !inString
		case inString:
		case c == ',', c == '[', c == '{':
			values++
		}
	}
	return Check(values, limit, "values")
}

// YAML decodes a short text in YAML or JSON, and refuses a key that appears twice.
func YAML(text string, into any) error {
	if err := Check(len(text), YAMLBytes, "bytes"); err != nil {
		return err
	}
	mayHaveAnchor := strings.Contains(text, "&")
	if err := Check(strings.Count(text, "*"), YAMLAliases, "aliases"); err != nil && mayHaveAnchor {
		return err
	}
	return yaml.UnmarshalStrict([]byte(text), into)
}
