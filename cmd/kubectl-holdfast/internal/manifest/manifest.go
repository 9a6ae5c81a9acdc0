// Package manifest reads the files of `kubectl holdfast why -f`. It decodes the objects that decide which
// addresses pods get, works out what they are after `kubectl apply`, and records what an API server would
// refuse. The package sends no request to a cluster.
//
// `why -f` takes the objects of its files as follows:
//
//   - Subnets, pools, reservations, Namespaces, networks and ResourceClaimTemplates count as applied. An object that
//     exists is changed as by `kubectl apply`. If another tool created it, the file's spec or pod template replaces the
//     stored one. Addresses in use stay in use.
//   - A workload counts with its replicas, a Job's parallelism or a DaemonSet's nodes, less the pods that have their
//     addresses. A VirtualMachine is one pod. The automatic pool of a new workload ends in xxxxx, because the real name
//     depends on its UID.
//   - An exported SpiderEndpoint keeps its addresses for its pod, unless a pod of that name has run already.
//   - Other kinds count for nothing.
//
// All of these but ResourceClaimTemplates and other projects' workloads are decoded strictly. Fields, types, names,
// replicas, selectors, and the addresses and overlaps of pools and subnets are checked even without a dry run.
package manifest

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
)

// Files holds the objects of all files of one command. [Read] creates it.
type Files struct {
	// Objects are in the order of the files. They include refused objects, but no kind that Holdfast ignores.
	Objects []*Object
	// Notes tell the user what was assumed, or could not be checked.
	Notes []string
	// IsStored is set if the objects come from the cluster, see [FromStored]. Nothing is applied then.
	IsStored bool

	// namespace is the default for objects that name none.
	namespace string
	// byID holds the last definition of each named object, including the kinds that Holdfast ignores.
	byID map[objectID]*Object
}

// objectID identifies an object in a cluster. The namespace is empty for a cluster-scoped kind.
type objectID struct {
	kind            schema.GroupKind
	namespace, name string
}

// Object is one object of a file.
type Object struct {
	Kind            Kind
	Namespace, Name string
	// Value is the decoded object. After [Object.MergeInto] and [Object.Adopt], it is the object as the cluster
	// would store it. It is nil if the object could not be decoded.
	Value metav1.Object
	// Stored is the cluster's object of the same name, or nil.
	Stored metav1.Object
	// Faults say why the object would be refused. Each begins with the field, if one is known.
	Faults []string
	// Warnings are those that the API server would print for the object.
	Warnings []string

	// place names the file.
	place string
	// fields is the object as the file has it.
	fields map[string]any
}

// String returns the object's kind and name.
func (o *Object) String() string {
	return strings.TrimSpace(o.Kind.Kind + " " + o.Name)
}

// Refuse records a reason for which the object would be refused.
func (o *Object) Refuse(format string, args ...any) {
	o.Faults = append(o.Faults, fmt.Sprintf(format, args...))
}

// Faults returns the faults of all objects, each with its file and object.
func (f *Files) Faults() (all []string) {
	for _, o := range f.Objects {
		for _, fault := range o.Faults {
			all = append(all, fmt.Sprintf("%s: %s is invalid: %s", o.place, o, fault))
		}
	}
	return all
}

// Warnings returns the warnings about all objects, each with its file and object.
func (f *Files) Warnings() (all []string) {
	for _, o := range f.Objects {
		for _, warning := range o.Warnings {
			all = append(all, fmt.Sprintf("%s: %s: %s", o.place, o, warning))
		}
	}
	return all
}

// Find returns the object of the files that has this kind and name, or nil. It also finds the kinds that
// Holdfast ignores. A nil Files has no objects.
func (f *Files) Find(kind schema.GroupKind, namespace, name string) *Object {
	if f == nil {
		return nil
	}
	return f.byID[objectID{kind, namespace, name}]
}

// Endpoints returns the valid SpiderEndpoints of the files, sorted by namespace and name. They are not in Objects: an
// export has one for each pod, so they get no dry run and do not count toward the limit on objects.
func (f *Files) Endpoints() (endpoints []*v2beta1.SpiderEndpoint) {
	for _, o := range f.byID {
		if e, ok := o.Value.(*v2beta1.SpiderEndpoint); ok {
			endpoints = append(endpoints, e)
		}
	}
	slices.SortFunc(endpoints, func(x, y *v2beta1.SpiderEndpoint) int {
		return cmp.Or(cmp.Compare(x.Namespace, y.Namespace), cmp.Compare(x.Name, y.Name))
	})
	return endpoints
}

// Accepted returns the decoded objects of type T that have no fault so far.
func Accepted[T metav1.Object](f *Files) (objects []*Object, values []T) {
	for _, o := range f.Objects {
		if value, ok := o.Value.(T); ok && len(o.Faults) == 0 {
			objects, values = append(objects, o), append(values, value)
		}
	}
	return objects, values
}

// FromStored returns files that have only the cluster's version of an object. stored is the API server's response.
func FromStored(o *Object, stored []byte) (*Files, error) {
	if err := o.Adopt(stored); err != nil {
		return nil, err
	}
	o.Stored, o.place = o.Value, "the cluster"
	return &Files{Objects: []*Object{o}, IsStored: true, namespace: o.Namespace, byID: map[objectID]*Object{o.id(): o}}, nil
}
