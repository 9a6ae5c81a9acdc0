package command

import (
	"encoding/json"
	"fmt"
	"os"
	"strings"

	"github.com/spf13/cobra"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	utiljson "k8s.io/apimachinery/pkg/util/json"
	"k8s.io/cli-runtime/pkg/genericclioptions"
	"k8s.io/cli-runtime/pkg/printers"
	"k8s.io/client-go/util/jsonpath"

	"github.com/holdfast-ipam/holdfast/cmd/kubectl-holdfast/internal/terminal"
	"github.com/holdfast-ipam/holdfast/internal/base/bounded"
)

// outputAPIVersion is the apiVersion in JSON and YAML output. No API server serves this version.
const outputAPIVersion = "cli.holdfast.dev/v1"

const maxNotesShown, maxMessagesShown = 5, 30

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
	// tone chooses the colour of a cell on a terminal. It may be nil.
	tone func(cell string) terminal.Tone
}

// toneOfVerdict knows the words of `status`, `try` and `takeover`.
func toneOfVerdict(word string) terminal.Tone {
	switch word {
	case "ok", "done", "stays":
		return terminal.Good
	case "failing", "FAILS", "needed", "unsupported":
		return terminal.Bad
	case "unknown", "unread", "no ping", "differs":
		return terminal.Warning
	}
	return 0
}

func (s *cliSession) addOutputFlags(cmd *cobra.Command) {
	cmd.Flags().StringVarP(&s.output, "output", "o", "", "`format`: json, yaml, name, wide, custom-columns=HEADER:.field,... or a template such as jsonpath='{.kind}'")
	cmd.Flags().BoolVar(&s.noHeaders, "no-headers", false, "print tables without their headers")
	completeFlag(cmd, "output", fixedWords("json", "yaml", "name", "wide"))
}

// parseOutputFormat sets the printer or the columns that the flag -o asks for. It runs once, because their file may be a
// pipe.
func (s *cliSession) parseOutputFormat() (err error) {
	if s.printsTable() || s.output == "name" {
		return nil
	}
	if s.customColumns, err = parseCustomColumns(s.output); s.customColumns != nil || err != nil {
		return err
	}
	s.printer, err = genericclioptions.NewJSONYamlPrintFlags().ToPrinter(s.output)
	if genericclioptions.IsNoCompatiblePrinterError(err) {
		s.printer, err = genericclioptions.NewKubeTemplatePrintFlags().ToPrinter(s.output)
	}
	if genericclioptions.IsNoCompatiblePrinterError(err) {
		return fmt.Errorf("there is no output format %q: type -o json, yaml, name, wide, custom-columns=COLUMNS or jsonpath=TEMPLATE", s.output)
	}
	return err
}

func (s *cliSession) printsTable() bool { return s.output == "" || s.output == "wide" }

// countShown limits the rows of a long table, unless the format is wide.
func (s *cliSession) countShown(rows, most int) int {
	if s.output == "wide" {
		return rows
	}
	return min(rows, most)
}

// fitsTerminal reports whether a person reads the default output. All other output is for scripts too, and has no colour.
func (s *cliSession) fitsTerminal() bool { return s.out.IsTerminal && s.output == "" && !s.noHeaders }

// withProgress shows the steps of long work on a terminal, unless the log of requests shows them. Scripts may take any
// other line on the standard error for a problem.
func (s *cliSession) withProgress(work func(step func(text string))) {
	if !s.errOut.IsTerminal || s.verbosity > 0 {
		work(func(string) {})
	} else {
		s.errOut.Progress(work)
	}
}

func (s *cliSession) printInOutputFormat(a commandOutput) error {
	if s.printsTable() {
		return s.printTable(a)
	}
	if s.output == "name" {
		for _, name := range a.names {
			fmt.Fprintln(s.out, terminal.Plain(name))
		}
		return nil
	}
	object, err := decodedJSON(a.fields)
	if err != nil {
		return err
	}
	if s.customColumns != nil {
		items, _ := object[a.items].([]any) // An output may have none.
		return s.printCustomColumns(items)
	}
	object["apiVersion"], object["kind"] = outputAPIVersion, a.kind
	return s.printer.PrintObj(&unstructured.Unstructured{Object: object}, s.out)
}

func (s *cliSession) printFittedTable(a commandOutput) {
	var headers []string
	rows := make([][]terminal.Span, len(a.rows))
	for i, c := range a.columns {
		if c.wide {
			continue
		}
		headers = append(headers, c.name)
		for n, row := range a.rows {
			cell := terminal.Span{Text: row[i]}
			if c.tone != nil {
				cell.Tone = c.tone(row[i])
			}
			rows[n] = append(rows[n], cell)
		}
	}
	s.out.Table(headers, rows)
}

