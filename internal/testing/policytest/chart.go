package policytest

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"text/template"
	"text/template/parse"

	admissionregistrationv1 "k8s.io/api/admissionregistration/v1"
	"k8s.io/apimachinery/pkg/util/yaml"
)

// Namespace is the namespace of the release whose policies [Chart] returns.
const Namespace = "kube-system"

// Chart returns the policies of the chart with its default values.
func Chart() (Policies, error) {
	objects, err := renderObjects[admissionregistrationv1.ValidatingAdmissionPolicy]("policy.yaml")
	if err != nil {
		return nil, err
	}
	var all Policies
	for _, p := range objects {
		if p.Kind != "ValidatingAdmissionPolicy" {
			continue
		}
		compiled, err := compile(&p)
		if err != nil {
			return nil, err
		}
		all = append(all, compiled)
	}
	return all, nil
}

// renderObjects decodes each object of a template into a T.
func renderObjects[T any](file string) (all []T, err error) {
	text, err := render(file)
	if err != nil {
		return nil, err
	}
	decoder := yaml.NewYAMLOrJSONDecoder(bytes.NewReader(text), 1<<20)
	for {
		var object T
		err := decoder.Decode(&object)
		if errors.Is(err, io.EOF) {
			return all, nil
		}
		if err != nil {
			return nil, fmt.Errorf("decode the chart's %s: %w", file, err)
		}
		all = append(all, object)
	}
}

// render renders a template of the chart, as Helm does. The templates of admission use few of
// Helm's functions, so no Helm is needed.
func render(file string) ([]byte, error) {
	root, err := os.Getwd()
	for ; err == nil && root != "/"; root = filepath.Dir(root) {
		if _, err := os.Stat(filepath.Join(root, "go.mod")); err == nil {
			break
		}
	}
	if err != nil {
		return nil, err
	}
	t := template.New("")
	indent := func(n int, text string) string {
		return "\n" + strings.Repeat(" ", n) + strings.ReplaceAll(text, "\n", "\n"+strings.Repeat(" ", n))
	}
	t.Funcs(template.FuncMap{
		"nindent":    indent,
		"trimSuffix": func(suffix, text string) string { return strings.TrimSuffix(text, suffix) },
		"include": func(name string, data any) (string, error) {
			switch name { // of another file
			case "holdfast.labels", "holdfast.controller", "holdfast.controllerSelector":
				return "{}", nil
			case "holdfast.subnets":
				return `{"enableSpiderSubnet": true}`, nil
			case "holdfast.multusType":
				return "thin", nil
			}
			var text strings.Builder
			err := t.ExecuteTemplate(&text, name, data)
			return text.String(), err
		},
		"quote":  strconv.Quote,
		"list":   func(items ...any) []any { return items },
		"append": func(items []any, item any) []any { return append(items, item) },
		// The templates ask these two functions only for values that are not set.
		"default": func(fallback, _ any) any { return fallback },
		"dig":     func(arguments ...any) any { return arguments[len(arguments)-2] },
		"fromJson": func(text string) (value map[string]any, err error) {
			err = json.Unmarshal([]byte(text), &value)
			return value, err
		},
		"ternary": func(yes, no any, is bool) any {
			if is {
				return yes
			}
			return no
		},
		"dict": func(pairs ...any) map[string]any {
			d := map[string]any{}
			for i := 0; i+1 < len(pairs); i += 2 {
				d[pairs[i].(string)] = pairs[i+1]
			}
			return d
		},
	})
	for _, name := range []string{file, "_subnets.tpl", "_placement.tpl"} {
		if err := addTemplates(t, filepath.Join(root, "charts", "holdfast", "templates", name)); err != nil {
			return nil, err
		}
	}
	var text bytes.Buffer
	err = t.ExecuteTemplate(&text, file, map[string]any{
		"Release": map[string]any{"Namespace": Namespace},
		"Values": map[string]any{
			"multus":               map[string]any{"multusCNI": map[string]any{"install": true, "name": "holdfast-multus"}},
			"spiderpoolAgent":      map[string]any{"webhookPort": 1},
			"spiderpoolController": map[string]any{"podNodeAffinity": map[string]any{"enabled": true, "replacePods": true}},
		},
	})
	return text.Bytes(), err
}

// addTemplates adds the templates of a file to t. An unknown function is an error only when it is called.
func addTemplates(t *template.Template, path string) error {
	text, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	file, trees := parse.New(filepath.Base(path)), map[string]*parse.Tree{}
	file.Mode = parse.SkipFuncCheck
	if _, err := file.Parse(string(text), "", "", trees); err != nil {
		return err
	}
	for name, tree := range trees {
		if _, err := t.AddParseTree(name, tree); err != nil {
			return err
		}
	}
	return nil
}
