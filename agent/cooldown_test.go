package agent

import (
	"context"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/cni"
	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/agentapi"
	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
	"github.com/holdfast-ipam/holdfast/internal/kube/daemon"
	"github.com/holdfast-ipam/holdfast/lease/leasetest"
	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

func TestAddressOfAScarcePoolRestsUntilItsSandboxIsGone(t *testing.T) {
	d := netnsDir{path: t.TempDir()}
	path := nameIn(t, d.path, "past")
	past := d.netnsFileID(path)
	removeName(t, path)
	there := d.netnsFileID(nameIn(t, d.path, "there"))
	shown := cacheOf[*corev1.Pod](t)
	deleting := metav1.Now()
	shown.add(&corev1.Pod{Namespace: "default", Name: "lives", UID: "u"})
	shown.add(&corev1.Pod{Namespace: "default", Name: "ends", UID: "u", DeletionTimestamp: &deleting})
	scarce, rich := pool(t, 0, "10.0.0.0-10.0.0.9"), pool(t, 1, "10.0.0.0-10.0.0.9")
	began := time.Unix(1000, 0)
	entry := func(pod string, netns ...string) lessee.Entry {
		e := lessee.Entry{Addr: addrs("10.0.0.1")[0], State: lessee.Cooling, Since: began, Began: began, Namespace: "default", Pod: pod, Owner: lessee.Owner{PodUID: "u"}}
		e.Netns = map[string]string{}
		for _, found := range netns {
			e.Netns["sandbox of "+found] = found
			e.Enter(lessee.PhaseAwaitingSandbox)
		}
		return e
	}
	kept := entry("ends", past)
	kept.Enter(lessee.PhaseCooling)
	long := daemon.DefaultConfig()
	long.CoolDown.Duration += time.Second
	for claim, test := range map[string]struct {
		entry  lessee.Entry
		recent lessee.Pool
		config daemon.Config
		want   bool
	}{
		"its sandbox is gone":                      {entry("ends", past), scarce, daemon.DefaultConfig(), true},
		"its pod is gone too":                      {entry("missing", past), scarce, daemon.DefaultConfig(), true},
		"its sandbox is there":                     {entry("ends", there), scarce, daemon.DefaultConfig(), false},
		"one of its sandboxes is there":            {entry("ends", past, there), scarce, daemon.DefaultConfig(), false},
		"nothing tells of its sandbox":             {entry("ends"), scarce, daemon.DefaultConfig(), false},
		"its pod lives and gets another sandbox":   {entry("lives", past), scarce, daemon.DefaultConfig(), false},
		"it is kept for the pod's next try":        {kept, scarce, daemon.DefaultConfig(), false},
		"the pool has others":                      {entry("ends", past), rich, daemon.DefaultConfig(), false},
		"the administrator has it rest for longer": {entry("ends", past), scarce, long, false},
	} {
		r := newCoolDownShortener(&agentapi.Pods{Informer: shown.Informer}, d, &test.config)
		if got := len(r.entriesReusableNow([]lessee.Entry{test.entry}, []lessee.Pool{test.recent})) > 0; got != test.want {
			t.Errorf("%s: the rest is over: %t, want %t", claim, got, test.want)
		}
	}
}

// The pod that waits is on the node, and there is one address. The lease loop does not run.
func TestWaitingPodGetsTheAddressAsSoonAsTheSandboxIsGone(t *testing.T) {
	s := startServer(t)
	s.node(t, "next-one")
	l := s.begin(t, "next-one", leasetest.NewDisk(nil))
	l.netns = netnsDir{path: t.TempDir()}
	l.leaks.netns = l.netns
	l.leaseLoop.coolDownShortener.netns = l.netns
	const only = "10.97.0.1-10.97.0.1"
	first, next := l.bear(t, "next-one-leaves", false), l.bear(t, "next-one-waits", false)
	addr, netns := l.giveSeen(t, first, only)
	l.vanish(t, first.Name)
	l.stop(t, first)
	p := detailed(t, only)
	p.Name = "next-one"
	s.pool(t, l.Agent, p.Name, v2beta1.IPPoolSpec{Subnet: "10.97.0.0/16", IPs: v2beta1.Ranges{only}})
	got := make(chan []lessee.Entry, 1)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	go func() {
		pod := l.decodePod(next)
		q := &cni.AddRequest{ContainerID: "next", Interface: "eth0", Pod: cni.Pod{Namespace: next.Namespace, Name: next.Name}}
		entries, _ := l.assign(ctx, &addition{CNI: q, Pod: pod, Request: withAddressOwnerFromPod(newLeaseRequest(q), pod), In: selection.Input{
			Pod: next, Namespace: &metav1.PartialObjectMetadata{}, Interface: "eth0", Pools: l.pools, DefaultIPv4: []string{p.Name}, EnableIPv4: true,
		}})
		got <- entries
	}()
	eventually(t, func() bool { return l.demand.countWaitingPods(p.Name) == 1 }, "the pod waits")
	free := func() bool {
		return len(l.leaseLoop.coolDownShortener.entriesReusableNow(l.lessee.Entries(), []lessee.Pool{p})) > 0
	}
	if free() {
		t.Error("the address is free while there is the sandbox")
	}
	removeName(t, netns)
	if entries := <-got; len(entries) != 1 || entries[0].Addr != addr {
		t.Errorf("the pod that waits got %v, want %s", entries, addr)
	}
}
