package journal

import (
	"errors"
	"net/netip"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

// smallDisk is the directory of a file system with one MiB.
type smallDisk struct {
	*testing.T
	dir string
}

func mountSmallDisk(t *testing.T) smallDisk {
	d := smallDisk{t, t.TempDir()}
	if err := syscall.Mount("tmpfs", d.dir, "tmpfs", 0, "size=1m"); err != nil {
		t.Skip("needs the right to mount")
	}
	t.Cleanup(func() { d.must(syscall.Unmount(d.dir, syscall.MNT_DETACH)) })
	return d
}

func (d smallDisk) must(err error) {
	d.Helper()
	if err != nil {
		d.Fatal(err)
	}
}

func (d smallDisk) journal() string { return filepath.Join(d.dir, "journal.db") }

func (d smallDisk) fill() (repair func()) {
	filler := filepath.Join(d.dir, "filler")
	if err := os.WriteFile(filler, make([]byte, 2<<20), 0o600); !errors.Is(err, syscall.ENOSPC) {
		d.Fatalf("fill the disk: %v", err)
	}
	return func() { d.must(os.Remove(filler)) }
}

func (d smallDisk) protect() (repair func()) {
	d.must(syscall.Mount("", d.dir, "", syscall.MS_REMOUNT|syscall.MS_RDONLY, ""))
	return func() { d.must(syscall.Mount("", d.dir, "", syscall.MS_REMOUNT, "")) }
}

func (d smallDisk) wantEntries(j *Journal, n int) {
	d.Helper()
	if all, err := j.Load(); err != nil || len(all) != n {
		d.Errorf("the journal has %v, %v, want %d entries", all, err, n)
	}
}

func TestFullDiskFailsWritesUntilItHasRoom(t *testing.T) {
	d := mountSmallDisk(t)
	j, _ := opened(t, d.journal(), nodeUID)
	d.must(j.Probe())
	repair := d.fill()
	var many []lessee.Entry
	for i := range 100 {
		many = append(many, entry(i))
	}
	for what, err := range map[string]error{"probe": j.Probe(), "write": j.Write(many, nil)} {
		if !errors.Is(err, syscall.ENOSPC) {
			t.Errorf("%s: %v", what, err)
		}
	}
	d.wantEntries(j, 0)
	repair()
	d.must(errors.Join(j.Probe(), j.Write(many, nil)))
	d.wantEntries(reopened(t, d.journal()), len(many))
}

func TestJournalOpensOnADiskThatTakesNoWrites(t *testing.T) {
	for fault, spoil := range map[syscall.Errno]func(smallDisk) func(){syscall.ENOSPC: smallDisk.fill, syscall.EROFS: smallDisk.protect} {
		for before, owner := range map[string]string{"own journal": nodeUID, "journal of another node": "another", "no journal": ""} {
			t.Run(fault.Error()+", "+before, func(t *testing.T) {
				d, kept := mountSmallDisk(t), 0
				if owner != "" {
					j, _ := opened(t, d.journal(), owner)
					d.must(errors.Join(j.Write([]lessee.Entry{entry(1), entry(2)}, nil), j.Complete(), j.Close()))
				}
				if owner == nodeUID {
					kept = 1
				}
				repair := spoil(d)
				j, fresh := opened(t, d.journal(), nodeUID)
				if d.wantEntries(j, 2*kept); fresh == (owner == nodeUID) {
					t.Errorf("fresh: %t", fresh)
				}
				write := func() error { return j.Write([]lessee.Entry{entry(3)}, []netip.Addr{entry(2).Addr}) }
				if probed, written := j.Probe(), write(); !errors.Is(probed, fault) || !errors.Is(written, fault) {
					t.Errorf("probe: %v, write: %v", probed, written)
				}
				if _, _, err := openWithTimeout(d.journal(), nodeUID, 0); owner != "" && !errors.Is(err, ErrHeld) {
					t.Errorf("a second agent: %v", err)
				}
				if left, _ := filepath.Glob(d.journal() + ".[np]*"); len(left) > 0 {
					t.Errorf("the failures have left %v", left)
				}
				repair()
				d.must(errors.Join(j.Probe(), write()))
				d.wantEntries(reopened(t, d.journal()), kept+1)
				if _, _, err := openWithTimeout(d.journal(), nodeUID, 0); !errors.Is(err, ErrHeld) {
					t.Errorf("a second agent after the repair: %v", err)
				}
				if aside, _ := filepath.Glob(d.journal() + ".othernode-*"); len(aside) == 1 != (owner == "another") {
					t.Errorf("set aside: %v", aside)
				}
			})
		}
	}
}
