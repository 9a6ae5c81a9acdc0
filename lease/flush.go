package lease

import (
	"fmt"
	"net/netip"
)

// journalWriter writes the journal's changes to disk.
type journalWriter struct {
	disk Disk
	// dirty holds the addresses whose entry on disk may be outdated.
	dirty map[netip.Addr]bool
	// next is the write that has not begun yet, and that new callers join. running is the write in progress.
	next, running *sharedJournalWrite
}

// sharedJournalWrite is one write to disk, shared by all callers that wait for it.
type sharedJournalWrite struct {
	done chan struct{}
	err  error
}

// setJournalEntry stores an entry in memory. The caller holds l.mu and calls [Lessee.flushJournal]
// before it returns a result that depends on the entry.
func (l *Lessee) setJournalEntry(e Entry) {
	l.entries[e.Addr] = e
	l.journal.dirty[e.Addr] = true
}

// dropJournalEntry removes an entry in memory: the address is free, or no longer leased to this
// node. The caller holds l.mu.
func (l *Lessee) dropJournalEntry(addr netip.Addr) {
	delete(l.entries, addr)
	l.journal.dirty[addr] = true
}

// flushJournal returns when all changes that were made before the call are on disk. Callers that arrive during a
// write share the next write. Writes never overlap, so an older state of an address never replaces a newer
// one. If a write fails, the next write repeats its changes.
func (l *Lessee) flushJournal() error {
	l.mu.Lock()
	f, before := l.journal.next, l.journal.running
	lead := f == nil
	if lead {
		f = &sharedJournalWrite{done: make(chan struct{})}
		l.journal.next = f
	}
	l.mu.Unlock()
	if !lead {
		<-f.done
		return f.err
	}
	if before != nil {
		<-before.done
	}
	puts, drops := l.beginJournalWrite(f)
	if len(puts)+len(drops) > 0 {
		if err := l.journal.disk.Write(puts, drops); err != nil {
			f.err = fmt.Errorf("write the journal: %w", err)
		}
	}
	l.endJournalWrite(f, puts, drops)
	return f.err
}

func (l *Lessee) beginJournalWrite(f *sharedJournalWrite) (puts []Entry, drops []netip.Addr) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.journal.next, l.journal.running = nil, f
	for addr := range l.journal.dirty {
		if e, ok := l.entries[addr]; ok {
			puts = append(puts, e)
		} else {
			drops = append(drops, addr)
		}
	}
	clear(l.journal.dirty)
	return puts, drops
}

func (l *Lessee) endJournalWrite(f *sharedJournalWrite, puts []Entry, drops []netip.Addr) {
	l.mu.Lock()
	if f.err != nil {
		for _, e := range puts {
			l.journal.dirty[e.Addr] = true
		}
		for _, addr := range drops {
			l.journal.dirty[addr] = true
		}
	}
	l.journal.running = nil
	l.mu.Unlock()
	close(f.done)
}
