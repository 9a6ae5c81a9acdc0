package agent

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strconv"
	"strings"
	"testing"
	"time"

	"k8s.io/client-go/rest"

	"github.com/holdfast-ipam/holdfast/agent/internal/endpoints"
	"github.com/holdfast-ipam/holdfast/cni"
	"github.com/holdfast-ipam/holdfast/internal/kube/daemon"
	"github.com/holdfast-ipam/holdfast/lease"
	"github.com/holdfast-ipam/holdfast/lease/leasetest"
	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

// starting returns an agent that does not know its node's leases yet, and has no API server.
func starting(t testing.TB) *Agent {
	t.Helper()
	return offline(t, slog.New(slog.DiscardHandler))
}

// offline is starting with a log and the entries of a journal.
func offline(t testing.TB, log *slog.Logger, entries ...lessee.Entry) *Agent {
	t.Helper()
	d := connected(t, &rest.Config{Dial: func(context.Context, string, string) (net.Conn, error) {
		return nil, errors.New("there is no API server")
	}}, daemon.Options{NodeName: "node"}, time.Now)
	d.Log = log
	a := New(d, Options{Options: d.Options}, daemon.DefaultConfig())
	disk := leasetest.NewDisk(nil).Open()
	if err := disk.Write(entries, nil); err != nil {
		t.Fatal(err)
	}
	a.node = lease.Node{Name: "node", UID: "uid"}
	if err := a.initLessee(disk, endpoints.NewQueue(t.Context())); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(a.endpoints.Queue.ShutDown)
	return a
}

func ask(a *Agent, method, path, body string) *httptest.ResponseRecorder {
	w := httptest.NewRecorder()
	a.socketHandler().ServeHTTP(w, httptest.NewRequest(method, path, strings.NewReader(body)))
	return w
}

func TestDelOfWhatIsNotThereSucceeds(t *testing.T) {
	for _, body := range []string{
		`{"containerID":"c","interface":"eth0","pod":{"namespace":"default","name":"web-0","uid":"u"}}`,
		`{"containerID":"c","interface":"eth0","pod":{}}`,
	} {
		if w := ask(starting(t), http.MethodPost, cni.PathDel, body); w.Code != http.StatusNoContent {
			t.Errorf("%s: %d %s", body, w.Code, w.Body)
		}
	}
}

func TestStatusTellsWhyAnAddWouldFail(t *testing.T) {
	w := ask(starting(t), http.MethodGet, cni.PathStatus, "")
	var s cni.Status
	if err := json.Unmarshal(w.Body.Bytes(), &s); err != nil {
		t.Fatal(err)
	}
	if s.Ready || s.Reason == "" {
		t.Errorf("status is %+v", s)
	}
}

func TestAnswerTellsItsLength(t *testing.T) {
	// By itself a server tells it of short ones only.
	for _, path := range []string{cni.PathStatus, cni.PathJournal} {
		w := ask(starting(t), http.MethodGet, path, "")
		if length := w.Header().Get("Content-Length"); length != strconv.Itoa(w.Body.Len()) {
			t.Errorf("%s answers %d bytes and says %q", path, w.Body.Len(), length)
		}
	}
}

func TestCheckOfAnAddressNobodyAssignedFails(t *testing.T) {
	w := ask(starting(t), http.MethodPost, cni.PathCheck, `{"containerID":"c","interface":"eth0","pod":{},"addresses":["10.0.0.1/16"]}`)
	var e cni.Error
	if err := json.Unmarshal(w.Body.Bytes(), &e); err != nil || w.Code == http.StatusNoContent {
		t.Fatalf("%d %s, %v", w.Code, w.Body, err)
	}
	if !strings.Contains(e.Message, "10.0.0.1") {
		t.Errorf("the message does not name the address: %q", e.Message)
	}
}

// The journal names a virtual machine's address by the machine; the log names its pod.
func TestLogNamesThePodOfAVirtualMachine(t *testing.T) {
	for name, release := range map[string]func(*Agent) error{
		"GC": func(a *Agent) error {
			_, err := a.handleCNIGC(t.Context(), &cni.GCRequest{Network: "net"})
			return err
		},
		"a pod that is gone": func(a *Agent) error { a.leaks.reportReleased(a.lessee.ReleasePod("u")); return nil },
	} {
		var log bytes.Buffer
		a := offline(t, slog.New(slog.NewJSONHandler(&log, nil)), lessee.Entry{
			Addr: netip.MustParseAddr("10.0.0.1"), State: lessee.Assigned, Container: "c", Network: "net",
			Owner: lessee.Owner{PodUID: "u", Interface: "eth0"}, Namespace: "default",
			Pod: "db", Kind: "VirtualMachineInstance", Bearer: "virt-launcher-db-x7k2p", Sticky: true,
		})
		if err := release(a); err != nil {
			t.Fatal(err)
		}
		// The release has the keys of the assignment, and is logged once the agent knows that the pod has ended.
		var line struct{ Pod, Address string }
		if err := json.Unmarshal(log.Bytes(), &line); err != nil || line.Pod != "virt-launcher-db-x7k2p" || line.Address != "10.0.0.1" {
			t.Errorf("%s: the log says %s (%v)", name, &log, err)
		}
		if pod := a.endpoints.PodNameForQueueKey("default/db"); pod != "default/virt-launcher-db-x7k2p" {
			t.Errorf("%s: the endpoint's log names pod %s", name, pod)
		}
	}
}

// FuzzSocket: whatever comes over the socket is answered with nothing, a
// result, or an Error that says something; an agent is not to be brought down
// by a plugin of another version.
func FuzzSocket(f *testing.F) {
	paths := []string{cni.PathDel, cni.PathCheck, cni.PathGC, cni.PathConflict, cni.PathCoordination}
	for i := range paths {
		f.Add(i, `{"containerID":"c","interface":"eth0","pod":{"namespace":"default","name":"web-0","uid":"u"}}`)
		f.Add(i, `{"network":"net","valid":[{"containerID":"c","interface":"eth0"}],"addresses":["10.0.0.1/16","fd00::1/64"]}`)
		f.Add(i, `{"addresses":[""]}`)
		f.Add(i, `[]`)
		f.Add(i, "\x00")
	}
	a := starting(f)
	f.Fuzz(func(t *testing.T, path int, body string) {
		w := ask(a, http.MethodPost, paths[uint(path)%uint(len(paths))], body)
		if w.Code == http.StatusNoContent {
			return
		}
		var e cni.Error
		if err := json.Unmarshal(w.Body.Bytes(), &e); err != nil || e.Code == 0 || e.Message == "" {
			t.Errorf("%d %s, %v", w.Code, w.Body, err)
		}
	})
}
