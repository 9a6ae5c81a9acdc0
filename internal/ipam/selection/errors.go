package selection

import (
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/holdfast-ipam/holdfast/internal/base/bounded"
)

// ErrNoPoolNamed is returned if no pool is named for the interface, and there is no default pool.
var ErrNoPoolNamed = errors.New("no pool selection rules: name a pool in the pod's annotation " + PoolAnnotation +
	", in the namespace's annotation " + NamespaceIPv4Annotation + " or in the network (ippools of a SpiderMultusConfig, or default_ipv4_ippool), or set spec.default of a SpiderIPPool")

// InputError is the error of an invalid annotation or configuration.
type InputError struct {
	// Where is what the user has to correct, such as "annotation ipam.spidernet.io/ippool of
	// the pod".
	Where string
	// Reason describes the mistake and the expected value.
	Reason string
}

// Error begins with "wrong input", as Spiderpool's message does.
func (e *InputError) Error() string { return "wrong input: " + e.Where + ": " + e.Reason }

// limitError returns the error of an annotation or configuration that is beyond a limit of package bounded.
func limitError(where string, exceeded error) error {
	return &InputError{Where: where, Reason: exceeded.Error() + ": shorten it"}
}

// NoUsablePoolError is returned if none of the pools named for an IP version can be used.
type NoUsablePoolError struct {
	// Version is the IP version, 4 or 6.
	Version int64
	// From is where the pools are named, see [Selection.From].
	From string
	// Refused lists the named pools, each with the reason why it cannot be used.
	Refused []PoolRefusal
}

// PoolRefusal is a pool that was named and cannot be used.
type PoolRefusal struct {
	Pool string
	// Reason is a phrase that follows the pool's name: "is disabled (spec.disable)".
	Reason string
}

// maxRefusalsInMessage limits how many unusable pools an error message lists. A wildcard may match thousands
// of pools, and each attempt to start the pod repeats the message.
const maxRefusalsInMessage = 50

// Error lists why each pool was refused, and what the user can do.
func (e *NoUsablePoolError) Error() string {
	var b strings.Builder
	fmt.Fprintf(&b, "none of the IPv%d pools named by %s can be used", e.Version, e.From)
	if len(e.Refused) > 0 {
		b.WriteString(": " + FormatRefusals(e.Refused))
	}
	b.WriteString(": correct that, or name another pool")
	return b.String()
}

// FormatRefusals formats refusals as "pool a is disabled; pool b ...". A long list is truncated.
func FormatRefusals(refused []PoolRefusal) string {
	var each []string
	for _, r := range refused[:min(len(refused), maxRefusalsInMessage)] {
		each = append(each, "pool "+r.Pool+" "+r.Reason)
	}
	if more := len(refused) - maxRefusalsInMessage; more > 0 {
		each = append(each, fmt.Sprintf("and %d more pools", more))
	}
	return strings.Join(each, "; ")
}

// quoteName returns a name in quotes, cut off if it is too long for an object name.
func quoteName(name string) string {
	if len(name) > bounded.NameBytes {
		return strconv.Quote(name[:bounded.NameBytes]) + "..."
	}
	return strconv.Quote(name)
}
