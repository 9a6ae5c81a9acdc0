package install

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/google/go-cmp/cmp"
)

// pluginNode is an image's directory of reference plugins, and a node's.
type pluginNode struct{ image, node string }

func (p pluginNode) installs(t *testing.T, release string, want ...string) {
	t.Helper()
	for _, name := range []string{"macvlan", "portmap", "ptp"} {
		write(t, filepath.Join(p.image, name), name+" of "+release)
	}
	written, err := CopyReferencePlugins(p.image, p.node)
	if diff := cmp.Diff(want, written); err != nil || diff != "" {
		t.Fatalf("%v, -want +written:\n%s", err, diff)
	}
}

func hasContent(t *testing.T, path, want string) {
	t.Helper()
	if got, err := os.ReadFile(path); err != nil || string(got) != want {
		t.Errorf("%s has %.80q, %v, want %.80q", path, got, err, want)
	}
}

func TestReferencePluginsReplaceOnlyHoldfastsOwnFiles(t *testing.T) {
	p := pluginNode{t.TempDir(), t.TempDir()}
	write(t, filepath.Join(p.node, "ptp"), "of the distribution")
	if err := os.Symlink("/snap/microk8s/current/opt/cni/bin/portmap", filepath.Join(p.node, "portmap")); err != nil {
		t.Fatal(err)
	}
	macvlan := filepath.Join(p.node, "macvlan")
	p.installs(t, "1", "macvlan")
	if info, err := os.Stat(macvlan); err != nil || info.Mode() != 0o755 {
		t.Errorf("macvlan is %v, %v", info, err)
	}
	p.installs(t, "1")
	p.installs(t, "2", "macvlan")
	p.installs(t, "1", "macvlan")
	hasContent(t, macvlan, "macvlan of 1")

	write(t, macvlan, "of a later package")
	p.installs(t, "3")
	hasContent(t, macvlan, "of a later package")
	hasContent(t, filepath.Join(p.node, "ptp"), "of the distribution")
	if missing := MissingOptionalPlugins(p.node); !cmp.Equal(missing, []string{"bandwidth"}) {
		t.Errorf("%q count as missing, and portmap is a link", missing)
	}
}

func TestDamagedRecordOfPluginsReplacesNothing(t *testing.T) {
	for _, record := range []string{"null", "{", `{"macvlan": [""]}`} {
		p := pluginNode{t.TempDir(), t.TempDir()}
		write(t, filepath.Join(p.node, "macvlan"), "of someone")
		write(t, filepath.Join(p.node, installedPluginsName), record)
		p.installs(t, "1", "portmap", "ptp")
	}
}
