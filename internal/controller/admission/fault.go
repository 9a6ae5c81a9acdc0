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

func (r Rules) disables(version int64) bool {
	return version == 4 && r.NoIPv4 || version == 6 && r.NoIPv6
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

// newFault returns a violation of a rule that is not about addresses.
func newFault(rule string, err *field.Error) fault {
	return fault{rule: rule, toError: func(*netipx.IPSet) *field.Error { return err }}
}

// errorsForNewFaults compares an object's rule violations before and after an update. It returns an error for each
// violation that is new, or that affects more addresses than before. was is nil for a new object.
func errorsForNewFaults[T any](is, was *T, faultsOf func(*T) []fault) (errs field.ErrorList) {
	had := map[string]fault{}
	if was != nil {
		for _, f := range faultsOf(was) {
			had[f.rule] = f
		}
	}
	for _, f := range faultsOf(is) {
		if old, ok := had[f.rule]; !ok {
			errs = append(errs, f.toError(f.addrs))
		} else if added := subtractSet(f.addrs, old.addrs); !isEmpty(added) {
			errs = append(errs, f.toError(added))
		}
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

// joinFirstNames lists the first few names for a message.
func joinFirstNames(names []string) string { return holder.JoinFirstNames(names, maxNamesPerMessage) }

func formatRanges(set *netipx.IPSet) string { return joinFirstNames(v2beta1.FormatRanges(set)) }

func isEmpty(set *netipx.IPSet) bool { return set == nil || len(set.Ranges()) == 0 }

// subtractSet returns the addresses that are in a but not in b. A nil set is empty.
func subtractSet(a, b *netipx.IPSet) *netipx.IPSet {
	return modifiedCopyOfSet(a, func(s *netipx.IPSetBuilder) { s.RemoveSet(b) })
}

// intersectSets returns the addresses that are in both a and b. A nil set is empty.
func intersectSets(a, b *netipx.IPSet) *netipx.IPSet {
	return modifiedCopyOfSet(a, func(s *netipx.IPSetBuilder) { s.Intersect(b) })
}

// modifiedCopyOfSet returns a copy of the set base with the changes that modify makes. A nil base counts as empty.
func modifiedCopyOfSet(base *netipx.IPSet, modify func(*netipx.IPSetBuilder)) *netipx.IPSet {
	var s netipx.IPSetBuilder
	s.AddSet(base)
	modify(&s)
	set, _ := s.IPSet() // Only invalid ranges cause an error, and a set contains none.
	return set
}
