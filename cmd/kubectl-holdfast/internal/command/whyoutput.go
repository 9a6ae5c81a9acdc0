package command

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"k8s.io/apimachinery/pkg/util/duration"

	"github.com/holdfast-ipam/holdfast/cmd/kubectl-holdfast/internal/reader"
	"github.com/holdfast-ipam/holdfast/cmd/kubectl-holdfast/internal/terminal"
	"github.com/holdfast-ipam/holdfast/cmd/kubectl-holdfast/internal/why"
	"github.com/holdfast-ipam/holdfast/internal/base/bounded"
	"github.com/holdfast-ipam/holdfast/internal/feature/netpolicy/policy"
	"github.com/holdfast-ipam/holdfast/internal/feature/placement/affinity"
	"github.com/holdfast-ipam/holdfast/internal/feature/subnets/subnetview"
	"github.com/holdfast-ipam/holdfast/internal/ipam/forecast"
)

// explanation is the result of `kubectl holdfast why`.
type explanation struct {
	reader.Explanation
	// Refusal says why the last attempt to give the pod its network has failed, if its pools do not show that.
	Refusal string `json:"refusal,omitempty"`
	// RefusedAt is the time of the kubelet's event. After 25 events of a pod, a kubelet writes only one in five minutes.
	RefusedAt time.Time `json:"refusedAt,omitzero"`
	Warnings  []string  `json:"warnings,omitempty"`
}

// newExplanation quotes the last refusal of a pod, unless there is another cause for which a pod waits.
func newExplanation(found *reader.Explanation, warnings []string) *explanation {
	e := &explanation{Explanation: *found, Warnings: warnings}
	if !e.fails() {
		e.Refusal, e.RefusedAt = e.Refused.Text, e.Refused.At
	}
	return e
}

func (e *explanation) printRefusal(out *terminal.Screen) {
	if last := &e.Refused; !last.TimedOutAt.IsZero() {
		out.Wrap("", 2, fmt.Sprintf("%s got no network at an earlier attempt: %s", last.Pod, last.Text))
		out.Wrap("  ", 4, fmt.Sprintf("That event is %s old. The last attempt, %s ago, has only timed out.", ageOf(last.At), ageOf(last.TimedOutAt)))
		return
	}
	out.Wrap("", 2, fmt.Sprintf("%s got no network at its last attempt: %s", e.Refused.Pod, e.Refusal))
	if !e.RefusedAt.IsZero() {
		out.Wrap("  ", 4, fmt.Sprintf("The kubelet's event is %s old. If the cause has changed since, the new one can take five minutes to show.", ageOf(e.RefusedAt)))
	}
}

func ageOf(at time.Time) string { return duration.HumanDuration(max(time.Since(at), 0)) }

func isOutdated(f forecast.Finding) bool { return f.Reason == forecast.OutdatedPod }

// getsNoAddress reports whether an interface has no address, and gets none.
func getsNoAddress(a why.InterfacePoolChoice) bool {
	return a.Error != "" && !a.Foreign && len(a.Has) == 0
}

// faultOf says why an interface gets no address, or no other one than it keeps.
func faultOf(a *why.InterfacePoolChoice) string { return cmp.Or(a.Error, a.NoNewAddress) }

// fails reports whether a pod does not start.
func (e *explanation) fails() bool {
	isBlocked := slices.ContainsFunc(e.Scheduling, func(s affinity.Explanation) bool { return s.Blocked })
	return isBlocked || e.Refusal != "" || slices.ContainsFunc(e.Findings, isOutdated) || slices.ContainsFunc(e.Interfaces, getsNoAddress) || e.WebhookSaysNoAddress
}

