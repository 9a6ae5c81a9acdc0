package docs_test

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

func TestTablesListWhatTheCodeHas(t *testing.T) {
	const firstCell = "(?m)^\\| `([\\w-]+)`"
	code := product(t)
	tests := []struct {
		name         string
		code, listed []string
	}{
		{"events, except those of conditions",
			all(t, `(?:EventTypeWarning, (?:Reason: )?|Warning\(.*?\), |Reason(?:Subnet|Pool)\w+ += |\tReason = |warning\(|Event\{Reason: |problem\{+|= Reason\(|SysctlProblem\{+)"(\w+)"`, sources(t, "agent", "internal")),
			all(t, "`(\\w+)`", strings.Join(all(t, "(?m)^\\| (`[^|]*)", read(t, "reference/events.md")+section(t, "special/subnets.md", "Events")), " "))},
		{"conditions of a pool",
			all(t, `Condition\w+ = "(\w+)"`, read(t, "../crds/spiderpool/v2beta1/ippool.go")),
			all(t, firstCell, section(t, "reference/pool-details.md", "Conditions"))},
		{"annotations, labels and taints",
			all(t, `"(holdfast\.dev/[a-z-]+)"`, code),
			all(t, "`(holdfast\\.dev/[a-z-]+)`", read(t, "reference/annotations.md"))},
		{"states of an address, as JSON has them",
			all(t, `State = "(\w+)"`, sources(t, "cmd/kubectl-holdfast")),
			all(t, firstCell+" \\|", strings.NewReplacer("`spare`", "`held`", "`cool-down`", "`resting`", "`quarantined`", "`outside`").Replace(section(t, "start/concepts.md", "States of an address"))+
				"| "+all(t, "has the \\[state\\]\\S+ (`\\w+`)", read(t, "special/subnets.md"))[0]+" |")},
		{"commands of the kubectl plugin",
			slices.DeleteFunc(all(t, `Use: +"(\w+)`, sources(t, "cmd/kubectl-holdfast")), func(name string) bool { return name == "holdfast" || name == "kubectl" }),
			all(t, "(?m)^\\| `kubectl holdfast (\\w+)", read(t, "reference/commands.md"))},
		{"commands of the image",
			all(t, `Name: +"([a-z-]+)",\s+Usage: +"[^"\x60]*",\s+(?:Description|ArgsUsage|Flags|Action)`, strings.ReplaceAll(sources(t, "cmd/holdfast"), `"holdfast",`, "")),
			all(t, "`holdfast ([a-z-]+)", section(t, "reference/programs.md", "holdfast"))},
		{"results of a takeover",
			all(t, `(?:FindingCategory = |Unread .*json:)"(\w+)"`, sources(t, "internal/feature/takeover")),
			all(t, "`(\\w+)`", strings.Join(all(t, "(?m)^\\| (`[^|]*)", section(t, "special/coming-from-another-ipam.md", "From Spiderpool")), " "))},
		{"layers",
			all(t, `([a-z]+)`, strings.Join(all(t, `LAYERS=\((.*)\)`, read(t, "../tools/checks.sh")), " ")),
			all(t, "(?m)^\\| \\[`(\\w+)`", section(t, "../ARCHITECTURE.md", "Layers"))},
		{"ports",
			all(t, `(?m)[pP]ort: (\d+)$`, read(t, "../charts/holdfast/values.yaml")),
			all(t, `\b(5\d{3})\b`, section(t, "start/install.md", "Requirements"))},
		{"capabilities",
			all(t, `([A-Z_]+)`, strings.Join(all(t, `add: \[(.*)\]`, sources(t, "charts/holdfast/templates")), " ")),
			all(t, "`([A-Z_]+)`", section(t, "reference/rights.md", "Containers"))},
	}
	for _, test := range tests {
		if diff := cmp.Diff(test.code, test.listed); diff != "" {
			t.Errorf("%s (-code +manual)\n%s", test.name, diff)
		}
	}
}

