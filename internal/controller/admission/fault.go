package admission

import (
	"fmt"

	"go4.org/netipx"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/ipam/holder"
)

// Rules holds the cluster settings that validation depends on. The zero value describes a dual-stack cluster.
type Rules struct {
	// NoIPv4 and NoIPv6 are set if that IP family is disabled.
	NoIPv4, NoIPv6 bool
	// Inject is set if the webhook attaches pods to the Multus networks that share a group annotation with
	// the pod or its namespace (see group.go).
	Inject bool
}

// fault is a violation of one validation rule by an object.
type fault struct {
	// rule is a key that identifies the violated rule and the offending value. If the same key occurs before
	// and after an update, the update did not introduce the fault.
	rule string
	// addrs holds the addresses that violate the rule. It is nil if the rule is not about addresses.
	addrs *netipx.IPSet
	// toError builds the error that the user sees. Its argument holds the violating addresses to mention.
	toError func(addrs *netipx.IPSet) *field.Error
}

// newFault returns a violation of a rule that does not depend on a set of addresses. err is the error that
// the user sees.
func newFault(rule string, err *field.Error) fault {
	return fault{rule: rule, toError: func(*netipx.IPSet) *field.Error { return err }}
}

// errorsForNewFaults compares an object's rule violations before and after an update. It returns an error for each
// violation that is new, or that affects more addresses than before.
func errorsForNewFaults(after, before []fault) field.ErrorList {
	had := map[string]fault{}
	for _, f := range before {
		had[f.rule] = f
	}
	var errs field.ErrorList
	for _, f := range after {
		addrs := f.addrs
		if old, ok := had[f.rule]; ok {
			if addrs == nil {
				continue
			}
			if addrs = subtractSet(addrs, old.addrs); isEmpty(addrs) {
				continue
			}
		}
		errs = append(errs, f.toError(addrs))
	}
	return errs
}

// maxErrorsPerRejection limits how many errors the rejection of an object lists. There can be many: a pool
// with a large subnet may overlap a thousand other pools.
const maxErrorsPerRejection = 10

// truncateErrors returns the first maxErrorsPerRejection errors, followed by one error that says how many
// were omitted.
func truncateErrors(errs field.ErrorList) field.ErrorList {
	more := len(errs) - maxErrorsPerRejection
	if more <= 0 {
		return errs
	}
	return append(errs[:maxErrorsPerRejection:maxErrorsPerRejection], &field.Error{
		Type: field.ErrorTypeForbidden, Field: errs[maxErrorsPerRejection].Field, BadValue: "",
		Detail: fmt.Sprintf("and %d more rules are broken: correct these first", more),
	})
}

// maxNamesPerMessage is how many ranges or pods a message lists.
const maxNamesPerMessage = 3

// formatRanges formats the first few ranges of a set for a message.
func formatRanges(set *netipx.IPSet) string {
	return holder.JoinFirstNames(v2beta1.FormatRanges(set), maxNamesPerMessage)
}

// isSingleAddress reports whether the set contains exactly one address.
func isSingleAddress(set *netipx.IPSet) bool { return v2beta1.Count(set) == 1 }

func isEmpty(set *netipx.IPSet) bool { return set == nil || len(set.Ranges()) == 0 }

// subtractSet returns the addresses that are in a but not in b. A nil set is empty.
func subtractSet(a, b *netipx.IPSet) *netipx.IPSet {
	return modifiedCopyOfSet(a, func(s *netipx.IPSetBuilder) {
		if b != nil {
			s.RemoveSet(b)
		}
	})
}

// intersectSets returns the addresses that are in both a and b.
func intersectSets(a, b *netipx.IPSet) *netipx.IPSet {
	return modifiedCopyOfSet(a, func(s *netipx.IPSetBuilder) { s.Intersect(b) })
}

// modifiedCopyOfSet returns a copy of the set base with the changes that modify makes. A nil base counts as empty.
func modifiedCopyOfSet(base *netipx.IPSet, modify func(*netipx.IPSetBuilder)) *netipx.IPSet {
	var s netipx.IPSetBuilder
	if base != nil {
		s.AddSet(base)
	}
	modify(&s)
	set, err := s.IPSet()
	if err != nil { // Only invalid ranges cause an error, and a set contains none.
		return base
	}
	return set
}