func (s *cliSession) printTable(a commandOutput) error {
	if s.fitsTerminal() {
		s.printFittedTable(a)
		return nil
	}
	w, rows := printers.GetNewTabWriter(s.out), a.rows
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
				cells = append(cells, terminal.Plain(cell))
			}
		}
		fmt.Fprintln(w, strings.Join(cells, "\t"))
	}
	return w.Flush()
}

// decodedJSON returns fields as decoded JSON, without control characters.
func decodedJSON(fields any) (object map[string]any, err error) {
	text, err := json.Marshal(fields)
	if err == nil {
		err = utiljson.Unmarshal(text, &object)
	}
	replaceControlCharsInJSON(object)
	return object, err
}

// replaceControlCharsInJSON replaces the control characters in every string of a decoded JSON value with
// spaces. The YAML and template printers would not escape all of these characters.
func replaceControlCharsInJSON(v any) any {
	switch v := v.(type) {
	case string:
		return terminal.Plain(v)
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

func (s *cliSession) printLabelled(label string, messages []string) {
	for _, text := range messages {
		s.errOut.Labelled(terminal.Span{Text: label + ": ", Tone: terminal.Warning}, text)
	}
}

// printNotes prints the first few notes about records that could not be read.
func (s *cliSession) printNotes(notes []string) {
	s.printLabelled("note", bounded.First(notes, maxNotesShown, "and %d more parts are missing"))
}

func (s *cliSession) printLines(label string, messages []string) {
	s.printLabelled(label, bounded.First(messages, maxMessagesShown, "and %d more"))
}

// printWrappedLines is like printLines, but keeps the lines of the default format within a width in a pipe too.
func (s *cliSession) printWrappedLines(label string, messages []string) {
	if s.output != "" || s.errOut.IsTerminal {
		s.printLines(label, messages)
		return
	}
	for _, text := range bounded.First(messages, maxMessagesShown, "and %d more") {
		s.errOut.Wrap(label+": ", 2, text)
	}
}

type customColumn struct {
	header string
	path   *jsonpath.JSONPath
}

// parseCustomColumns parses kubectl's formats custom-columns=HEADER:PATH,... and custom-columns-file=FILE. It returns
// nil for any other format.
func parseCustomColumns(format string) (columns []customColumn, err error) {
	var headers, paths []string
	switch name, value, _ := strings.Cut(format, "="); name {
	case "custom-columns":
		for column := range strings.SplitSeq(value, ",") {
			header, path, _ := strings.Cut(column, ":")
			headers, paths = append(headers, header), append(paths, path)
		}
	case "custom-columns-file":
		text, err := os.ReadFile(value)
		if err != nil {
			return nil, fmt.Errorf("read the columns: %w", err)
		}
		first, second, _ := strings.Cut(strings.TrimPrefix(string(text), "\ufeff"), "\n")
		if headers, paths = strings.Fields(first), strings.Fields(second); len(headers) != len(paths) || len(paths) == 0 {
			return nil, fmt.Errorf("%s has %d headers and %d paths: write the headers on one line, and a path for each on the next", value, len(headers), len(paths))
		}
	}
	for i, text := range paths {
		if text = strings.TrimPrefix(strings.Trim(text, "{}"), "."); text == "" {
			return nil, fmt.Errorf("column %q has no path: type for example -o custom-columns=ADDRESS:.address, with the fields that -o json shows", headers[i])
		}
		path := jsonpath.New(headers[i]).AllowMissingKeys(true)
		if err := path.Parse("{." + text + "}"); err != nil {
			return nil, fmt.Errorf("the path of column %s is invalid: %w", headers[i], err)
		}
		columns = append(columns, customColumn{headers[i], path})
	}
	return columns, nil
}

func (s *cliSession) printCustomColumns(items []any) error {
	table := commandOutput{rows: make([][]string, len(items))}
	for _, c := range s.customColumns {
		table.columns = append(table.columns, tableColumn{name: c.header})
	}
	for i, item := range items {
		for _, c := range s.customColumns {
			cell, err := c.cellOf(item)
			if err != nil {
				return err
			}
			table.rows[i] = append(table.rows[i], cell)
		}
	}
	return s.printTable(table)
}

func (c *customColumn) cellOf(item any) (string, error) {
	results, err := c.path.FindResults(item)
	if err != nil {
		return "", fmt.Errorf("column %s: %w", c.header, err)
	}
	var texts []string
	for _, values := range results {
		for _, value := range values {
			text, isText := value.Interface().(string)
			if !isText {
				encoded, _ := json.Marshal(value.Interface()) // It was decoded from JSON.
				text = string(encoded)
			}
			texts = append(texts, text)
		}
	}
	return orNone(strings.Join(texts, ",")), nil
}
