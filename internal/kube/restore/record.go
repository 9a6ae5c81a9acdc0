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
	"slices"

	coordinationv1 "k8s.io/api/coordination/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

const (
	// ElectionLeaseName is the name of the leader election's Lease in Holdfast's namespace.
	ElectionLeaseName = "holdfast"
	// HistoryAnnotation is the key of the annotation that holds the [Record] in the leader election's Lease.
	HistoryAnnotation = "holdfast.dev/history"
	// maxRenewalMarks is how many of the Lease's last renewals a [Record] remembers, each by a random mark.
	// That is enough: renewals are ten seconds apart, and an agent looks for the last mark that it saw within
	// seconds after losing its connection.
	maxRenewalMarks = 16
)

// Record is the history of the leader election's Lease: its renewals, and the restores of etcd. It is stored
// in the Lease's [HistoryAnnotation].
type Record struct {
	// RestoreID is a random string that changes with each restore of etcd. It is empty before the first
	// restore. Restores counts the restores detected so far.
	RestoreID string `json:"era,omitempty"`
	Restores  int    `json:"number,omitempty"`
	// Renewals counts the renewals of the leader election's Lease. RenewalsAtRestore is the value of Renewals
	// when the latest restore of etcd was announced. Marks holds a random string for each of the last
	// renewals, the latest at the end.
	Renewals          int      `json:"renewals,omitempty"`
	RenewalsAtRestore int      `json:"began,omitempty"`
	Marks             []string `json:"marks,omitempty"`
}

// RecordFromLease returns the record stored in a Lease, or the zero Record if l is nil or has no valid record.
func RecordFromLease(l *coordinationv1.Lease) Record {
	var r Record
	if l == nil || json.Unmarshal([]byte(l.Annotations[HistoryAnnotation]), &r) != nil {
		return Record{}
	}
	return r
}

func (r Record) writeToAnnotation(l *coordinationv1.Lease) {
	text, _ := json.Marshal(r) // Marshaling strings and numbers cannot fail.
	metav1.SetMetaDataAnnotation(&l.ObjectMeta, HistoryAnnotation, string(text))
}

// withRenewal returns the record after one more renewal of the Lease, which the random mark identifies.
func (r Record) withRenewal(mark string) Record {
	marks := append(slices.Clip(r.Marks), mark)
	r.Renewals, r.Marks = r.Renewals+1, marks[max(0, len(marks)-maxRenewalMarks):]
	return r
}

// continuesWithoutRestore reports whether r can have developed from the earlier record seen without a restore
// of etcd. It is false if r lacks the latest renewal in seen, or identifies that renewal by a different
// random mark.
func (r Record) continuesWithoutRestore(seen Record) bool {
	since := r.Renewals - seen.Renewals
	if r.RestoreID != seen.RestoreID || since < 0 {
		return false
	}
	if len(seen.Marks) == 0 || since >= len(r.Marks) {
		return true
	}
	return r.Marks[len(r.Marks)-1-since] == seen.Marks[len(seen.Marks)-1]
}

// hasLostHistoryOf reports whether r lacks renewals or restores that the earlier record seen contains. Such a loss
// means that etcd was restored, and that no agent has announced the restore in the Lease yet.
func (r Record) hasLostHistoryOf(seen Record) bool {
	lostRenewals := r.RestoreID == seen.RestoreID && !r.continuesWithoutRestore(seen)
	return r.Restores < seen.Restores || lostRenewals
}

// withRestore returns r with a new restore ID. seen is the last record from before the restore.
func (r Record) withRestore(seen Record, restoreID string) Record {
	r.RestoreID, r.Restores, r.RenewalsAtRestore = restoreID, max(r.Restores, seen.Restores)+1, r.Renewals
	return r
}
