package command

import (
	"encoding/json"
	"fmt"
	"strings"
	"unicode"

	"github.com/spf13/cobra"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	utiljson "k8s.io/apimachinery/pkg/util/json"
	"k8s.io/cli-runtime/pkg/genericclioptions"
	"k8s.io/cli-runtime/pkg/printers"
)

// outputAPIVersion is the apiVersion in JSON and YAML output. No API server serves this version.
const outputAPIVersion = "cli.holdfast.dev/v1"

// commandOutput holds the result of a command, ready for every output format.
type commandOutput struct {
	// kind and fields make up the JSON and YAML output. The value of fields must encode to a JSON object.
	kind   string
	fields any
	// items is the field whose elements are the rows of `-o custom-columns`.
	items string
	// columns and rows make up the default output, which is a table.
	columns []tableColumn
	rows    [][]string
	// names are the lines that `-o name` prints.
	names []string
}

// tableColumn is a column of a table. A column with wide set appears only with `-o wide`.
type tableColumn struct {
	name string
	wide bool
}

func (s *cliSession) addOutputFlags(cmd *cobra.Command) {
	cmd.Flags().StringVarP(&s.output, "output", "o", "", "`format`: json, yaml, name, wide, custom-columns=HEADER:.field,... or a template such as jsonpath='{.kind}'")
	cmd.Flags().BoolVar(&s.noHeaders, "no-headers", false, "print tables without their headers")
	completeFlag(cmd, "output", fixedWords("json", "yaml", "name", "wide"))
}

// objectPrinter returns the printer for JSON, YAML or template output. It returns nil for tables and for `-o
// name`, which this package prints itself.
func (s *cliSession) objectPrinter() (printers.ResourcePrinter, error) {
	switch s.output {
	case "", "wide", "name":
		return nil, nil
	}
	if columns, err := parseCustomColumns(s.output); columns != nil || err != nil {
		return nil, err
	}
	p, err := genericclioptions.NewJSONYamlPrintFlags().ToPrinter(s.output)
	if genericclioptions.IsNoCompatiblePrinterError(err) {
		p, err = genericclioptions.NewKubeTemplatePrintFlags().ToPrinter(s.output)
	}
	if genericclioptions.IsNoCompatiblePrinterError(err) {
		return nil, fmt.Errorf("there is no output format %q: type -o json, yaml, name, wide, custom-columns=COLUMNS or jsonpath=TEMPLATE", s.output)
	}
	return p, err
}

// printsTable reports whether the output format is a table.
func (s *cliSession) printsTable() bool { return s.output == "" || s.output == "wide" }

// printInOutputFormat writes a command's output in the format that the flag -o selects.
func (s *cliSession) printInOutputFormat(a commandOutput) error {
	p, err := s.objectPrinter()
	if err != nil {
		return err
	}
	if p != nil {
		return s.printObject(a, p)
	}
	if s.output == "name" {
		for _, name := range a.names {
			fmt.Fprintln(s.Out, replaceControlChars(name))
		}
		return nil
	}
	if columns, _ := parseCustomColumns(s.output); columns != nil { // objectPrinter has returned the error.
		if a, err = withCustomColumns(a, columns); err != nil {
			return err
		}
	}
	return s.printTable(a)
}

func (s *cliSession) printTable(a commandOutput) error {
	w, rows := printers.GetNewTabWriter(s.Out), a.rows
	if !s.noHeaders {
		var header []string
		for _, c := range a.columns {
			header = append(header, c.name)
		}
		rows = append([][]string{header}, rows...)
	}
	for _, row := range rows {
		var cells []string
		for i, cell := range row {
			if !a.columns[i].wide || s.output == "wide" {
				cells = append(cells, replaceControlChars(cell))
			}
		}
		fmt.Fprintln(w, strings.Join(cells, "\t"))
	}
	return w.Flush()
}

// decodedFields returns the fields as decoded JSON, without control characters.
func (a *commandOutput) decodedFields() (map[string]any, error) {
	text, err := json.Marshal(a.fields)
	if err != nil {
		return nil, err
	}
	object := map[string]any{}
	if err := utiljson.Unmarshal(text, &object); err != nil {
		return nil, err
	}
	replaceControlCharsInJSON(object)
	return object, nil
}

func (s *cliSession) printObject(a commandOutput, p printers.ResourcePrinter) error {
	object, err := a.decodedFields()
	if err != nil {
		return err
	}
	object["apiVersion"], object["kind"] = outputAPIVersion, a.kind
	return p.PrintObj(&unstructured.Unstructured{Object: object}, s.Out)
}

// replaceControlCharsInJSON replaces the control characters in every string of a decoded JSON value with
// spaces. The YAML and template printers would not escape all of these characters.
func replaceControlCharsInJSON(v any) any {
	switch v := v.(type) {
	case string:
		return replaceControlChars(v)
	case []any:
		for i := range v {
			v[i] = replaceControlCharsInJSON(v[i])
		}
	case map[string]any:
		for key := range v {
			v[key] = replaceControlCharsInJSON(v[key])
		}
	}
	return v
}

// replaceControlChars replaces control characters and line breaks with spaces. In text from the cluster or
// from a file, they could break a table or send commands to the terminal.
func replaceControlChars(text string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsControl(r) || unicode.Is(unicode.Cf, r) || r == '\u2028' || r == '\u2029' {
			return ' '
		}
		return r
	}, text)
}
