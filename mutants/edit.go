package main

import (
	"errors"
	"fmt"
	"strings"
)

// edit replaces whole lines of a file. It has no line numbers, so it survives any change of other lines.
type edit struct {
	file     string // The path is relative to the tree.
	old, new string
}

// readEdits reads a unified diff. Each hunk is an edit, and the text behind its @@ is ignored.
func readEdits(diff string) (edits []edit, err error) {
	file := ""
	for line := range strings.Lines(diff) {
		switch mark, text := line[0], line[1:]; {
		case strings.HasPrefix(line, "--- a/"), strings.HasPrefix(line, "diff "), strings.HasPrefix(line, "index "):
		case strings.HasPrefix(line, "+++ b/"):
			file = strings.TrimSpace(strings.TrimPrefix(line, "+++ b/"))
		case strings.HasPrefix(line, "@@") && file != "":
			edits = append(edits, edit{file: file})
		case len(edits) == 0 || !strings.ContainsRune(" -+", rune(mark)):
			return nil, fmt.Errorf("%q is no line of a unified diff with a/ and b/", line)
		default:
			edits[len(edits)-1].add(mark, text)
		}
	}
	if len(edits) == 0 {
		return nil, errors.New("it changes no file: want a unified diff with a/ and b/")
	}
	return edits, nil
}

// add adds a line of a hunk.
func (e *edit) add(mark byte, line string) {
	if mark != '+' {
		e.old += line
	}
	if mark != '-' {
		e.new += line
	}
}

// apply returns the text of the file after the edit. The old lines must be there exactly once.
func (e *edit) apply(text string) (string, error) {
	text, old := "\n"+text, "\n"+e.old
	first := strings.Index(text, old)
	switch {
	case first < 0:
		return "", fmt.Errorf("%s does not have these lines:%s", e.file, old)
	case e.old == "" || first != strings.LastIndex(text, old):
		return "", fmt.Errorf("%s has these lines more than once, so add an unchanged line beside them:%s", e.file, old)
	}
	return text[1:first+1] + e.new + text[first+len(old):], nil
}
