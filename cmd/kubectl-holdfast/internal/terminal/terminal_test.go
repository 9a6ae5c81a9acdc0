package terminal

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/rivo/uniseg"
)

// printed returns what print writes to a terminal without colour.
func printed(width int, print func(*Screen)) string {
	var out strings.Builder
	print(&Screen{Writer: &out, Width: width, IsTerminal: true})
	return out.String()
}

func TestTableGivesWayFromItsEnd(t *testing.T) {
	for width, want := range map[int]string{
		80: `POD   STATE     NODE      KEPT BY
db-0  assigned  worker-1  StatefulSet shop/db, ordinal 0
日本  free      <none>    <none>
`,
		50: `POD   STATE     NODE      KEPT BY
db-0  assigned  worker-1  StatefulSet shop/db,
                          ordinal 0
日本  free      <none>    <none>
`,
		22: `POD   STATE
db-0  assigned
  node: worker-1
  kept by: StatefulSet
    shop/db, ordinal 0
日本  free
`,
	} {
		got := printed(width, func(s *Screen) {
			s.Table([]string{"POD", "STATE", "NODE", "KEPT BY"}, [][]Span{
				{{"db-0", 0}, {"assigned", Used}, {"worker-1", 0}, {"StatefulSet shop/db,\x1bordinal 0", 0}},
				{{"日本", 0}, {"free", Good}, {"<none>", 0}, {"<none>", 0}},
			})
		})
		if diff := cmp.Diff(want, got); diff != "" {
			t.Errorf("in %d columns (-want +got):\n%s", width, diff)
		}
	}
}

func TestLineIsBrokenOnlyOnATerminal(t *testing.T) {
	text := strings.TrimSpace(strings.Repeat("word  ", 40))
	var pipe strings.Builder
	if Open(&pipe).Labelled(Span{"error: ", Bad}, text); pipe.String() != "error: "+text+"\n" {
		t.Errorf("a pipe gets %q", &pipe)
	}
	if got := printed(20, func(s *Screen) { s.Labelled(Span{"error: ", Bad}, text[:22]) }); got != "error: word word\n  word word\n" {
		t.Errorf("a terminal gets %q", got)
	}
}

func TestRangeIsBrokenBetweenItsAddresses(t *testing.T) {
	if got := printed(25, func(s *Screen) { s.Wrap("", 0, "10.244.0.16-10.244.255.239") }); got != "10.244.0.16-\n10.244.255.239\n" {
		t.Errorf("the terminal gets %q", got)
	}
}

func TestHelpKeepsItsColumnsAndItsExamples(t *testing.T) {
	const example = "  kubectl holdfast try lan --pool databases --node worker-1\n"
	got := printed(40, func(s *Screen) {
		s.Help("  # With a pool that the network does not name\n" + example + "  -o, --output   the format, such as json or yaml\n")
	})
	want := "  # With a pool that the network does\n  # not name\n" + example + "  -o, --output   the format, such as\n                 json or yaml\n"
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("-want +got:\n%s", diff)
	}
}

func TestProgressNamesOnlyStepsThatLast(t *testing.T) {
	for name, c := range map[string]struct {
		screen Screen
		want   string
	}{
		"a log":          {Screen{Width: PipeWidth}, "probe ...\n"},
		"without colour": {Screen{Width: 80, IsTerminal: true}, "start ...\nprobe ...\n"},
		"with colour":    {Screen{Width: 80, IsTerminal: true, hasColour: true}, "\x1b[2mstart ... 2 s\x1b[22m\n\x1b[2mprobe ... 7 s\x1b[22m\n"},
	} {
		synctest.Test(t, func(t *testing.T) {
			var out strings.Builder
			c.screen.Writer = &out
			c.screen.Progress(func(step func(string)) {
				for i, text := range []string{"plan", "start", "probe", "probe", "end"} {
					step(text)
					time.Sleep([]time.Duration{10, 2100, 3000, 4000, 10}[i] * time.Millisecond)
				}
			})
			got := ""
			for line := range strings.Lines(out.String()) {
				got += line[strings.LastIndex(line, "\r")+1:]
			}
			if got != c.want {
				t.Errorf("%s shows %q, want %q", name, got, c.want)
			}
		})
	}
}

func FuzzWrappedTextKeepsItsLettersAndItsWidth(f *testing.F) {
	f.Add(strings.Repeat("wörd ", 60)+strings.Repeat("ü", 300)+strings.Repeat("日", 100), 4)
	f.Fuzz(func(t *testing.T, text string, indent int) {
		text = strings.ToValidUTF8(text, "?")
		out := printed(PipeWidth, func(s *Screen) { s.Wrap("", max(indent, 0), text) })
		letters := func(s string) string { return strings.Join(strings.Fields(Plain(s)), "") }
		if letters(out) != letters(text) {
			t.Errorf("%q becomes %q", text, out)
		}
		for line := range strings.SplitSeq(out, "\n") {
			if uniseg.StringWidth(line) > PipeWidth {
				t.Errorf("%q has the line %q", text, line)
			}
		}
	})
}
