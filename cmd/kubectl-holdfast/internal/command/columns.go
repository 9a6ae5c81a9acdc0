package command

import (
	"encoding/json"
	"fmt"
	"os"
	"strings"

	"k8s.io/client-go/util/jsonpath"
)

// customColumn is a column of `-o custom-columns`.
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

// printCustomColumns prints a table that has a row for each item of an output.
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
