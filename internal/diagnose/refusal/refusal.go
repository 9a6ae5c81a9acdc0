// Package refusal turns the kubelet's event about a failed sandbox into a few sentences with cause and cure. That
// event is the only record of a CNI plugin's error, whichever plugin it is. The kubelet, the runtime and Multus each
// wrap the error in their own words, and the thick Multus appends its configuration.
package refusal

import (
	"cmp"
	"regexp"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/holdfast-ipam/holdfast/internal/base/bounded"
)

const (
	// Reason is the reason of Holdfast's event on a pod that gets no network.
	Reason = "NoNetwork"
	// KubeletReason is the reason of the kubelet's event.
	KubeletReason = "FailedCreatePodSandBox"
	// causeBytes limits the plugin's own text.
	causeBytes = 900
)

// Refusal says why a pod got no network.
type Refusal struct {
	// Network is the name of the network that failed. It is empty if Multus failed before it chose one.
	Network string
	// Cause is the innermost error. Cure is empty if the cause has its own advice.
	Cause, Cure string
	// LacksMaster is set if the node has no interface with the name of the network's master.
	LacksMaster bool
	// IsTransient is set if the kubelet's next attempt will probably succeed.
	IsTransient bool
	// At is the time of the event, and TimedOutAt that of a later transient one, if there is any. Only [Explainer.Latest] sets them.
	At, TimedOutAt time.Time

	// quote is the end of Cause that repeats another project's error.
	quote string
}

// WithoutQuote returns the refusal without the error of another project's plugin, which may repeat a credential from
// its configuration.
func (r Refusal) WithoutQuote() Refusal {
	r.Cause, r.quote = strings.TrimSuffix(r.Cause, r.quote), ""
	return r
}

// String returns the text of the event.
func (r Refusal) String() string {
	text := r.Cause
	if r.Network != "" {
		text = "network " + r.Network + ": " + text
	}
	if r.Cure != "" {
		text += ". " + r.Cure
	}
	return text
}

// MissingMaster returns the refusal for a master that a node lacks. nics describes the interfaces that it has.
func MissingMaster(network, master, node, nics string) Refusal {
	return Refusal{
		Network: network, LacksMaster: true,
		Cause: "node " + node + " has no interface " + master + ". Its NICs are " + nics,
		Cure:  "Make one of them the network's master, or keep the pod off this node",
	}
}

// Explainer explains the kubelet's events. Make one with [NewExplainer].
type Explainer struct {
	runtime, wrapper *regexp.Regexp
	// ownTransient matches the errors of Holdfast's plugins that say nothing about the pod.
	ownTransient *regexp.Regexp
	remedies     []remedy
}

// NewExplainer returns an Explainer, which may be used by many goroutines.
func NewExplainer() *Explainer {
	return &Explainer{
		// The first phrase is containerd's, and the others are CRI-O's, for the ADD and for the CHECK that follows it.
		runtime: regexp.MustCompile(`failed to setup network for sandbox "\w+": |failed to (?:create pod network|get network status for pod) sandbox \S+: `),
		wrapper: regexp.MustCompile(`^(?:` + strings.Join([]string{
			`plugin type="(?P<plugin>[^"]*)"(?: name="[^"]*")? failed \(add\)`,
			`error adding (?:container to|pod \S+ to CNI) network "(?P<network>[^"]*)"`,
			`error checking pod \S+ for CNI network "(?P<checked>[^"]*)"`,
			`Cmd(?:Add|Check) \(shim\)`, `CNI request failed with status \d+: '.*? ERRORED`, `error configuring pod \[\S+\] networking`,
			`Multus`, `\[\S+\]`, `error loading k8s delegates k8s args`, `failed getting the delegate`,
			`error in (?:getting k8s network for pod|loading K8s cluster default network from pod annotation)`,
			`TryLoadPodDelegates|tryLoadK8sPodDefaultNetwork|GetNetworkDelegates|getKubernetesDelegate`,
		}, "|") + `): `),
		ownTransient: regexp.MustCompile(`context deadline exceeded$|not known yet`),
		remedies:     remedies(),
	}
}

