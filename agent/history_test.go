package agent

import (
	"bytes"
	"encoding/json"
	"log/slog"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/holdfast-ipam/holdfast/agent/inspect"
	"github.com/holdfast-ipam/holdfast/cni"
	"github.com/holdfast-ipam/holdfast/internal/ipam/assignment"
	"github.com/holdfast-ipam/holdfast/lease/leasetest"
)

func (l *life) historyOf(t *testing.T, addr netip.Addr) []assignment.Record {
	t.Helper()
	var h assignment.NodeHistory
	if err := json.Unmarshal(ask(l.Agent, http.MethodGet, inspect.PathHistory+"?address="+addr.String(), "").Body.Bytes(), &h); err != nil {
		t.Fatal(err)
	}
	return h.Records
}

func TestEachPathOfAReleaseNamesItsReason(t *testing.T) {
	s := startServer(t)
	s.node(t, "releases")
	l := s.begin(t, "releases", leasetest.NewDisk(nil))
	l.netns = netnsDir{path: t.TempDir()}
	l.leaks.netns = l.netns
	for reason, release := range map[assignment.Reason]func(*corev1.Pod, netip.Addr) error{
		assignment.ByDel: func(pod *corev1.Pod, _ netip.Addr) error {
			_, err := l.handleCNIDel(t.Context(), &cni.DelRequest{Attachment: l.sandbox(pod)})
			return err
		},
		assignment.ByGC: func(*corev1.Pod, netip.Addr) error {
			_, err := l.handleCNIGC(t.Context(), &cni.GCRequest{Network: "net"})
			return err
		},
		assignment.ByLeakCheck: func(*corev1.Pod, netip.Addr) error { return l.leaks.check(t.Context()) },
		assignment.ByCommand: func(_ *corev1.Pod, addr netip.Addr) error {
			_, err := l.handleManualAddressRelease(t.Context(), &cni.ReleaseRequest{Address: addr})
			return err
		},
		assignment.ByConflict: func(pod *corev1.Pod, addr netip.Addr) error {
			_, err := l.handleIPConflictReport(t.Context(), &cni.ConflictRequest{
				Attachment: l.sandbox(pod), Conflicts: []cni.Conflict{{Address: addr, MAC: "02:00:00:00:00:38"}},
			})
			return err
		},
	} {
		l.clock.pass(time.Minute) // The writer of endpoints waits for the end of a burst.
		pod := l.bear(t, "releases-"+string(reason), false)
		addr, netns := l.giveSeen(t, pod, "10.154.0.1-10.154.0.9")
		l.vanish(t, pod.Name)
		removeName(t, netns)
		if err := release(pod, addr); err != nil {
			t.Fatal(err)
		}
		got := slices.DeleteFunc(l.historyOf(t, addr), func(r assignment.Record) bool { return r.PodUID != string(pod.UID) })
		if len(got) != 1 || got[0].Reason != reason || got[0].Owner != "Pod/"+pod.Name {
			t.Errorf("%s: the history is %+v", reason, got)
		}
	}
}

func TestRestartedSandboxContinuesTheAssignment(t *testing.T) {
	s := startServer(t)
	s.node(t, "continues")
	l := s.begin(t, "continues", leasetest.NewDisk(nil))
	for name, sticky := range map[string]bool{"continues-0": true, "continues-front": false} {
		pod := l.bear(t, name, sticky)
		addr := l.give(t, pod, "10.154.1.1-10.154.1.9")
		sendDELs(t, l.Agent, pod, l.sandbox(pod).ContainerID, "eth0")
		l.give(t, pod, "10.154.1.1-10.154.1.9")
		if got := l.historyOf(t, addr); len(got) != 1 || !got[0].Until.IsZero() {
			t.Errorf("%s: the history is %+v, want one open assignment", name, got)
		}
	}
}

func TestLineOfADualStackRequestHasNoKeyTwice(t *testing.T) {
	var log bytes.Buffer
	a := offline(t, slog.New(slog.NewJSONHandler(&log, nil)))
	four, six := netip.MustParsePrefix("10.6.0.2/16"), netip.MustParsePrefix("fd00::2/64")
	a.logRequest(t.Context(), cni.PathAdd, &cni.AddRequest{}, &cni.AddResult{Addresses: []cni.Address{{Prefix: four, Pool: "a"}, {Prefix: six, Pool: "b"}}}, nil, 0)
	a.logRequest(t.Context(), cni.PathConflict, &cni.ConflictRequest{Conflicts: []cni.Conflict{{Address: four.Addr()}, {Address: six.Addr()}}}, nil, nil, 0)
	lines := slices.Collect(strings.Lines(log.String()))
	if strings.Count(log.String(), `"address"`) != 2 || !strings.Contains(lines[0], `"address":"10.6.0.2/16,fd00::2/64","pool":"a,b"`) {
		t.Errorf("the log is\n%s", &log)
	}
}
