package forecast

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode"

	"github.com/holdfast-ipam/holdfast/internal/ipam/holder"
)

// Finding is something that is wrong with a pod or a workload. It has the same text in a warning of `kubectl apply`, in an
// event, and in the answers of `kubectl holdfast`.
type Finding struct {
	Reason Reason `json:"reason"`
	// Pod and Interface are empty if the finding is not about one of them.
	Pod       string `json:"pod,omitempty"`
	Interface string `json:"interface,omitempty"`
	Cause     string `json:"cause"`
	// Cure is empty if Cause ends with one.
	Cure string `json:"cure,omitempty"`
	// MayComeLater is set if a pool or network that is applied after the workload can be the cure.
	MayComeLater bool `json:"-"`
}

// Reason is the kind of a finding.
type Reason string

// With these findings, a pod does not start.
const (
	InvalidAnnotation Reason = "InvalidAnnotation"
	NoAddress         Reason = "NoAddress"
	TooFewAddresses   Reason = "TooFewAddresses"
	UpdateHangs       Reason = "UpdateHangs"
	OutdatedPod       Reason = "OutdatedPod"
	NamedByOther      Reason = "NamedByOther"
)

// With these findings, a pod starts otherwise than its author wants, and gets an event of this reason.
const (
	NoEffect           = Reason("NoEffect")
	UnknownKey         = Reason("UnknownKey")
	RouteDropped       = Reason("RouteDropped")
	SecondDefaultRoute = Reason("SecondDefaultRoute")
)

// SharedMAC is the reason of a finding with which two interfaces on one link have one MAC address.
const SharedMAC Reason = "SharedMAC"

// AddressLost is the reason of a finding with which a running pod's successor gets another address.
const AddressLost Reason = "AddressLost"

// Error returns cause and cure.
func (f *Finding) Error() string {
	switch {
	case f.Cure == "":
		return f.Cause
	case unicode.IsUpper(rune(f.Cure[0])):
		return f.Cause + ". " + f.Cure
	}
	return f.Cause + ": " + f.Cure
}

// MissingNetwork is the finding for a network that does not exist.
func MissingNetwork(namespace, name string) *Finding {
	return &Finding{
		MayComeLater: true,
		Cause:        fmt.Sprintf("there is no network %s in namespace %s", name, namespace),
		Cure:         "Create it, or write the right one as NAMESPACE/NAME in the pod's annotation: `kubectl get spidermultusconfigs -A` lists them",
	}
}

// MisnamedIPAM is the finding for a network that calls Holdfast's IPAM plugin by the project's name.
func MisnamedIPAM(written string) *Finding {
	return &Finding{Cause: "there is no CNI plugin " + written, Cure: `Holdfast's IPAM plugin is called ` + OwnIPAM + `: write that as the "type" in the network's "ipam"`}
}

// UnknownNodes is the finding for the names in a pool's spec.nodeName that no node has.
func UnknownNodes(pool string, names []string) *Finding {
	const shown = 5
	return &Finding{Cause: fmt.Sprintf("spec.nodeName of pool %s names %s, and the cluster has no such node", pool, holder.JoinFirstNames(names, shown))}
}

// Sentence returns the text with the pod and the interface that it is about.
func (f *Finding) Sentence() string {
	if f.Reason != NoAddress {
		return f.Error()
	}
	return f.Pod + noAddress + f.Interface + ": " + f.Error()
}

const noAddress = " gets no address on "

// SaysNoAddress reports whether a text begins with the sentence of a finding with the reason [NoAddress].
func SaysNoAddress(text string) bool {
	pod, _, ok := strings.Cut(text, noAddress)
	return ok && !strings.Contains(pod, " ")
}

// FindingOf returns the finding for an error. The text of one from package selection ends with the cure.
func FindingOf(reason Reason, err error) Finding {
	f := Finding{Cause: strings.TrimPrefix(err.Error(), "wrong input: ")}
	if own, ok := errors.AsType[*Finding](err); ok {
		f = *own
	}
	f.Reason = reason
	return f
}

// findings is a list without two of the same text.
type findings []Finding

func (all *findings) add(more ...Finding) {
	for _, f := range more {
		if !slices.ContainsFunc(*all, func(other Finding) bool { return other.Cause == f.Cause }) {
			*all = append(*all, f)
		}
	}
}