// Explain explains the message of an event with [KubeletReason]. It reports false if the sandbox has not failed
// for its network.
func (x *Explainer) Explain(message string) (r Refusal, ok bool) {
	found := x.runtime.FindStringIndex(message)
	if found == nil {
		return r, false
	}
	return x.ExplainError(message[found[1]:]), true
}

// ExplainError explains the error of a CNI plugin, with any of the words that the runtime and Multus put around it.
func (x *Explainer) ExplainError(text string) (r Refusal) {
	text, _, _ = strings.Cut(text, "StdinData: ")
	text, plugin := strings.TrimSuffix(strings.TrimSuffix(text, ": "), "\n'"), ""
	for match := x.wrapper.FindStringSubmatch(text); match != nil; match = x.wrapper.FindStringSubmatch(text) {
		text = text[len(match[0]):]
		plugin = cmp.Or(match[x.wrapper.SubexpIndex("plugin")], plugin)
		r.Network = cmp.Or(match[x.wrapper.SubexpIndex("network")], match[x.wrapper.SubexpIndex("checked")], r.Network)
	}
	if r.Network == "multus-cni-network" { // CRI-O names Multus' own list.
		r.Network, plugin = "", cmp.Or(plugin, "multus")
	}
	r.Network, text = bounded.Name(r.Network), bounded.Shorten(strings.Join(strings.Fields(text), " "), causeBytes)
	if _, own, isOwn := strings.Cut(text, ipamPrefix); isOwn {
		r.Cause, r.IsTransient = strings.TrimLeft(own, ":; "), x.ownTransient.MatchString(own)
		return r
	}
	if slices.Contains([]string{"coordinator", "ifacer"}, plugin) && !strings.HasPrefix(text, "failed to find plugin") {
		r.Cause = text
		return r
	}
	x.advise(&r, bounded.Name(plugin), text)
	return r
}

// ipamPrefix begins the errors of Holdfast's IPAM. It equals cni.AddFailed, whose package needs Linux.
const ipamPrefix = "spiderpool IP allocation error"

// Latest explains the last failed attempt among the events of one pod. If that has failed for a transient cause, it explains
// the last one that has not. For a missing master it prefers the event of the node's agent, which names the NICs.
func (x *Explainer) Latest(events []*corev1.Event) (r Refusal, ok bool) {
	events = slices.Clone(events)
	slices.SortStableFunc(events, func(a, b *corev1.Event) int { return a.LastTimestamp.Compare(b.LastTimestamp.Time) })
	slices.Reverse(events)
	last := slices.IndexFunc(events, func(e *corev1.Event) bool { return e.Reason == KubeletReason })
	if last < 0 {
		return r, false
	}
	r, ok = x.Explain(events[last].Message)
	r.At = events[last].LastTimestamp.Time
	for _, e := range events[last+1:] {
		if !r.IsTransient {
			break
		}
		if earlier, isLasting := x.explainLasting(e); isLasting {
			earlier.At, earlier.TimedOutAt = e.LastTimestamp.Time, r.At
			r = earlier
		}
	}
	if ofAgent := slices.IndexFunc(events, IsFromAgent); r.LacksMaster && ofAgent >= 0 {
		r = Refusal{Cause: events[ofAgent].Message, LacksMaster: true, At: r.At, TimedOutAt: r.TimedOutAt}
	}
	return r, ok
}

// explainLasting explains an event about a lasting cause. Holdfast's own events count too, because a kubelet overwrites
// its earlier ones once it combines them.
func (x *Explainer) explainLasting(e *corev1.Event) (r Refusal, ok bool) {
	switch e.Reason {
	case KubeletReason:
		r, ok = x.Explain(e.Message)
		return r, ok && !r.IsTransient
	case Reason:
		return Refusal{Cause: e.Message}, !strings.HasSuffix(e.Message, busyCure) && !x.ownTransient.MatchString(e.Message)
	}
	return r, false
}

// IsFromAgent reports whether an event is an agent's report of a missing master.
func IsFromAgent(e *corev1.Event) bool { return e.Reason == Reason && e.Source.Host != "" }
