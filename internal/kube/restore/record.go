// Package restore finds out whether the API server's objects have gone back in time, as they do
// when etcd is restored from a snapshot.
//
// An era is the time between two restores. The election's Lease has a [Record] in an
// annotation: the name of the present era, and a random mark for each of the last renewals.
// Every agent watches the Lease, so it knows the latest mark. After a restore that mark is
// missing, whatever the resourceVersions are (etcdutl snapshot restore --bump-revision).
// The first agent to find this begins a new era, and every other agent learns of that from
// the Lease, also one that starts later.
//
// [History] decides when to look at the Lease.
package restore

import (
	"encoding/json"

	coordinationv1 "k8s.io/api/coordination/v1"
)

const (
	// LeaseName is the name of the election's Lease in the release namespace.
	LeaseName = "holdfast"
	// Annotation of the Lease has the record. An agent without this package renews the
	// Lease and leaves the annotation as it is.
	Annotation = "holdfast.dev/history"
	// kept is how many marks a record has. An agent compares its latest mark within
	// seconds after it has lost its connection, and renewals are ten seconds apart.
	kept = 16
)

// Record is the API server's past by the Lease.
type Record struct {
	// Era is the random name of the present era, empty before the first restore, and Number
	// how many restores were found.
	Era    string `json:"era,omitempty"`
	Number int    `json:"number,omitempty"`
	// Renewals counts the renewals of the Lease, and Marks has the random marks of the last
	// ones, the latest at the end. Began is the number of renewals when the era began.
	Renewals int      `json:"renewals,omitempty"`
	Began    int      `json:"began,omitempty"`
	Marks    []string `json:"marks,omitempty"`
}

// Of returns the record of a Lease: the zero Record if there is none, or no Lease (nil).
func Of(l *coordinationv1.Lease) Record {
	var r Record
	if l == nil || json.Unmarshal([]byte(l.Annotations[Annotation]), &r) != nil {
		return Record{}
	}
	return r
}

// put writes the record on a Lease.
func (r Record) put(on *coordinationv1.Lease) {
	text, _ := json.Marshal(r) // it has only strings and numbers
	if on.Annotations == nil {
		on.Annotations = map[string]string{}
	}
	on.Annotations[Annotation] = string(text)
}

// renewed returns the record after one more renewal.
func (r Record) renewed(mark string) Record {
	marks := append(r.Marks[:len(r.Marks):len(r.Marks)], mark)
	r.Renewals, r.Marks = r.Renewals+1, marks[max(0, len(marks)-kept):]
	return r
}

// follows reports whether r may be a later state of the record seen, in the same era. It is
// false if a renewal that was seen is missing in r, or has another mark there.
func (r Record) follows(seen Record) bool {
	since := r.Renewals - seen.Renewals
	if r.Era != seen.Era || since < 0 {
		return false
	}
	if len(seen.Marks) == 0 || since >= len(r.Marks) {
		return true
	}
	return r.Marks[len(r.Marks)-1-since] == seen.Marks[len(seen.Marks)-1]
}

// isLost reports whether a record that was seen is not part of the past of r: the API server
// was set back, and no agent has begun a new era since.
func (r Record) isLost(seen Record) bool {
	return r.Number < seen.Number || r.Era == seen.Era && !r.follows(seen)
}

// next returns the record r as it begins a new era, after the record seen was lost.
func (r Record) next(seen Record, era string) Record {
	r.Era, r.Number, r.Began = era, max(r.Number, seen.Number)+1, r.Renewals
	return r
}
