package agent

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/holdfast-ipam/holdfast/cni"
	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

// nameIn makes a name in a directory, as a runtime does for a sandbox.
func nameIn(t *testing.T, dir, name string) string {
	t.Helper()
	path := filepath.Join(dir, name)
	if err := os.WriteFile(path, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func removeName(t *testing.T, path string) {
	t.Helper()
	if err := os.Remove(path); err != nil {
		t.Fatal(err)
	}
}

func TestSandboxIsGoneOnlyInTheDirectoryInWhichItWasSeen(t *testing.T) {
	d := netnsDir{path: t.TempDir()}
	path := nameIn(t, d.path, "cni-1")
	found := d.netnsFileID(path)
	if got := d.existenceOfSandbox(found); got != sandboxPresent {
		t.Fatalf("a name that is there: %v, found as %q", got, found)
	}
	removeName(t, path)
	for claim, test := range map[string]struct {
		dir   netnsDir
		found string
		want  sandboxExistence
	}{
		"the directory in which it was found":    {d, found, sandboxGone},
		"another directory, also an empty one":   {netnsDir{path: t.TempDir()}, found, sandboxExistenceUnknown},
		"a directory that is not there":          {netnsDir{path: filepath.Join(d.path, "missing")}, found, sandboxExistenceUnknown},
		"no directory":                           {netnsDir{}, found, sandboxExistenceUnknown},
		"the directory, if it was not found":     {d, "", sandboxExistenceUnknown},
		"the directory, if it cannot be read so": {d, "cni-1", sandboxExistenceUnknown},
	} {
		if got := test.dir.existenceOfSandbox(test.found); got != test.want {
			t.Errorf("%s: %v, want %v", claim, got, test.want)
		}
	}
}

func TestNoSandboxSurvivesABoot(t *testing.T) {
	before := netnsDir{path: t.TempDir(), boot: readBootID()}
	if before.boot == "" || before.boot != readBootID() {
		t.Fatalf("the boot is %q, and then %q", before.boot, readBootID())
	}
	found := before.netnsFileID(nameIn(t, before.path, "cni-1"))
	withoutBoot := netnsDir{path: before.path}.netnsFileID(filepath.Join(before.path, "cni-1"))
	for claim, test := range map[string]struct {
		dir   netnsDir
		found string
		want  sandboxExistence
	}{
		"the same boot":                      {before, found, sandboxPresent},
		"another directory in the same boot": {netnsDir{t.TempDir(), before.boot}, found, sandboxExistenceUnknown},
		"the next boot":                      {netnsDir{t.TempDir(), "next"}, found, sandboxGone},
		"a name that is there goes first":    {netnsDir{before.path, "next"}, found, sandboxPresent},
		"an agent that knows no boot":        {netnsDir{path: t.TempDir()}, found, sandboxExistenceUnknown},
		"an ID without a boot":               {netnsDir{t.TempDir(), "next"}, withoutBoot, sandboxExistenceUnknown},
	} {
		if got := test.dir.existenceOfSandbox(test.found); got != test.want {
			t.Errorf("%s: %v, want %v", claim, got, test.want)
		}
	}
	if filepath.Clean(found) != withoutBoot {
		t.Errorf("after a rollback, %q does not lead to the file of %q", found, withoutBoot)
	}
}

func TestSandboxElsewhereIsNotFound(t *testing.T) {
	d := netnsDir{path: t.TempDir()}
	nameIn(t, d.path, "net")
	for _, path := range []string{"", "/proc/42/ns/net", filepath.Join(d.path, "missing"), filepath.Join(t.TempDir(), "net"), d.path} {
		if found := d.netnsFileID(path); found != "" {
			t.Errorf("%q is found as %q", path, found)
		}
	}
	if found := (netnsDir{}).netnsFileID("net"); found != "" {
		t.Errorf("without a directory a sandbox is found as %q", found)
	}
}

func TestPodIsWithoutSandboxOnlyIfEachIsSeenToBeGone(t *testing.T) {
	d := netnsDir{path: t.TempDir()}
	there, past := d.netnsFileID(nameIn(t, d.path, "there")), ""
	path := nameIn(t, d.path, "past")
	past = d.netnsFileID(path)
	removeName(t, path)
	entry := func(netns map[string]string, container string, others ...string) lessee.Entry {
		return lessee.Entry{State: lessee.Assigned, Container: container, Others: others, Netns: netns}
	}
	for claim, test := range map[string]struct {
		entries []lessee.Entry
		over    bool
		left    int
	}{
		"one that is gone":                     {[]lessee.Entry{entry(map[string]string{"a": past}, "a")}, true, 0},
		"one that is gone and one that is not": {[]lessee.Entry{entry(map[string]string{"a": past, "b": there}, "a", "b")}, false, 1},
		"one with two interfaces":              {[]lessee.Entry{entry(map[string]string{"b": there}, "b"), entry(map[string]string{"b": there}, "b")}, false, 1},
		"one that was not seen":                {[]lessee.Entry{entry(map[string]string{"a": past}, "a", "b")}, false, 0},
		"an address that waits for its ADD":    {[]lessee.Entry{entry(map[string]string{"a": past}, "a"), entry(nil, "")}, false, 0},
		"one from before the journal was lost": {[]lessee.Entry{entry(nil, lessee.UnknownSandbox)}, false, 0},
	} {
		if seen := d.groupSandboxesByExistence(test.entries); seen.allGone() != test.over || len(seen.present) != test.left {
			t.Errorf("%s: %+v, want it over: %t, and %d left", claim, seen, test.over, test.left)
		}
	}
}

// Multus leaves out attachments whose file it cannot read.
func TestSandboxThatIsThereKeepsItsAddressWhateverAGCSays(t *testing.T) {
	s := startServer(t)
	a := s.readyAgentAt(t, "collected", newTestTime())
	a.netns = netnsDir{path: t.TempDir()}
	s.pool(t, a, "collected", v2beta1.IPPoolSpec{Subnet: "10.47.0.0/16", IPs: v2beta1.Ranges{"10.47.1.0-10.47.1.9"}})
	pod := s.podWith(t, "collected", "collected", map[string]string{selection.PoolAnnotation: `{"ipv4":["collected"]}`})
	path := nameIn(t, a.netns.path, "cni-1")
	at := cni.Attachment{ContainerID: "c1", Interface: "eth0", Pod: cni.Pod{Namespace: pod.Namespace, Name: pod.Name, UID: string(pod.UID)}}
	q := &cni.AddRequest{Attachment: at, Network: "lan", Netns: path}
	if _, err := a.handleCNIAdd(t.Context(), q); err != nil {
		t.Fatal(err)
	}
	for _, want := range []int{1, 0} {
		if _, err := a.handleCNIGC(t.Context(), &cni.GCRequest{Network: q.Network}); err != nil {
			t.Fatal(err)
		}
		assigned := slices.DeleteFunc(a.lessee.Entries(), func(e lessee.Entry) bool { return e.State != lessee.Assigned })
		if len(assigned) != want {
			t.Errorf("%d addresses are assigned, want %d", len(assigned), want)
		}
		if want == 1 {
			removeName(t, path)
		}
	}
}
