package terminal

import (
	"fmt"
	"sync"
	"time"
)

const (
	// Work that ends within these times shows no progress: the first is for a terminal, and the second for a log.
	quietOnTerminal, quietInLog = 500 * time.Millisecond, 5 * time.Second
	progressPeriod              = 250 * time.Millisecond
)

// Progress runs work, which names each of its steps when it begins it. The screen gets a line for each step that takes
// noticeable time. On a terminal with colour, the line counts the step's seconds. work must not print anything itself.
func (s *Screen) Progress(work func(step func(text string))) {
	steps := make(chan string)
	var printer sync.WaitGroup
	printer.Go(func() { s.printSteps(steps) })
	defer printer.Wait()
	defer close(steps)
	work(func(text string) { steps <- text })
}

func (s *Screen) printSteps(steps <-chan string) {
	quiet := quietInLog
	if s.IsTerminal {
		quiet = quietOnTerminal
	}
	quietUntil, ticks := time.Now().Add(quiet), time.NewTicker(progressPeriod)
	defer ticks.Stop()
	var step string
	var began time.Time
	for isShown := false; ; {
		select {
		case next, goesOn := <-steps:
			if next == step && goesOn {
				continue
			}
			if isShown && s.hasColour {
				fmt.Fprintln(s)
			}
			if !goesOn {
				return
			}
			step, began, isShown = next, time.Now(), false
		case now := <-ticks.C:
			if step == "" || now.Before(quietUntil) {
				continue
			}
			if s.hasColour {
				// A line that is longer than the terminal could not be rewritten.
				seconds := fmt.Sprintf(" ... %.0f s", now.Sub(began).Seconds())
				room := s.Width - len(seconds) - 1
				fmt.Fprint(s, "\r"+s.Paint(Span{breakLines(Plain(step), room, room)[0] + seconds, Faint}))
			} else if !isShown {
				s.Line(step + " ...")
			}
			isShown = true
		}
	}
}
