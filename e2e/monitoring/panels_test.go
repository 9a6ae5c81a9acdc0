package monitoring

import (
	"encoding/json"
	"fmt"
	"math"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
)

// panel is a panel or a row of the dashboard. A closed row contains its panels.
type panel struct {
	Title, Type string
	Collapsed   bool
	Panels      []panel
	GridPos     struct{ X, Y, W, H int }
	Targets     []struct{ Expr string }
	FieldConfig struct {
		Defaults struct {
			Thresholds struct {
				Steps []struct {
					Color string
					Value *float64
				}
			}
			Mappings []struct {
				Options map[string]struct{ Color string }
			}
		}
	}
}

// panels returns the panels that the dashboard opens with, and those of its closed rows.
func panels(t *testing.T) (open, closed []panel) {
	t.Helper()
	var dashboard panel
	if err := json.Unmarshal(apitest.Must[[]byte](t)(os.ReadFile("../../charts/holdfast/monitoring/dashboard.json")), &dashboard); err != nil {
		t.Fatal(err)
	}
	for _, p := range dashboard.Panels {
		if p.Type != "row" {
			open = append(open, p)
		} else if p.Collapsed {
			closed = append(closed, p.Panels...)
		}
	}
	if len(open) == 0 || len(closed) == 0 {
		t.Fatalf("the dashboard has %d open and %d closed panels", len(open), len(closed))
	}
	return open, closed
}

func TestOpenPanelsFitOneScreenAndHaveThresholds(t *testing.T) {
	const columns, rows = 24, 21 // A row takes 38 pixels.
	open, _ := panels(t)
	taken := map[[2]int]string{}
	for _, p := range open {
		at := p.GridPos
		if at.X+at.W > columns || at.Y+at.H > rows || len(p.FieldConfig.Defaults.Thresholds.Steps) < 2 {
			t.Errorf("%q lies at %+v, with the thresholds %v", p.Title, at, p.FieldConfig.Defaults.Thresholds.Steps)
		}
		for i := range at.W * at.H {
			cell := [2]int{at.X + i%at.W, at.Y + i/at.W}
			if other, ok := taken[cell]; ok {
				t.Fatalf("%q covers %q", p.Title, other)
			}
			taken[cell] = p.Title
		}
	}
}

// colour returns the colour of a value's mapping, or else that of the last threshold that the value reaches.
func (p *panel) colour(value string) (colour string) {
	for _, m := range p.FieldConfig.Defaults.Mappings {
		if mapped, ok := m.Options[value]; ok {
			return mapped.Color
		}
	}
	number, err := strconv.ParseFloat(value, 64)
	if err != nil || math.IsNaN(number) {
		return "no number"
	}
	for _, step := range p.FieldConfig.Defaults.Thresholds.Steps {
		if step.Value == nil || number >= *step.Value {
			colour = step.Color
		}
	}
	return colour
}

// awaitDashboard waits until each panel has data, and the red and orange values of the open panels are the wanted
// ones, as "title: labels value". It returns the queries without data.
func awaitDashboard(t *testing.T, server, when string, want ...string) (without []string) {
	t.Helper()
	open, closed := panels(t)
	variables := strings.NewReplacer("$pool", ".*", "$__rate_interval", "5s", "$__range", "1h")
	var shown []string
	await(t, when, func() error {
		var warnings []string
		shown, without = nil, nil
		for _, p := range slices.Concat(open, closed) {
			var all []string
			for _, target := range p.Targets {
				values, err := ask(t.Context(), server, variables.Replace(target.Expr))
				if err != nil {
					t.Fatalf("%s: %v", target.Expr, err)
				}
				if len(values) == 0 {
					without = append(without, target.Expr)
				}
				all = append(all, values...)
			}
			if len(all) == 0 {
				return fmt.Errorf("%q is empty", p.Title)
			}
			shown = append(shown, p.Title+": "+strings.Join(all, ", "))
			for _, value := range all {
				colour := p.colour(value[strings.LastIndex(value, " ")+1:])
				dependsOnLoad := p.Title == "Time to get an address"
				if (colour == "red" || colour == "orange") && !dependsOnLoad {
					warnings = append(warnings, p.Title+": "+value)
				}
			}
		}
		if slices.Sort(warnings); !slices.Equal(warnings, slices.Sorted(slices.Values(want))) {
			return fmt.Errorf("the dashboard warns of\n%s\nand not of\n%s", strings.Join(warnings, "\n"), strings.Join(want, "\n"))
		}
		return nil
	})
	t.Logf("%s:\n%s", when, strings.Join(shown, "\n"))
	return without
}