// The table has the limits in the order of the code.
func TestTableOfSizesAndCountsHasTheLimitsOfTheCode(t *testing.T) {
	var code, listed []string
	for _, match := range regexp.MustCompile(`(?m)^\t\w+ += (\S+)`).FindAllStringSubmatch(read(t, "../internal/base/bounded/limits.go"), -1) {
		code = append(code, match[1])
	}
	for _, row := range regexp.MustCompile(`(?m)^\|[^|]*\|([^|]*)`).FindAllStringSubmatch(section(t, "reference/sizes.md", "Sizes and counts"), -1) {
		listed = append(listed, regexp.MustCompile(`\d+`).FindAllString(strings.ReplaceAll(row[1], ",", ""), -1)...)
	}
	if diff := cmp.Diff(code, listed); diff != "" || len(code) == 0 {
		t.Errorf("(-code +manual)\n%s", diff)
	}
}

// An administrator searches the page for the text of an event. Rows about other projects' plugins say "(from".
func TestTroubleshootingQuotesMessagesOfTheCode(t *testing.T) {
	code := product(t)
	cells := all(t, "(?m)^\\| (`[^|(]*)\\|", section(t, "operations/troubleshooting.md", "The pod does not start"))
	for _, quoted := range all(t, "`([^`]+)`", strings.Join(cells, " ")) {
		if !regexp.MustCompile(`(?m)^[^/\n]*"[^"\n]*` + strings.ReplaceAll(regexp.QuoteMeta(quoted), "…", ".*")).MatchString(code) {
			t.Errorf("no message has %q", quoted)
		}
	}
}

func TestFlagsOfTheDaemonsExist(t *testing.T) {
	defined := all(t, `f\.\w+\((?:[^"\n]+, )?"([a-z-]+)"`, product(t))
	for _, flag := range all(t, `--([a-z][a-z-]*)`, section(t, "reference/programs.md", "Daemons")) {
		if flag != "help" && !slices.Contains(defined, flag) {
			t.Errorf("no program has the flag --%s", flag)
		}
	}
}

func TestChartValuesOnThePagesExist(t *testing.T) {
	settings := read(t, "reference/settings.md")
	groups := strings.Join(all(t, `(?m)^## (\w+)$`, settings), "|")
	// These are values of Cilium's and of Spiderpool's chart, and older names that only the schema has.
	foreign := []string{
		"cni.exclusive", "spiderpoolController.cleanup.enable",
		"ipam.enableSpiderSubnet", "ipam.subnetDefaultFlexibleIPNumber", "clusterDefaultPool.subnetDefaultFlexibleIPNumber",
	}
	var pages string
	for _, page := range manual(t) {
		if page != "reference/api.md" {
			pages += read(t, page)
		}
	}
	for _, value := range all(t, "(?:`|--set '?|,)((?:"+groups+")(?:\\.[a-zA-Z]\\w*)+)[`=]", pages) {
		value, _, _ = strings.Cut(value, "Spec.") // below defaultCniSpec is a SpiderMultusConfig
		if !strings.Contains(settings, "| `"+value) && !slices.Contains(foreign, value) {
			t.Errorf("the chart has no value %s", value)
		}
	}
}

func TestEveryRowOfTheSettingsHasItsOwnMeaning(t *testing.T) {
	valueByMeaning := map[string]string{}
	for _, row := range all(t, "(?m)^\\| (`.*) \\|$", read(t, "reference/settings.md")) {
		value, _, _ := strings.Cut(row, " ")
		meaning := row[strings.LastIndex(row, "| ")+len("| "):]
		if meaning == "" {
			t.Errorf("%s has no meaning: write a comment above it in values.yaml", value)
		} else if other, isTaken := valueByMeaning[meaning]; isTaken {
			t.Errorf("%s and %s have the same meaning", value, other)
		}
		valueByMeaning[meaning] = value
	}
}
