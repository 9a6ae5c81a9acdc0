package cniconf

import (
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

const (
	multus = `{"cniVersion":"0.3.1","name":"multus-cni-network","type":"multus","kubeconfig":"/k"}`
	list   = `{"cniVersion":"1.0.0","name":"holdfast","plugins":[{"type":"ptp","mtu":1400},{"type":"portmap"}]}`
	mesh   = `{"type":"istio-cni","name":"istio-cni","log_level":"info"}`
)

// typesIn returns the types of the plugins of a configuration.
func typesIn(t *testing.T, conf []byte) (names []string) {
	t.Helper()
	decoded, err := Decode(conf)
	if err != nil {
		t.Fatalf("%s: %v", conf, err)
	}
	for _, name := range pluginTypes(pluginsOf(decoded)) {
		names = append(names, name.(string))
	}
	return names
}

// The lists are what insertCNIConfigMap of Istio's cni/pkg/install and inject of Linkerd's internal/cni make of Multus'
// configuration.
func TestPluginsOfOthersStayBehindMultus(t *testing.T) {
	for _, test := range []struct {
		claim, found string
		want         []string
		stays        bool
	}{
		{"there is no file", "", []string{"multus"}, false},
		{"the file is cut off", multus[:20], []string{"multus"}, false},
		{"the file is right, and written in another way", " " + multus, []string{"multus"}, true},
		{"the file has old settings", strings.Replace(multus, "/k", "/old", 1), []string{"multus"}, false},
		{"Istio has made a list of it", `{"cniVersion":"0.3.1","name":"multus-cni-network","plugins":[{"name":"multus-cni-network","type":"multus","kubeconfig":"/k"},` + mesh + `]}`,
			[]string{"multus", "istio-cni"}, true},
		{"Linkerd has made a list of it", `{"name":"k8s-pod-network","cniVersion":"0.3.0","plugins":[{"type":"multus","name":"multus-cni-network","kubeconfig":"/k"},{"type":"linkerd-cni"}]}`,
			[]string{"multus", "linkerd-cni"}, true},
		{"the list has old settings", `{"name":"n","plugins":[{"type":"multus","kubeconfig":"/old"},` + mesh + `]}`, []string{"multus", "istio-cni"}, false},
		{"Multus was thick before", `{"name":"n","plugins":[{"type":"multus-shim"},` + mesh + `]}`, []string{"multus", "istio-cni"}, false},
		{"the mesh was removed", `{"cniVersion":"0.3.1","name":"n","plugins":[{"type":"multus","kubeconfig":"/k"}]}`, []string{"multus"}, false},
	} {
		got, err := mergeThirdPartyPlugins([]byte(multus), []byte(test.found), isMultusPlugin)
		if err != nil {
			t.Errorf("%s: %v", test.claim, err)
			continue
		}
		if names := typesIn(t, got); !slices.Equal(names, test.want) {
			t.Errorf("%s: %s, want %q", test.claim, got, test.want)
		}
		if stays := string(got) == test.found; stays != test.stays {
			t.Errorf("%s: the content stays: %t, want %t", test.claim, stays, test.stays)
		}
		if again, err := mergeThirdPartyPlugins([]byte(multus), got, isMultusPlugin); err != nil || string(again) != string(got) {
			t.Errorf("%s: the second time, %s became %s, %v", test.claim, got, again, err)
		}
	}
}

func TestSettingsOfAMeshStayAsTheyAre(t *testing.T) {
	got, err := mergeThirdPartyPlugins([]byte(multus), []byte(`{"name":"n","plugins":[`+mesh+`]}`), isMultusPlugin)
	if err != nil {
		t.Fatal(err)
	}
	var merged struct{ Plugins []json.RawMessage }
	if err := json.Unmarshal(got, &merged); err != nil || len(merged.Plugins) != 2 {
		t.Fatalf("%s, %v", got, err)
	}
	if is, _ := Decode(merged.Plugins[1]); is["name"] != "istio-cni" || is["log_level"] != "info" {
		t.Errorf("the plugin of the mesh is %s, want %s", merged.Plugins[1], mesh)
	}
}

func keep(t *testing.T, path, content string) []byte {
	t.Helper()
	if _, err := EnsureConfList(path, []byte(content)); err != nil {
		t.Fatal(err)
	}
	got, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return got
}

func TestListLosesItsOwnOldPluginsAndNoOthers(t *testing.T) {
	path := filepath.Join(t.TempDir(), "10-holdfast.conflist")
	got := keep(t, path, list)
	write(t, path, strings.Replace(string(got), `"plugins": [`, `"plugins": [`+mesh+`,`, 1))
	if got := typesIn(t, keep(t, path, strings.Replace(list, `{"type":"ptp","mtu":1400}`, `{"type":"macvlan"}`, 1))); !slices.Equal(got, []string{"macvlan", "portmap", "istio-cni"}) {
		t.Errorf("after an upgrade, the list has %q", got)
	}
	// A list that another program has written does not say which plugins are Holdfast's.
	write(t, path, `{"name":"holdfast","plugins":[{"type":"ptp"},{"type":"tuning"}]}`)
	if got := typesIn(t, keep(t, path, list)); !slices.Equal(got, []string{"ptp", "portmap"}) {
		t.Errorf("after another program has overwritten it, the list has %q", got)
	}
}

func write(t *testing.T, path, text string) {
	t.Helper()
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

func TestLostAndChangedListIsRestored(t *testing.T) {
	dir := t.TempDir()
	path, others := filepath.Join(dir, "10-holdfast.conflist"), filepath.Join(dir, "05-other.conflist")
	was := keep(t, path, list)
	write(t, others, `{"name":"other","plugins":[{"type":"bridge"}]}`)
	d, err := OpenDirectory(dir, "")
	if err != nil {
		t.Fatal(err)
	}
	if restored, err := d.RestoreConfLists(); len(restored) > 0 || err != nil {
		t.Errorf("restored %q, %v, though nothing was wrong", restored, err)
	}
	if err := os.Remove(others); err != nil {
		t.Fatal(err)
	}
	for change, wrong := range map[string]func() error{
		"removed":     func() error { return os.Remove(path) },
		"overwritten": func() error { return os.WriteFile(path, []byte(`{"name":"x","plugins":[{"type":"bridge"}]}`), 0o600) },
	} {
		if err := wrong(); err != nil {
			t.Fatal(err)
		}
		restored, err := d.RestoreConfLists()
		if got, _ := os.ReadFile(path); !slices.Equal(restored, []string{"10-holdfast.conflist"}) || err != nil || string(got) != string(was) {
			t.Errorf("%s: restored %q, %v: %s", change, restored, err, got)
		}
	}
	if _, err := os.Stat(others); err == nil {
		t.Error("a list of another program is back")
	}
}

// With cni.exclusive, cleanupOtherCNI of Cilium's daemon/cmd/cni renames the files of others.
func TestFileThatCiliumMovesAwayIsReportedAndNotFoughtFor(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, "10-holdfast.conflist")
	keep(t, path, list)
	d, err := OpenDirectory(dir, "")
	if err != nil {
		t.Fatal(err)
	}
	if text := d.CiliumRenameWarning(); text != "" {
		t.Errorf("nothing was moved: %s", text)
	}
	if err := os.Rename(path, path+ciliumBackupSuffix); err != nil {
		t.Fatal(err)
	}
	if restored, err := d.RestoreConfLists(); len(restored) > 0 || err != nil {
		t.Errorf("restored %q, %v", restored, err)
	}
	if text := d.CiliumRenameWarning(); !strings.Contains(text, path) || !strings.Contains(text, "cni.exclusive=false") {
		t.Errorf("the report is %q", text)
	}
}

func TestConfigurationThatCannotBeRepairedIsNamed(t *testing.T) {
	const (
		provider = `{"name":"p","plugins":[{"type":"calico"}]}`
		meshed   = `{"name":"p","plugins":[{"type":"calico"},` + mesh + `]}`
		own      = `{"name":"holdfast","holdfast.dev/file":"10-holdfast.conflist","holdfast.dev/plugins":["ptp"],"plugins":[{"type":"ptp"}]}`
	)
	for _, test := range []struct {
		claim     string
		files     map[string]string
		hasBinary bool
		want      string
	}{
		{"Holdfast has no file", map[string]string{"10-calico.conflist": meshed}, false, ""},
		{"all is well", map[string]string{"00-multus.conf": multus, "10-calico.conflist": provider}, false, ""},
		{"a separate Multus calls Holdfast's list", map[string]string{"00-multus.conf": multus, "10-holdfast.conflist": own}, false, ""},
		{"a file sorts before Multus'", map[string]string{"00-calico.conflist": provider, "00-multus.conf": multus}, false,
			"uses the CNI configuration 00-calico.conflist and ignores 00-multus.conf"},
		{"a file sorts before Holdfast's", map[string]string{"10-calico.conflist": provider, "10-holdfast.conflist": own}, false,
			"ignores 10-holdfast.conflist"},
		{"a separate Multus lacks the mesh", map[string]string{"00-multus.conf": multus, "10-calico.conflist": meshed}, true,
			"pods can start outside the mesh"},
		{"a separate Multus has the mesh twice",
			map[string]string{"00-multus.conflist": `{"plugins":[{"type":"multus","delegates":[` + meshed + `]},` + mesh + `]}`}, true, "twice"},
		{"the mesh's binary is elsewhere", map[string]string{"00-multus.conf": multus, "10-calico.conflist": meshed}, false,
			"not in global.cniBinHostPath"},
		{"the mesh's file was removed", map[string]string{"10-holdfast.conflist": own}, true, "no CNI configuration names the plugin istio-cni"},
	} {
		dir, binDir := t.TempDir(), t.TempDir()
		for name, content := range test.files {
			write(t, filepath.Join(dir, name), content)
		}
		if test.hasBinary {
			write(t, filepath.Join(binDir, "istio-cni"), "binary")
		}
		d, err := OpenDirectory(dir, binDir)
		if err != nil {
			t.Fatal(err)
		}
		if got := d.Warning(); !strings.Contains(got, test.want) || (got == "") != (test.want == "") {
			t.Errorf("%s: the warning is %q, want %q", test.claim, got, test.want)
		}
	}
}

func TestOnlyLastingWarningsAreReported(t *testing.T) {
	var filter WarningFilter
	var reported []string
	for _, warning := range []string{"brief", "brief", "", "lasting", "lasting", "lasting", "lasting", "", "", ""} {
		if lasting, isNew := filter.Filter(warning); isNew {
			reported = append(reported, lasting)
		}
	}
	if !slices.Equal(reported, []string{"lasting"}) {
		t.Errorf("reported %q", reported)
	}
}
