package command

import (
	"fmt"
	"io"
	"strings"
	"unicode/utf8"
)

// lineWidth is the number of columns within which sentences are printed.
const lineWidth = 120

// printWrapped prints a text after a prefix. It breaks lines at spaces, and begins further lines with indent spaces. A word
// that fits on no line is broken too.
func printWrapped(out io.Writer, prefix string, indent int, text string) {
	line, isEmpty := replaceControlChars(prefix), true
	indent = min(indent, lineWidth/2)
	for _, word := range strings.Fields(replaceControlChars(text)) {
		if !isEmpty {
			word = " " + word
		}
		for utf8.RuneCountInString(line+word) > lineWidth {
			if rest := []rune(strings.TrimSpace(word)); isEmpty {
				fitting := max(lineWidth-utf8.RuneCountInString(line), 0)
				line, word = line+string(rest[:fitting]), string(rest[fitting:])
			}
			fmt.Fprintln(out, strings.TrimRight(line, " "))
			line, word, isEmpty = strings.Repeat(" ", indent), strings.TrimSpace(word), true
		}
		line, isEmpty = line+word, false
	}
	fmt.Fprintln(out, strings.TrimRight(line, " "))
}
