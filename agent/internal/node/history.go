package node

import (
	"net/http"
	"net/netip"

	cnitypes "github.com/containernetworking/cni/pkg/types"

	"github.com/holdfast-ipam/holdfast/agent/internal/history"
	"github.com/holdfast-ipam/holdfast/cni"
	"github.com/holdfast-ipam/holdfast/internal/agent"
	"github.com/holdfast-ipam/holdfast/internal/ipam/assignment"
	"github.com/holdfast-ipam/holdfast/lease"
)

// journalCondition says what the agent found when it opened its journal.
type journalCondition struct {
	// isNew is set if the journal may lack earlier assignments.
	isNew bool
	// changedWithoutHistory is set if the previous agent kept no history of addresses.
	changedWithoutHistory bool
}

// newAssignmentRecorder returns the recorder that logs and remembers the assignments in a journal.
func (a *Agent) newAssignmentRecorder(disk lease.Disk) (*history.Recorder, error) {
	return history.New(disk, history.Config{
		Path: a.options.Journal + ".assignments", Node: a.node.Name, Now: a.Now, Log: a.Log,
		JournalLost: a.journalAtStart.isNew, MissedChanges: a.journalAtStart.changedWithoutHistory,
		MayRestartSandbox: func(r *assignment.Record) bool {
			return !a.pods.Informer.HasSynced() || a.pods.IsLive(cni.Pod{Namespace: r.Namespace, Name: r.Pod, UID: r.PodUID})
		},
	})
}

// serveAddressHistory answers with the assignments of the address in the request's query.
func (a *Agent) serveAddressHistory(w http.ResponseWriter, r *http.Request) {
	addr, err := netip.ParseAddr(r.URL.Query().Get("address"))
	if err != nil {
		agent.WriteJSON(w, http.StatusBadRequest, &cni.Error{
			Code: uint(cnitypes.ErrDecodingFailure), Message: "the request names no address: add ?address=10.6.168.101", Details: err.Error(),
		})
		return
	}
	agent.WriteJSON(w, http.StatusOK, a.assignments.HistoryOf(addr.Unmap().WithZone("")))
}
