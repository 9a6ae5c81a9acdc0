package terminal

import (
	"fmt"
	"slices"
	"strings"

	"github.com/rivo/uniseg"
)

const (
	columnGap = 2
	// leastLastColumn is the width below which a wrapped column is harder to read than a line of its own.
	leastLastColumn = 24
)

// Table prints rows below their headers. If the screen is too narrow, the last column is wrapped. If that is not enough,
// the columns that do not fit follow below each row, each with its name.
func (s *Screen) Table(headers []string, rows [][]Span) {
	widths, head := make([]int, len(headers)), make([]Span, len(headers))
	for i, name := range headers {
		widths[i], head[i] = uniseg.StringWidth(name), Span{name, Strong}
		for _, row := range rows {
			widths[i] = max(widths[i], uniseg.StringWidth(Plain(row[i].Text)))
		}
	}
	beside, left := 1, s.Width-widths[0]
	for ; beside < len(widths) && columnGap+widths[beside] <= left; beside++ {
		left -= columnGap + widths[beside]
	}
	wrapsLast := beside == len(widths)-1 && left-columnGap >= leastLastColumn
	for n, row := range slices.Concat([][]Span{head}, rows) {
		var line string
		for i, cell := range row[:beside] {
			line += s.Paint(cell) + strings.Repeat(" ", widths[i]+columnGap-uniseg.StringWidth(Plain(cell.Text)))
		}
		if wrapsLast {
			last, width := row[beside], left-columnGap
			for _, piece := range breakLines(Plain(last.Text), width, width) {
				fmt.Fprintln(s, line+s.Paint(Span{piece, last.Tone}))
				line = strings.Repeat(" ", s.Width-width)
			}
			continue
		}
		fmt.Fprintln(s, strings.TrimRight(line, " "))
		if n > 0 {
			s.printBelow(headers[beside:], row[beside:])
		}
	}
}

// printBelow puts as many cells on a line as fit. It leaves out those that say nothing.
func (s *Screen) printBelow(headers []string, cells []Span) {
	const indent = "  "
	line, width := "", 0
	flush := func() {
		if line != "" {
			fmt.Fprintln(s, line)
		}
		line, width = "", 0
	}
	for i, cell := range cells {
		label, text := Span{indent + strings.ToLower(headers[i]) + ": ", Faint}, Plain(cell.Text)
		if slices.Contains([]string{"", "-", "<none>"}, text) {
			continue
		}
		needed := len(label.Text) + uniseg.StringWidth(text)
		if width+needed > s.Width {
			flush()
		}
		if needed > s.Width {
			s.wrap(label, 2*len(indent), text)
		} else {
			line, width = line+s.Paint(label)+s.Paint(cell), width+needed
		}
	}
	flush()
}
