package forecast

import (
	"fmt"
	"unicode"
)

// Finding is something that is wrong with a pod or a workload. It has the same text in a warning of `kubectl apply`, in an
// event, and in the answers of `kubectl holdfast`.
type Finding struct {
	Cause string `json:"cause"`
	// Cure is empty if Cause ends with one.
	Cure string `json:"cure,omitempty"`
}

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
		Cause: fmt.Sprintf("there is no network %s in namespace %s", name, namespace),
		Cure:  "Create it, or write the right one as NAMESPACE/NAME in the pod's annotation: `kubectl get spidermultusconfigs -A` lists them",
	}
}
