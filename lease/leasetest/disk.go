package leasetest

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"sync"

	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

// ErrCrashed is the error of a disk that was opened by a process before its crash.
var ErrCrashed = errors.New("the process has crashed")

// errDisk is the error of a failing disk.
var errDisk = errors.New("input/output error")

// Disk is a fake of a node's disk. It outlives the processes that use it: each process gets its own
// [lessee.Disk] from [Disk.Open], valid until the next [Disk.Crash]. A write is atomic, like a bbolt
// transaction. Make one with [NewDisk].
type Disk struct {
	fault func(DiskWrite) DiskFault

	mu      sync.Mutex
	entries map[netip.Addr]lessee.Entry
	process int // process is the number of crashes so far, which identifies the running process.
	writes  int
}

// DiskWrite describes a write to the fault function. The disk has received the write, but has not synced it.
type DiskWrite struct {
	// N counts the writes of a disk from 1.
	N     int
	Puts  []lessee.Entry
	Drops []netip.Addr
}

// DiskFault is a fault of a write.
type DiskFault int

// These are the faults of a disk.
const (
	// Synced means that the write succeeds.
	Synced DiskFault = iota
	// Unsynced means that the write fails and nothing is stored.
	Unsynced
	// SyncedFailed means that the write is stored, but returns an error.
	SyncedFailed
	// CrashUnsynced means that the process crashes before the sync.
	CrashUnsynced
	// CrashSynced means that the process crashes after the sync, before the write returns.
	CrashSynced
)

// NewDisk returns an empty disk. The fault function, if any, is called in
// every write before its sync and without a lock; it may call Crash, and the
// write is lost.
func NewDisk(fault func(DiskWrite) DiskFault) *Disk {
	return &Disk{fault: fault, entries: map[netip.Addr]lessee.Entry{}}
}

// Open returns a handle to the disk for a newly started process.
func (d *Disk) Open() lessee.Disk {
	d.mu.Lock()
	defer d.mu.Unlock()
	return &openDisk{disk: d, process: d.process}
}

// Crash ends the processes that have the disk open. Their writes that were
// not synced are lost, and whatever they still try fails.
func (d *Disk) Crash() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.process++
}

// Replace simulates a crash after which the disk is empty.
func (d *Disk) Replace() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.process++
	clear(d.entries)
}

// Entries returns the stored entries, sorted by address.
func (d *Disk) Entries() []lessee.Entry {
	d.mu.Lock()
	defer d.mu.Unlock()
	all := slices.SortedFunc(maps.Values(d.entries), func(a, b lessee.Entry) int { return a.Addr.Compare(b.Addr) })
	for i := range all {
		all[i] = cloneEntry(all[i])
	}
	return all
}

// openDisk is one process's handle to a [Disk].
type openDisk struct {
	disk    *Disk
	process int
}

// Load is a method of [lessee.Disk].
func (o *openDisk) Load() ([]lessee.Entry, error) {
	o.disk.mu.Lock()
	crashed := o.process != o.disk.process
	o.disk.mu.Unlock()
	if crashed {
		return nil, fmt.Errorf("load the journal: %w", ErrCrashed)
	}
	return o.disk.Entries(), nil
}

// Write is a method of [lessee.Disk].
func (o *openDisk) Write(puts []lessee.Entry, drops []netip.Addr) error {
	write := DiskWrite{Drops: slices.Clone(drops)}
	for _, e := range puts {
		if !e.Addr.IsValid() {
			return errors.New("write the journal: an entry without address")
		}
		write.Puts = append(write.Puts, cloneEntry(withPhaseOfFields(e)))
	}
	if err := o.sync(write); err != nil {
		return fmt.Errorf("write the journal: %w", err)
	}
	return nil
}

// withPhaseOfFields returns an entry with the phase that the last release reads from its other fields. It panics if the
// entry names another one, because a rollback would then change what the entry means.
func withPhaseOfFields(e lessee.Entry) lessee.Entry {
	named := e.Phase
	e.Phase = lessee.PhaseFree
	if e.NamePhase(); named != lessee.PhaseFree && named != e.Phase {
		panic(fmt.Sprintf("the entry has phase %s, and the last release reads it as %+v", named, e))
	}
	return e
}

// Probe is a method of [lessee.Disk]. The fault function sees it as a write without changes.
func (o *openDisk) Probe() error { return o.sync(DiskWrite{}) }

func (o *openDisk) sync(write DiskWrite) error {
	d := o.disk
	d.mu.Lock()
	d.writes++
	write.N = d.writes
	d.mu.Unlock()

	fault := Synced
	if d.fault != nil {
		fault = d.fault(write)
	}

	d.mu.Lock()
	defer d.mu.Unlock()
	if o.process != d.process {
		return ErrCrashed
	}
	if fault == Synced || fault == SyncedFailed || fault == CrashSynced {
		for _, addr := range write.Drops {
			delete(d.entries, addr)
		}
		for _, e := range write.Puts {
			d.entries[e.Addr] = e
		}
	}
	switch fault {
	case Unsynced, SyncedFailed:
		return errDisk
	case CrashUnsynced, CrashSynced:
		d.process++
		return ErrCrashed
	}
	return nil
}

// cloneEntry returns a copy of an entry as it is read from disk: its times have no
// monotonic clock reading.
func cloneEntry(e lessee.Entry) lessee.Entry {
	e.Since, e.Began, e.Until, e.Ended = e.Since.Round(0), e.Began.Round(0), e.Until.Round(0), e.Ended.Round(0)
	e.Detail = json.RawMessage(slices.Clone(e.Detail))
	e.Others, e.Netns = slices.Clone(e.Others), maps.Clone(e.Netns)
	return e
}
