package agent

import (
	"net/netip"
	"testing"
	"time"

	"github.com/holdfast-ipam/holdfast/cni"
	"github.com/holdfast-ipam/holdfast/internal/kube/daemon"
	"github.com/holdfast-ipam/holdfast/internal/network/nodenet"
	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

func TestProbeIsLongOnlyWhereAnotherHolderIsLikely(t *testing.T) {
	now, used := time.Now(), netip.MustParseAddr("10.0.0.1")
	byDefault := func(*daemon.Config) {}
	for name, c := range map[string]struct {
		configure func(*daemon.Config)
		entry     lessee.Entry
		want      cni.Probe
	}{
		"any address":                       {byDefault, lessee.Entry{Origin: lessee.OriginPicked}, cni.ProbeQuick},
		"a kept address":                    {byDefault, lessee.Entry{Sticky: true}, cni.ProbeQuick},
		"the static address of each pod":    {byDefault, lessee.Entry{Origin: lessee.OriginNamed}, cni.ProbeQuick},
		"a static address at its first use": {byDefault, lessee.Entry{Sticky: true, Origin: lessee.OriginNamed}, cni.ProbeLong},
		"an address that has had a holder":  {byDefault, lessee.Entry{Addr: used}, cni.ProbeLong},
		"a pod that has met a holder":       {byDefault, lessee.Entry{Owner: lessee.Owner{PodUID: "met"}}, cni.ProbeLong},
		"a pod that met one long ago":       {byDefault, lessee.Entry{Owner: lessee.Owner{PodUID: "once"}}, cni.ProbeQuick},
		"with detection on":                 {func(c *daemon.Config) { c.EnableIPConflictDetection, c.ProbeAddresses = true, false }, lessee.Entry{}, cni.ProbeRequired},
		"with the probes off":               {func(c *daemon.Config) { c.ProbeAddresses = false }, lessee.Entry{Addr: used}, ""},
	} {
		a := &Agent{Daemon: &daemon.Daemon{Now: func() time.Time { return now }}, config: daemon.DefaultConfig()}
		c.configure(&a.config)
		a.recentConflicts.note("once", nil, now.Add(-conflictMemory-time.Second))
		a.recentConflicts.note("met", []netip.Addr{used}, now.Add(-time.Minute))
		if got := a.probeFor(&c.entry); got != c.want {
			t.Errorf("%s: the probe is %q, want %q", name, got, c.want)
		}
	}
}

func TestLastingConflictIsCountedOnceAndItsEventRepeated(t *testing.T) {
	var r runningConflicts
	began, conflict := time.Now(), []nodenet.Conflict{{MAC: "02:00:00:00:00:01"}}
	for _, step := range []struct {
		after          time.Duration
		reported       []nodenet.Conflict
		fresh, lasting int
	}{
		{0, conflict, 1, 0},
		{time.Minute, conflict, 0, 0},
		{conflictEventPeriod, conflict, 0, 1},
		{conflictEventPeriod + time.Minute, nil, 0, 0},
		{conflictEventPeriod + 2*time.Minute, conflict, 1, 0},
	} {
		if fresh, lasting := r.update(step.reported, began.Add(step.after)); len(fresh) != step.fresh || len(lasting) != step.lasting {
			t.Errorf("after %s, %v are new and %v due again; want %d and %d", step.after, fresh, lasting, step.fresh, step.lasting)
		}
	}
}
