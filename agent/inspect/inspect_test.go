package inspect

import (
	"encoding/json"
	"net"
	"net/http"
	"net/netip"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/holdfast-ipam/holdfast/cni"
	"github.com/holdfast-ipam/holdfast/lease/leasetest"
	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

// printed returns the lines of the table for a journal, each cell once, by way
// of a socket. Some time has passed between the entries and the look at them.
func printed(t *testing.T, passed time.Duration, entries ...lessee.Entry) (lines []string) {
	t.Helper()
	disk := leasetest.NewDisk(nil).Open()
	if err := disk.Write(entries, nil); err != nil {
		t.Fatal(err)
	}
	l, err := lessee.New(lessee.Config{Disk: disk, Now: time.Now, CoolDown: 5 * time.Second})
	if err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(t.TempDir(), "socket")
	socket, err := net.Listen("unix", path)
	if err != nil {
		t.Fatal(err)
	}
	server := &http.Server{ReadHeaderTimeout: time.Second, Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if err := json.NewEncoder(w).Encode(Entries(l)); err != nil || r.URL.Path != cni.PathJournal {
			t.Errorf("%s: %v", r.URL, err)
		}
	})}
	go func() { _ = server.Serve(socket) }() // until it is closed
	t.Cleanup(func() { _ = server.Close() })
	var out strings.Builder
	if err := Journal(t.Context(), path, false, began().Add(passed), &out); err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(out.String()) {
		cells := slices.DeleteFunc(strings.Split(strings.TrimSpace(line), "  "), func(s string) bool { return s == "" })
		for i := range cells {
			cells[i] = strings.TrimSpace(cells[i])
		}
		lines = append(lines, strings.Join(cells, "|"))
	}
	return lines[1:] // without the header
}

func began() time.Time { return time.Date(2026, 12, 20, 5, 0, 0, 0, time.UTC) }

func entry(state lessee.State, since time.Time) lessee.Entry {
	return lessee.Entry{
		Addr: netip.MustParseAddr("10.6.0.1"), State: state, Since: since, Namespace: "default", Pod: "web",
		Owner: lessee.Owner{PodUID: "u", Interface: "eth0"},
	}
}

func TestAgeIsTheStatesAndNeverNegative(t *testing.T) {
	long := entry(lessee.Cooling, began().Add(10*time.Minute-5*time.Second))
	recorded := long
	recorded.Began = began()
	conflict := recorded
	conflict.Owner.PodUID, conflict.Container = "", "c"
	for name, test := range map[string]struct {
		entry lessee.Entry
		want  string
	}{
		"a long rest":                        {recorded, "10.6.0.1|cooling|default/web|eth0|false|4s|-|free in 9m56s"},
		"a long rest after an IP conflict":   {conflict, "10.6.0.1|cooling|default/web|eth0|false|4s|c|in use outside the cluster, free in 9m56s"},
		"one whose beginning is not on disk": {long, "10.6.0.1|cooling|default/web|eth0|false|-|-|free in 9m56s"},
		"a state that lasts":                 {entry(lessee.Retained, began()), "10.6.0.1|retained|default/web|eth0|false|4s|-"},
		"a clock that was set back":          {entry(lessee.Retained, began().Add(time.Hour)), "10.6.0.1|retained|default/web|eth0|false|-|-"},
	} {
		if diff := cmp.Diff([]string{test.want}, printed(t, 4*time.Second, test.entry)); diff != "" {
			t.Errorf("%s (-want +got):\n%s", name, diff)
		}
	}
}

func TestPodOfAVirtualMachineIsShownAsItsPod(t *testing.T) {
	e := entry(lessee.Assigned, began())
	e.Container, e.Sticky, e.Kind, e.Pod, e.Bearer = "c", true, "VirtualMachineInstance", "db", "virt-launcher-db-x7k2p"
	ahead := e // taken over before its pod is answered
	ahead.Addr, ahead.State, ahead.Container, ahead.Bearer = ahead.Addr.Next(), lessee.Retained, "", ""
	want := []string{
		"10.6.0.1|assigned|default/virt-launcher-db-x7k2p|eth0|true|0s|c|VirtualMachineInstance db",
		"10.6.0.2|retained|-|eth0|true|0s|-|VirtualMachineInstance db",
	}
	if diff := cmp.Diff(want, printed(t, 0, e, ahead)); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
}
