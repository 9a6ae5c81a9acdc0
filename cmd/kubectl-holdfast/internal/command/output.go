package command

import (
	"encoding/json"
	"fmt"
	"strings"
	"unicode"

	"github.com/spf13/cobra"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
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

func (s *cliSession) addOutputFlag(cmd *cobra.Command) {
	cmd.Flags().StringVarP(&s.output, "output", "o", "", "`format`: json, yaml, name, wide, or a template such as jsonpath='{.addresses[*].address}'")
	complete := cobra.FixedCompletions([]string{"json", "yaml", "name", "wide"}, cobra.ShellCompDirectiveNoFileComp)
	if err := cmd.RegisterFlagCompletionFunc("output", complete); err != nil {
		panic(err) // The flag does not exist, which is a bug in this function.
	}
}

// objectPrinter returns the printer for JSON, YAML or template output. It returns nil for tables and for `-o
// name`, which this package prints itself. Commands call objectPrinter before they query the cluster, so that
// an unknown format fails early.
func (s *cliSession) objectPrinter() (printers.ResourcePrinter, error) {
	switch s.output {
	case "", "wide", "name":
		return nil, nil
	}
	p, err := genericclioptions.NewJSONYamlPrintFlags().ToPrinter(s.output)
	if genericclioptions.IsNoCompatiblePrinterError(err) {
		p, err = genericclioptions.NewKubeTemplatePrintFlags().ToPrinter(s.output)
	}
	if genericclioptions.IsNoCompatiblePrinterError(err) {
		return nil, fmt.Errorf("there is no output format %q: type -o json, yaml, name or wide", s.output)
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
	w := printers.GetNewTabWriter(s.Out)
	var header []string
	for _, c := range a.columns {
		header = append(header, c.name)
	}
	for _, row := range append([][]string{header}, a.rows...) {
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

func (s *cliSession) printObject(a commandOutput, p printers.ResourcePrinter) error {
	text, err := json.Marshal(a.fields)
	if err != nil {
		return err
	}
	object := map[string]any{}
	if err := json.Unmarshal(text, &object); err != nil {
		return err
	}
	replaceControlCharsInJSON(object)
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
