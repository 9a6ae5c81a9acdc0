package selection

import (
	"slices"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
)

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