// printExplanation prints sentences by default, with what keeps a pod from starting first. The format wide is a table.
func (s *cliSession) printExplanation(e *explanation) error {
	var paragraphs []func()
	addScheduling := func(isBlocked bool) {
		for _, scheduling := range e.Scheduling {
			if scheduling.Blocked == isBlocked {
				paragraphs = append(paragraphs, func() { printIndentedLines(s.out, scheduling.Lines()) })
			}
		}
	}
	addInterfaces := func(fails bool) {
		for _, i := range e.Interfaces {
			if getsNoAddress(i) == fails && s.output == "" {
				paragraphs = append(paragraphs, func() { e.printInterface(s.out, &i) })
			}
		}
	}
	if s.output != "" {
		if err := s.printInOutputFormat(e.table()); err != nil || !s.printsTable() {
			return err
		}
	}
	addFindings := func(stopsPod bool, label string) {
		for _, f := range e.Findings {
			if isOutdated(f) == stopsPod {
				paragraphs = append(paragraphs, func() { s.out.Wrap(label, 2, f.Sentence()) })
			}
		}
	}
	if addFindings(true, ""); e.Refusal != "" {
		paragraphs = append(paragraphs, func() { e.printRefusal(s.out) })
	}
	addScheduling(true)
	addInterfaces(true)
	addInterfaces(false)
	addFindings(false, "Warning: ")
	addScheduling(false)
	if len(e.Policies) > 0 {
		paragraphs = append(paragraphs, func() {
			for _, p := range e.Policies {
				s.out.Wrap("", 2, p.Sentence())
			}
			if e.LacksRules {
				s.out.Wrap("", 2, policy.WithoutRules)
			}
		})
	}
	for n, print := range paragraphs {
		if n > 0 || s.output != "" {
			fmt.Fprintln(s.out)
		}
		print()
	}
	return nil
}

func printIndentedLines(out *terminal.Screen, lines []string) {
	for _, line := range lines {
		indent := len(line) - len(strings.TrimLeft(line, " "))
		out.Wrap(line[:indent], indent+2, line)
	}
}

// printInterface prints the answer for an interface, and then its pools.
func (e *explanation) printInterface(out *terminal.Screen, i *why.InterfacePoolChoice) {
	for _, sentence := range e.answer(i) {
		out.Wrap("", 2, sentence)
	}
	if len(i.Pools) > 0 {
		out.Wrap("  ", 4, "Its pools are named by "+i.From+":")
	}
	nameWidth, freeWidth := 0, 0
	for _, p := range i.Pools {
		nameWidth, freeWidth = max(nameWidth, len(p.Name)), max(freeWidth, len(formatCount(p.Free)))
	}
	for n, p := range i.Pools {
		order, text := strconv.Itoa(n+1)+".", describeUsablePool(&p, e.Pools.IsExhausted(p.Name))
		if p.Refused != "" && strings.Contains(faultOf(i), p.Name+" "+p.Refused) {
			order, text = "-", "refused"
		} else if p.Refused != "" {
			order, text = "-", "refused: it "+p.Refused
		} else if slices.ContainsFunc(i.Has, func(a why.ExplainedAddress) bool { return a.Pool == p.Name }) {
			text = "has its address"
			if e.Refused.Text != "" {
				text = "its address is of this pool"
			}
		}
		if prefix := fmt.Sprintf("  %3s %-*s  %*d free  ", order, nameWidth, p.Name, freeWidth, p.Free); len(prefix) <= out.Width/2 {
			out.Wrap(prefix, len(prefix), text)
		} else {
			out.Wrap(fmt.Sprintf("  %3s ", order), 8, fmt.Sprintf("%s, %d free, %s", p.Name, p.Free, text))
		}
	}
	for _, p := range i.Automatic {
		if p.Name != "" || faultOf(i) == "" {
			out.Wrap("  ", 4, describeAutomaticPool(i, &p))
		}
	}
}

// answer returns the sentences that say what an interface has or gets.
func (e *explanation) answer(i *why.InterfacePoolChoice) (sentences []string) {
	pod, place := i.Namespace+"/"+i.Pod, " on "+i.Name
	if i.Name == "-" {
		place = ""
	}
	if len(i.Nodes) > 0 {
		place += ", on node " + abbreviateList(i.Nodes)
	}
	verb := "has"
	if e.Refused.Text != "" { // The pod has no network.
		verb = "waits for"
	}
	for _, has := range i.Has {
		if has.Renumbering != "" {
			has.Because += ". It is " + has.Renumbering
		}
		sentences = append(sentences, fmt.Sprintf("%s %s %s%s, of pool %s: %s", pod, verb, has.Address, place, orNone(has.Pool), has.Because))
	}
	var usable []string
	for _, p := range i.Pools {
		if p.Refused == "" && !e.Pools.IsExhausted(p.Name) {
			usable = append(usable, p.Name)
		}
	}
	switch {
	case i.Pod == "*":
		sentences = append(sentences, "No pod gets an address in "+i.Error)
	case i.Foreign:
		sentences = append(sentences, fmt.Sprintf("%s needs no pool%s: %s", pod, place, i.Error))
	case i.Error != "" && len(i.Has) > 0:
		sentences = append(sentences, fmt.Sprintf("Its next start fails%s: %s", place, i.Error))
	case i.Error != "":
		sentences = append(sentences, fmt.Sprintf("%s gets no address%s: %s", pod, place, i.Error))
	case i.NoNewAddress != "":
		sentences = append(sentences, fmt.Sprintf("It starts again with what it keeps, but a new pod gets no address%s: %s", place, i.NoNewAddress))
	case len(i.Has) > 0:
	case i.Unknown:
		sentences = append(sentences, fmt.Sprintf("What %s gets%s depends on its pools", pod, place))
	case len(i.Asks) > 0:
		sentences = append(sentences, fmt.Sprintf("%s can get %s%s, unless another host is using it", pod, strings.Trim(fmt.Sprint(i.Asks), "[]"), place))
	case len(usable) > 0:
		sentences = append(sentences, fmt.Sprintf("%s can get an address%s, of pool %s", pod, place, abbreviateList(usable)))
	default:
		sentences = append(sentences, fmt.Sprintf("%s can get an address%s", pod, place))
	}
	for _, lost := range i.Loses {
		sentences = append(sentences, fmt.Sprintf("It loses %s: %s", lost.Address, lost.Because))
	}
	return sentences
}

