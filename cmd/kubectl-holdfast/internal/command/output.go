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

// answerVersion is the apiVersion in JSON and YAML output. No API server serves this version.
const answerVersion = "cli.holdfast.dev/v1"

// answer holds the result of a command, ready for every output format.
type answer struct {
	// kind and fields make up the JSON and YAML output. The value of fields must encode to a JSON object.
	kind   string
	fields any
	// columns and rows make up the default output, which is a table.
	columns []column
	rows    [][]string
	// names are the lines that `-o name` prints.
	names []string
}

// column is a column of a table. A column with wide set appears only with `-o wide`.
type column struct {
	name string
	wide bool
}

func (s *session) addOutputFlag(cmd *cobra.Command) {
	cmd.Flags().StringVarP(&s.output, "output", "o", "", "`format`: json, yaml, name, wide, or a template such as jsonpath='{.addresses[*].address}'")
	complete := cobra.FixedCompletions([]string{"json", "yaml", "name", "wide"}, cobra.ShellCompDirectiveNoFileComp)
	if err := cmd.RegisterFlagCompletionFunc("output", complete); err != nil {
		panic(err) // The flag does not exist, which is a bug in this function.
	}
}

// objectPrinter returns the printer for JSON, YAML or template output. It returns nil for tables and for `-o
// name`, which this package prints itself. Commands call objectPrinter before they query the cluster, so that
// an unknown format fails early.
func (s *session) objectPrinter() (printers.ResourcePrinter, error) {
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
func (s *session) printsTable() bool { return s.output == "" || s.output == "wide" }

// print writes a command's output in the format that the flag -o selects.
func (s *session) print(a answer) error {
	p, err := s.objectPrinter()
	if err != nil {
		return err
	}
	if p != nil {
		return s.printObject(a, p)
	}
	if s.output == "name" {
		for _, name := range a.names {
			fmt.Fprintln(s.Out, printable(name))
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
				cells = append(cells, printable(cell))
			}
		}
		fmt.Fprintln(w, strings.Join(cells, "\t"))
	}
	return w.Flush()
}

func (s *session) printObject(a answer, p printers.ResourcePrinter) error {
	text, err := json.Marshal(a.fields)
	if err != nil {
		return err
	}
	object := map[string]any{}
	if err := json.Unmarshal(text, &object); err != nil {
		return err
	}
	sanitizeStrings(object)
	object["apiVersion"], object["kind"] = answerVersion, a.kind
	return p.PrintObj(&unstructured.Unstructured{Object: object}, s.Out)
}

// sanitizeStrings replaces the control characters in every string of a decoded JSON value with spaces. The
// YAML and template printers would not escape all of these characters.
func sanitizeStrings(v any) any {
	switch v := v.(type) {
	case string:
		return printable(v)
	case []any:
		for i := range v {
			v[i] = sanitizeStrings(v[i])
		}
	case map[string]any:
		for key := range v {
			v[key] = sanitizeStrings(v[key])
		}
	}
	return v
}

// printable replaces control characters and line breaks with spaces. In text from the cluster or from a file,
// they could break a table or send commands to the terminal.
func printable(text string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsControl(r) || unicode.Is(unicode.Cf, r) || r == '\u2028' || r == '\u2029' {
			return ' '
		}
		return r
	}, text)
}
