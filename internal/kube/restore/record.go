// Package restore finds out whether the API server's objects have gone back in time, as they do
// when etcd is restored from a snapshot.
//
// The leader election's Lease carries a [Record] in an annotation: a restore ID, which distinguishes one
// restore from the next, and a random mark for each of the last renewals. Every agent watches the Lease, so
// it knows the latest mark. After a restore that mark is missing, whatever the resourceVersions are (etcdutl
// snapshot restore --bump-revision). The first agent to notice writes a new restore ID. Every other agent
// learns of the restore from the Lease, even if it starts later.
//
// [History] decides when to check the Lease.
package restore

import (
	"encoding/json"

	coordinationv1 "k8s.io/api/coordination/v1"
)

const (
	// LeaseName is the name of the leader election's Lease in the release namespace.
	LeaseName = "holdfast"
	// Annotation is the key of the Lease's annotation that holds the [Record]. An agent of a release without
	// this package renews the Lease and leaves the annotation unchanged.
	Annotation = "holdfast.dev/history"
	// maxMarks is how many marks a record keeps. That is enough because renewals are ten seconds apart, and
	// an agent looks for its latest mark within seconds after losing its connection.
	maxMarks = 16
)

// Record is the history of renewals and restores that is stored in the Lease's [Annotation].
type Record struct {
	// RestoreID is the restore ID: a random string that changes with each restore of etcd, and is empty before the
	// first. Number counts the restores detected so far.
	RestoreID string `json:"era,omitempty"`
	Restores  int    `json:"number,omitempty"`
	// Renewals counts the renewals of the Lease. Began is the value of Renewals when the current restore ID
	// was written. Marks holds a random string for each of the last renewals, the latest at the end.
	Renewals          int      `json:"renewals,omitempty"`
	RenewalsAtRestore int      `json:"began,omitempty"`
	Marks             []string `json:"marks,omitempty"`
}

// RecordFromLease returns the record stored in a Lease, or the zero Record if l is nil or has no valid record.
func RecordFromLease(l *coordinationv1.Lease) Record {
	var r Record
	if l == nil || json.Unmarshal([]byte(l.Annotations[Annotation]), &r) != nil {
		return Record{}
	}
	return r
}

// annotate writes the record into the annotation of a Lease.
func (r Record) annotate(l *coordinationv1.Lease) {
	text, _ := json.Marshal(r) // Marshaling strings and numbers cannot fail.
	if l.Annotations == nil {
		l.Annotations = map[string]string{}
	}
	l.Annotations[Annotation] = string(text)
}

// withRenewal returns the record after one more renewal, which gets the given mark.
func (r Record) withRenewal(mark string) Record {
	marks := append(r.Marks[:len(r.Marks):len(r.Marks)], mark)
	r.Renewals, r.Marks = r.Renewals+1, marks[max(0, len(marks)-maxMarks):]
	return r
}

// continues reports whether r can be a later state of the record seen, with no restore in between. It is
// false if r lacks the latest renewal in seen, or has another mark for that renewal.
func (r Record) continues(seen Record) bool {
	since := r.Renewals - seen.Renewals
	if r.RestoreID != seen.RestoreID || since < 0 {
		return false
	}
	if len(seen.Marks) == 0 || since >= len(r.Marks) {
		return true
	}
	return r.Marks[len(r.Marks)-1-since] == seen.Marks[len(seen.Marks)-1]
}

// hasLost reports whether r has lost renewals or restores that seen contains. Then etcd was restored, and no
// agent has written a new restore ID yet.
func (r Record) hasLost(seen Record) bool {
	lostRenewals := r.RestoreID == seen.RestoreID && !r.continues(seen)
	return r.Restores < seen.Restores || lostRenewals
}

// withRestore returns r with a new restore ID. seen is the last record from before the restore.
func (r Record) withRestore(seen Record, restoreID string) Record {
	r.RestoreID, r.Restores, r.RenewalsAtRestore = restoreID, max(r.Restores, seen.Restores)+1, r.Renewals
	return r
}
