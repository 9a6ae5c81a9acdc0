package terminal

import (
	"fmt"
	"regexp"
	"strings"

	"github.com/rivo/uniseg"
)

// Wrap prints a text after a prefix. It breaks lines at spaces, and begins further lines with indent spaces.
func (s *Screen) Wrap(prefix string, indent int, text string) {
	s.wrap(Span{Text: prefix}, indent, text)
}

// Line prints a text on one line, which only a terminal gets in pieces.
func (s *Screen) Line(text string) { s.Labelled(Span{}, text) }

// Labelled is Line after a label, such as "error: ".
func (s *Screen) Labelled(label Span, text string) {
	if line := Plain(label.Text + text); !s.IsTerminal || uniseg.StringWidth(line) <= s.Width {
		fmt.Fprintln(s, s.Paint(label, Span{Text: text}))
	} else {
		s.wrap(label, 2, text)
	}
}

func (s *Screen) wrap(prefix Span, indent int, text string) {
	indent = min(indent, s.Width/2)
	for i, line := range breakLines(Plain(text), s.Width-uniseg.StringWidth(Plain(prefix.Text)), s.Width-indent) {
		if i > 0 {
			prefix = Span{Text: strings.Repeat(" ", indent)}
		}
		fmt.Fprintln(s, strings.TrimRight(s.Paint(prefix)+line, " "))
	}
}

// breakLines returns at least one line. The first has room for first columns, and the others for further. A word that fits
// on no line is broken too, if possible after a dash, so that the addresses of a range stay whole.
func breakLines(text string, first, further int) (lines []string) {
	line, room := "", first
	end := func() { lines, line, room = append(lines, line), "", further }
	for word := range strings.FieldsSeq(text) {
		width := uniseg.StringWidth(word)
		if line != "" && width >= room {
			end()
		} else if line != "" {
			line, room = line+" ", room-1
		}
		for piece := range strings.SplitAfterSeq(word, "-") {
			if line != "" && uniseg.StringWidth(piece) > room {
				end()
			}
			for letters := uniseg.NewGraphemes(piece); letters.Next(); {
				if letters.Width() > room {
					end()
				}
				line, room = line+letters.Str(), room-letters.Width()
			}
		}
	}
	return append(lines, line)
}

// Help prints the help of a command. On a terminal, the line of a flag or a command goes on below its description, and that
// of a comment as a comment. An example stays whole, so that it can be copied.
func (s *Screen) Help(text string) {
	head := regexp.MustCompile(`^ *(?:# |\S.*?  +|)`)
	for line := range strings.SplitSeq(strings.TrimSuffix(text, "\n"), "\n") {
		prefix := head.FindString(line)
		switch rest := line[len(prefix):]; {
		case !s.IsTerminal || uniseg.StringWidth(line) <= s.Width || prefix != "" && strings.HasPrefix(rest, "kubectl "):
			fmt.Fprintln(s, line)
		case strings.HasSuffix(prefix, "# "):
			for _, piece := range breakLines(rest, s.Width-len(prefix), s.Width-len(prefix)) {
				fmt.Fprintln(s, prefix+piece)
			}
		case len(prefix) > s.Width/2:
			fmt.Fprintln(s, strings.TrimRight(prefix, " "))
			s.Wrap(strings.Repeat(" ", 10), 10, rest)
		default:
			s.Wrap(prefix, len(prefix), rest)
		}
	}
}