// table returns the output for all formats but the default. Each row says whether a pod's interface may use one
// candidate pool.
func (e *explanation) table() commandOutput {
	fields := *e
	fields.Interfaces = slices.Clone(e.Interfaces)
	for i := range fields.Interfaces { // Scripts find both kinds of fault in the field error.
		fields.Interfaces[i].Error = faultOf(&e.Interfaces[i])
	}
	a := commandOutput{
		kind: "PoolReasons", fields: &fields, items: "interfaces",
		columns: []tableColumn{
			{name: "POD"}, {name: "INTERFACE"}, {name: "ORDER"}, {name: "POOL"},
			{name: "FREE"}, {name: "ANSWER"}, {name: "NAMED BY"}, {name: "NODES"},
		},
	}
	for _, i := range e.Interfaces {
		nodes := "<any>"
		if len(i.Nodes) > 0 {
			nodes = abbreviateList(i.Nodes)
		}
		line := func(order, pool, free, text string) {
			a.rows = append(a.rows, []string{i.Namespace + "/" + i.Pod, i.Name, order, pool, free, text, orNone(i.From), nodes})
		}
		if i.Error != "" {
			line("-", "<none>", "-", i.Error)
		} else if i.NoNewAddress != "" {
			line("-", "<none>", "-", "a new pod gets no address: "+i.NoNewAddress)
		}
		for _, lost := range i.Loses {
			line("-", orNone(lost.Pool), "-", fmt.Sprintf("loses %s: %s", lost.Address, lost.Because))
		}
		for _, has := range i.Has {
			if !slices.ContainsFunc(i.Pools, func(p why.CandidatePool) bool { return p.Name == has.Pool }) {
				line("-", orNone(has.Pool), "-", has.String())
			}
		}
		for n, p := range i.Pools {
			if p.Refused != "" {
				line("-", p.Name, formatCount(p.Free), "refused: it "+p.Refused)
				continue
			}
			a.names = append(a.names, "spiderippool/"+p.Name)
			text := describeUsablePool(&p, e.Pools.IsExhausted(p.Name))
			if has := slices.IndexFunc(i.Has, func(a why.ExplainedAddress) bool { return a.Pool == p.Name }); has >= 0 {
				text = i.Has[has].String()
			}
			line(strconv.Itoa(n+1), p.Name, formatCount(p.Free), text)
		}
		for _, p := range i.Automatic {
			if p.Name != "" || faultOf(&i) == "" {
				line("-", orNone(p.Name), "-", describeAutomaticPool(&i, &p))
			}
		}
	}
	return a
}

func describeUsablePool(p *why.CandidatePool, exhausted bool) string {
	if exhausted {
		return "exhausted"
	}
	if p.Free == 0 {
		return "exhausted, unless a node still has a spare address"
	}
	return "can be used"
}

func describeAutomaticPool(i *why.InterfacePoolChoice, p *why.AutomaticPool) string {
	text := fmt.Sprintf("%s has %s from SpiderSubnet %s", p.Application, subnetview.FormatRanges(p.Ranges), p.Subnet)
	if p.Shortage != "" && !strings.Contains(faultOf(i), p.Shortage) {
		text += "; " + p.Shortage
	}
	return text
}

func abbreviateList(names []string) string { return bounded.JoinFirst(names, ",", 3, "and %d more") }
