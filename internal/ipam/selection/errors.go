package selection

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/base/bounded"
	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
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
	text := fmt.Sprintf("none of the IPv%d pools named by %s can be used", e.Version, e.From)
	if len(e.Refused) > 0 {
		text += ": " + FormatRefusals(e.Refused)
	}
	return text + ": correct that, or name another pool"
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

// WrongNodeError wraps the error of a pod that would get its pools on another node.
type WrongNodeError struct {
	err error
	// Advice says how the pod gets onto such a node.
	Advice string
}

// Error appends the advice to the wrapped error.
func (e *WrongNodeError) Error() string { return e.err.Error() + ". " + e.Advice }

// Unwrap returns the error for the pod's node.
func (e *WrongNodeError) Unwrap() error { return e.err }

// wrapIfOnWrongNode returns a [*WrongNodeError] if only the node is the cause of a version's error, and otherwise that error.
func (in *Input) wrapIfOnWrongNode(u UnservedVersion) error {
	err := u.Err
	ofDaemonSet := slices.ContainsFunc(in.Pod.OwnerReferences, func(o metav1.OwnerReference) bool { return o.Kind == "DaemonSet" })
	isBound := in.Pod.Spec.NodeName != "" && in.Pod.UID != ""
	if hasNode := isBound || ofDaemonSet; in.Node == nil || !hasNode {
		return err
	}
	anywhere := *in
	anywhere.Node = nil
	selected, _ := anywhere.selectPools() // The errors that it returns do not depend on the node.
	awaitsNumber := in.Node.Labels[v2beta1.LabelNodeNumber] == "" && slices.ContainsFunc(selected.Of(u.Version),
		func(pool *v2beta1.SpiderIPPool) bool { return pool.Spec.PerNode != nil && IsForNode(pool, in.Node) })
	const preface = "If the pool is right, the pod is on a wrong node: "
	switch {
	case len(selected.Of(u.Version)) == 0 || awaitsNumber:
		return err
	case ofDaemonSet:
		return &WrongNodeError{err, preface + "limit its DaemonSet to the pool's nodes, by a nodeSelector or a node affinity"}
	}
	return &WrongNodeError{err, preface + "delete the pod. If the next one lands on a wrong node too, select the pool's nodes in its template"}
}

// adviseOnTemplate extends an error in the annotations of a StatefulSet's pod that exists. Kubernetes does not replace a
// pod that has never been ready, so a corrected template alone changes nothing.
func (in *Input) adviseOnTemplate(err error) error {
	wrong, ok := errors.AsType[*InputError](err)
	_, isOnWrongNode := errors.AsType[*WrongNodeError](err)
	if !ok || isOnWrongNode || in.Pod.UID == "" || !strings.HasSuffix(wrong.Where, " of the pod") || !identity.IsOfAnyStatefulSet(in.Pod) {
		return err
	}
	return fmt.Errorf("%w. If you correct the StatefulSet, also delete this pod, which keeps its annotations", err)
}

// quoteName returns a name in quotes, cut off if it is too long for an object name.
func quoteName(name string) string {
	if len(name) > bounded.NameBytes {
		return strconv.Quote(name[:bounded.NameBytes]) + "..."
	}
	return strconv.Quote(name)
}
