package lessee

import (
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"sync"

	"github.com/holdfast-ipam/holdfast/lease"
)

// Disk stores the journal. The real implementation is a bbolt file; the fake in leasetest can lose writes
// that were not synced.
type Disk interface {
	// Load returns all entries, in any order.
	Load() ([]Entry, error)
	// Write atomically stores puts and removes the entries of the addresses in drops. It returns when the
	// change is durable. After an error, either the whole change or none of it is stored. Write may be called
	// from many goroutines.
	Write(puts []Entry, drops []netip.Addr) error
	// Probe returns an error if the disk is full or read-only. It changes no entry.
	Probe() error
}

// ErrUnwritable wraps each error of a write to the [Disk].
var ErrUnwritable = errors.New("the journal cannot be written")

// journal is the table of this node's entries: in memory, and a moment later on disk.
//
//   - An address whose entry on disk may differ from that in memory is dirty, or part of the running write. So
//     entries may be read directly, but changes only by set and drop.
//   - Writes never overlap, so an older state of an address never replaces a newer one.
//   - Whoever returns a result that depends on a change calls flush first. Only a release may stay in memory,
//     because the disk then shows the address as taken.
//
// mu guards all fields below it, and is not held during a write.
type journal struct {
	disk Disk

	mu      *sync.Mutex
	entries map[netip.Addr]Entry
	dirty   map[netip.Addr]bool
	// next is the write that has not begun yet, and that new callers join. running is the write in progress.
	next, running *sharedJournalWrite
	// earlier has the uses of each address that memory has replaced, and that the disk may still show.
	earlier map[netip.Addr][]use
	// failure is set by a failed write. Only [Lessee.CheckDisk] clears it, because a full disk still takes some writes.
	failure error
}

// use is what an entry on disk says about the holder of its address.
type use struct {
	namespace, pod, podUID string
	// endsWithPod is set if the address has no pin, and the node can see that its sandboxes are gone.
	endsWithPod bool
}

// sharedJournalWrite is one write to disk, shared by all callers that wait for it.
type sharedJournalWrite struct {
	done chan struct{}
	err  error
}

func loadJournal(mu *sync.Mutex, disk Disk) (*journal, error) {
	entries, err := disk.Load()
	if err != nil {
		return nil, fmt.Errorf("load the journal: %w", err)
	}
	j := &journal{disk: disk, mu: mu, entries: map[netip.Addr]Entry{}, dirty: map[netip.Addr]bool{}, earlier: map[netip.Addr][]use{}}
	for _, e := range entries {
		j.entries[e.Addr] = e
	}
	return j, nil
}

// set stores an entry in memory. The caller holds mu.
func (j *journal) set(e Entry) {
	j.beginChange(e.Addr)
	j.entries[e.Addr] = e
}

// drop removes an entry in memory: the address is free, or no longer leased to this node. The caller holds mu.
func (j *journal) drop(addr netip.Addr) {
	j.beginChange(addr)
	delete(j.entries, addr)
}

func (j *journal) beginChange(addr netip.Addr) {
	j.dirty[addr] = true
	e := j.entries[addr]
	if e.Owner.PodUID == "" && !e.Sticky {
		return
	}
	u := use{e.Namespace, e.PodName(), e.Owner.PodUID, !e.Sticky && len(e.Netns) >= len(e.Sandboxes())}
	if !slices.Contains(j.earlier[addr], u) {
		j.earlier[addr] = append(j.earlier[addr], u)
	}
}

// earlierUses returns the uses of an address that the disk may show in place of its entry.
func (j *journal) earlierUses(addr netip.Addr) []use {
	j.mu.Lock()
	defer j.mu.Unlock()
	return slices.Clone(j.earlier[addr])
}

// get returns the entry of an address, or the zero Entry.
func (j *journal) get(addr netip.Addr) Entry {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.entries[addr]
}

// where returns the entries that match, sorted by address. match runs with mu held.
func (j *journal) where(match func(*Entry) bool) (matching []Entry) {
	j.mu.Lock()
	defer j.mu.Unlock()
	var e Entry // Declaring e outside the loop costs one allocation, and not one for each entry.
	for _, e = range j.entries {
		if match(&e) {
			matching = append(matching, e)
		}
	}
	slices.SortFunc(matching, compareByAddr)
	return matching
}

func compareByAddr(x, y Entry) int { return x.Addr.Compare(y.Addr) }

// blocksOf returns the blocks of entries that are sorted by address, in order.
func blocksOf(entries []Entry) (blocks []netip.Prefix) {
	for _, e := range entries {
		blocks = append(blocks, lease.BlockOf(e.Addr))
	}
	return slices.Compact(blocks)
}

// flush returns when all changes that were made before the call are on disk. Callers that arrive during a
// write share the next write. If a write fails, the next write repeats its changes.
func (j *journal) flush() error {
	j.mu.Lock()
	if shared := j.next; shared != nil {
		j.mu.Unlock()
		<-shared.done
		return shared.err
	}
	f, before := &sharedJournalWrite{done: make(chan struct{})}, j.running
	j.next = f
	j.mu.Unlock()
	if before != nil {
		<-before.done
	}

	j.mu.Lock()
	j.next, j.running = nil, f
	var puts []Entry
	var drops []netip.Addr
	for addr := range j.dirty {
		if e, ok := j.entries[addr]; ok {
			puts = append(puts, e)
		} else {
			drops = append(drops, addr)
		}
	}
	clear(j.dirty)
	j.mu.Unlock()

	if len(puts)+len(drops) > 0 {
		if err := j.disk.Write(puts, drops); err != nil {
			f.err = fmt.Errorf("%w: %w", ErrUnwritable, err)
		}
	}

	j.mu.Lock()
	if f.err != nil {
		for _, e := range puts {
			j.dirty[e.Addr] = true
		}
		for _, addr := range drops {
			j.dirty[addr] = true
		}
		j.failure = f.err
	}
	maps.DeleteFunc(j.earlier, func(addr netip.Addr, _ []use) bool { return !j.dirty[addr] })
	j.running = nil
	j.mu.Unlock()
	close(f.done)
	return f.err
}

// flushOrPostpone is flush for changes that a crash may undo. [Lessee.DiskError] reports a failure.
func (j *journal) flushOrPostpone() { _ = j.flush() }

// checkDiskAfterFailure is [Lessee.CheckDisk] if the last write has failed.
func (l *Lessee) checkDiskAfterFailure() error {
	if l.DiskError() == nil {
		return nil
	}
	return l.CheckDisk()
}

// CheckDisk writes the changes that the disk lacks, and finds out whether it takes further ones. Call it every few seconds.
func (l *Lessee) CheckDisk() error {
	err := l.journal.flush()
	if err == nil {
		if err = l.journal.disk.Probe(); err != nil {
			err = fmt.Errorf("%w: %w", ErrUnwritable, err)
		}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.journal.failure = err
	return err
}

// DiskError returns an [ErrUnwritable] from the failure of a write until [Lessee.CheckDisk] succeeds.
func (l *Lessee) DiskError() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.journal.failure
}
