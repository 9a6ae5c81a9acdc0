// Package terminal fits text and tables to a terminal, and colours them. What goes to a pipe or a file has no colour,
// and depends on no width but [PipeWidth].
//
// Text from a cluster or a file can have control characters, so every method replaces them before it prints.
package terminal

import (
	"io"
	"os"
	"strings"
	"unicode"

	"github.com/fatih/color"
	"golang.org/x/term"
)

const (
	// PipeWidth is the number of columns within which [Screen.Wrap] keeps a text that goes to no terminal.
	PipeWidth = 120
	// usualWidth stands in for a terminal that does not tell its size, and leastWidth for one that is too narrow.
	usualWidth, leastWidth = 80, 40
)

// Screen is one output of a command.
type Screen struct {
	io.Writer
	// Width is the number of columns.
	Width int
	// IsTerminal is set if a person reads the output as it comes.
	IsTerminal bool
	// hasColour is also what allows a line to be rewritten.
	hasColour bool
}

// Open finds out whether out is a terminal. It has colour unless NO_COLOR is set, or TERM is dumb.
func Open(out io.Writer) *Screen {
	file, ok := out.(*os.File)
	if !ok || !term.IsTerminal(int(file.Fd())) {
		return &Screen{Writer: out, Width: PipeWidth}
	}
	width, _, err := term.GetSize(int(file.Fd()))
	if err != nil || width == 0 {
		width = usualWidth
	}
	return &Screen{Writer: out, Width: max(width, leastWidth), IsTerminal: true, hasColour: os.Getenv("NO_COLOR") == "" && os.Getenv("TERM") != "dumb"}
}

// Tone is what a colour means. A word or a sign always says it too.
type Tone color.Attribute

// These are the tones. The zero value has no colour.
const (
	Good    = Tone(color.FgGreen)
	Warning = Tone(color.FgYellow)
	Bad     = Tone(color.FgRed)
	Used    = Tone(color.FgBlue)
	Spare   = Tone(color.FgCyan)
	Other   = Tone(color.FgMagenta)
	Faint   = Tone(color.Faint)
	Strong  = Tone(color.Bold)
)

// Span is a piece of text in one tone.
type Span struct {
	Text string
	Tone Tone
}

// Paint returns spans as the screen shows them.
func (s *Screen) Paint(spans ...Span) string {
	var painted strings.Builder
	for _, span := range spans {
		text := Plain(span.Text)
		if s.hasColour && span.Tone != 0 && text != "" {
			brush := color.New(color.Attribute(span.Tone))
			brush.EnableColor() // The library looks only at the standard output.
			text = brush.Sprint(text)
		}
		painted.WriteString(text)
	}
	return painted.String()
}

// Plain replaces control characters and line breaks with spaces. They could break a table, or send commands to the
// terminal.
func Plain(text string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsControl(r) || unicode.Is(unicode.Cf, r) || r == '\u2028' || r == '\u2029' {
			return ' '
		}
		return r
	}, text)
}
