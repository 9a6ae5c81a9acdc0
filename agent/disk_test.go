package agent

import (
	"bytes"
	"errors"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/holdfast-ipam/holdfast/cni"
	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
	"github.com/holdfast-ipam/holdfast/lease/leasetest"
	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

func TestAgentWithAFullDiskIsNotReadyAndSaysSoOnce(t *testing.T) {
	s := startServer(t)
	s.node(t, "full")
	var isFull atomic.Bool
	a := s.agentWith(t, "full", newTestTime(), leasetest.NewDisk(func(leasetest.DiskWrite) leasetest.DiskFault {
		if isFull.Load() {
			return leasetest.Unsynced
		}
		return leasetest.Synced
	}))
	for _, informer := range a.requiredInformers() {
		follow(t, informer)
	}
	learn(t, a)
	beat(t, a)
	s.pool(t, a, "full", v2beta1.IPPoolSpec{Subnet: "10.48.0.0/16", IPs: v2beta1.Ranges{"10.48.1.0-10.48.1.9"}})
	asks := map[string]string{selection.PoolAnnotation: `{"ipv4":["full"]}`}
	pod := s.podWith(t, "full", "before", asks)
	if _, err := attempt(t.Context(), a, pod, "c1", "eth0"); err != nil {
		t.Fatal(err)
	}
	var log bytes.Buffer
	a.Log = slog.New(slog.NewTextHandler(&log, nil))
	checks := func() {
		t.Helper()
		for range 3 {
			if err := errors.Join(a.disk.check(t.Context()), a.leaseLoop.reconcile(t.Context()), a.leaks.check(t.Context())); err != nil {
				t.Error(err)
			}
		}
	}

	isFull.Store(true)
	checks()
	if status := a.cniStatus(); status.Ready || !strings.Contains(status.Reason, "the journal cannot be written") {
		t.Errorf("before any request, the status is %+v", status)
	}
	sendDELs(t, a, pod, "c1", "eth0")
	if _, err := a.handleCNIGC(t.Context(), &cni.GCRequest{Network: "lan"}); err != nil {
		t.Errorf("GC: %v", err)
	}
	if _, err := attempt(t.Context(), a, s.podWith(t, "full", "during", asks), "c2", "eth0"); !errors.Is(err, lessee.ErrUnwritable) {
		t.Errorf("ADD: %v", err)
	}
	checks()
	isFull.Store(false)
	checks()
	if err := a.checkReadyToAssign(); err != nil || strings.Count(log.String(), "\n") != 2 {
		t.Errorf("with room again: %v, and the log has\n%s", err, &log)
	}
	if events := recordedEvents(a); len(events) != 1 || !strings.Contains(events[0], "JournalUnwritable") {
		t.Errorf("the events are %q", events)
	}
}
