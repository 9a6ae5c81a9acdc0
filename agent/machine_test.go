package agent

import (
	"context"
	"fmt"
	"net/netip"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/cni"
	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/controller/gc"
	"github.com/holdfast-ipam/holdfast/internal/feature/machines"
	"github.com/holdfast-ipam/holdfast/internal/kube/daemon"
	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
	"github.com/holdfast-ipam/holdfast/internal/manager"
	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
	"github.com/holdfast-ipam/holdfast/lease"
	"github.com/holdfast-ipam/holdfast/lease/leasetest"
	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

const (
	machineKind  = "VirtualMachine"
	instanceKind = "VirtualMachineInstance"
)

// TestVirtualMachines has virtual machines come, move and go on a real API
// server.
func TestVirtualMachines(t *testing.T) {
	s := serverAlone(t)
	t.Run("WithoutKubeVirtNothingWantsTheAddress", func(t *testing.T) {
		m, err := machines.OwnerKind(s.kube.Discovery().RESTClient(), true, nil).Find(t.Context(), "default", "vm", true)
		if err != nil || m.Wanted || len(m.Pods) > 0 {
			t.Errorf("%+v, %v", m, err)
		}
	})
	for _, kind := range []string{instanceKind, machineKind} {
		apitest.InstallAnyKind(t, s.config, identity.KubeVirtGroup, kind)
	}
	t.Run("WantItWhileTheyOrTheirMakersStay", func(t *testing.T) { machineIsWanted(t, s) })
	t.Run("LoseTheAddressOfANetworkThatIsTakenOut", func(t *testing.T) { machineLosesNetwork(t, s) })
	t.Run("KeepTheirAddressUntilTheyAreDeleted", func(t *testing.T) { machineLives(t, s) })
}

// path returns the URL path of a KubeVirt object, or of all objects of a kind.
func (s *realServer) path(kind, name string) string {
	return "/apis/kubevirt.io/v1/namespaces/default/" + strings.ToLower(kind) + "s/" + name
}

// machine creates a VirtualMachine or an instance. A finalizer keeps it until
// [realServer.finalize] when it is deleted.
func (s *realServer) machine(t *testing.T, kind, name string) {
	t.Helper()
	body := fmt.Sprintf(`{"apiVersion":"kubevirt.io/v1","kind":%q,"metadata":{"name":%q,"finalizers":["kubevirt.io/end"]}}`, kind, name)
	err := s.kube.Discovery().RESTClient().Post().AbsPath(s.path(kind, "")).Body([]byte(body)).
		SetHeader("Content-Type", "application/json").Do(t.Context()).Error()
	if err != nil {
		t.Fatal(err)
	}
}

func (s *realServer) deleteMachine(t *testing.T, kind, name string) {
	t.Helper()
	if err := s.kube.Discovery().RESTClient().Delete().AbsPath(s.path(kind, name)).Do(t.Context()).Error(); err != nil {
		t.Fatal(err)
	}
}

func (s *realServer) finalize(t *testing.T, kind, name string) {
	t.Helper()
	err := s.kube.Discovery().RESTClient().Patch("application/merge-patch+json").AbsPath(s.path(kind, name)).
		Body([]byte(`{"metadata":{"finalizers":null}}`)).Do(t.Context()).Error()
	if err != nil && !apierrors.IsNotFound(err) {
		t.Fatal(err)
	}
}

func machineIsWanted(t *testing.T, s *realServer) {
	find := machines.OwnerKind(s.kube.Discovery().RESTClient(), true, nil).Find
	want := func(claim string, wanted bool) {
		t.Helper()
		if m, err := find(t.Context(), "default", "wanted", true); err != nil || m.Wanted != wanted {
			t.Errorf("%s: %+v, %v, want it wanted: %t", claim, m, err, wanted)
		}
	}
	want("nothing of the name", false)
	s.machine(t, instanceKind, "wanted")
	want("an instance by itself", true)
	s.deleteMachine(t, instanceKind, "wanted")
	want("an instance that is being deleted", false)
	s.machine(t, machineKind, "wanted")
	want("an instance that is being deleted, of a machine", true)
	s.finalize(t, instanceKind, "wanted")
	want("a machine that is stopped", true)
	s.deleteMachine(t, machineKind, "wanted")
	want("a machine that is being deleted", false)
	s.machine(t, instanceKind, "wanted")
	want("an instance of a machine that is being deleted", true)
	off := machines.OwnerKind(s.kube.Discovery().RESTClient(), false, nil).Find
	if m, err := off(t.Context(), "default", "wanted", true); err != nil || m.Wanted {
		t.Errorf("with addresses held for no machine: %+v, %v", m, err)
	}
	s.deleteMachine(t, instanceKind, "wanted")
	for _, kind := range []string{instanceKind, machineKind} {
		s.finalize(t, kind, "wanted")
	}
	want("nothing any more", false)
}

// launch creates a pod that runs a machine on the agent's node.
func (l *life) launch(t *testing.T, machine, name string) *corev1.Pod {
	t.Helper()
	controller := true
	return l.create(t, &corev1.Pod{
		Name: name, Labels: map[string]string{"kubevirt.io": "virt-launcher"},
		OwnerReferences: []metav1.OwnerReference{{
			APIVersion: "kubevirt.io/v1", Kind: instanceKind, Name: machine, UID: "uid", Controller: &controller,
		}},
		Spec: corev1.PodSpec{
			NodeName: l.node.Name, Containers: []corev1.Container{{Name: "c", Image: "nginx"}},
			RestartPolicy: corev1.RestartPolicyNever,
		},
	})
}

// lead runs a controller until the test ends.
func (s *realServer) lead(t *testing.T, a *Agent) {
	t.Helper()
	o := manager.Options{Namespace: "kube-system", PodName: "leader", History: filepath.Join(t.TempDir(), "history")}
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() {
		if err := manager.Run(ctx, s.config, o, daemon.DefaultConfig(), a.Log); err != nil {
			t.Error(err)
		}
	})
	t.Cleanup(func() { cancel(); running.Wait() })
}

// wantPinned waits until an address is held for a machine, or not.
func (l *life) wantPinned(t *testing.T, addr netip.Addr, machine string, want bool) {
	t.Helper()
	id := lease.Identity{Namespace: "default", Pod: machine, Interface: "eth0", Kind: instanceKind}
	within(t, func() string {
		b, err := l.Cluster.Block(t.Context(), lease.Name(lease.BlockOf(addr)))
		if pin, ok := b.PinAt(addr); err == nil && ok != want || ok && pin.Identity != id {
			return fmt.Sprintf("%s is held: %t, for %s, want it held: %t", addr, ok, pin.Identity, want)
		}
		return ""
	})
}

func machineLives(t *testing.T, s *realServer) {
	s.node(t, "m1")
	s.node(t, "m2")
	from, to := s.begin(t, "m1", leasetest.NewDisk(nil)), s.begin(t, "m2", leasetest.NewDisk(nil))
	s.lead(t, from.Agent)
	const ranges = "10.30.0.1-10.30.0.9"
	if _, err := from.Kinds.IPPools().Create(t.Context(), &v2beta1.SpiderIPPool{
		Name: "p", Spec: v2beta1.IPPoolSpec{Subnet: "10.30.0.0/16", IPs: []string{ranges}},
	}, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	s.machine(t, machineKind, "db")
	s.machine(t, instanceKind, "db")

	// It starts.
	source := from.launch(t, "db", "virt-launcher-db-a")
	addr := from.give(t, source, ranges)
	e, err := from.Kinds.Endpoints("default").Get(t.Context(), "db", metav1.GetOptions{})
	if err != nil || len(e.OwnerReferences) > 0 || e.Status.OwnerControllerType != instanceKind || e.Status.OwnerControllerName != "db" {
		t.Errorf("the endpoint says %+v, %v", e, err)
	}
	within(t, func() string {
		p, err := from.Kinds.IPPools().Get(t.Context(), "p", metav1.GetOptions{})
		if err != nil || p.Status.AllocatedIPs == nil || !strings.Contains(*p.Status.AllocatedIPs, `"pod":"default/db"`) {
			return fmt.Sprintf("the pool says %+v, %v", p.Status, err)
		}
		return ""
	})
	s.deleteEndpoint(t, from.Agent, "db")
	from.hasEndpoint(t, source, addr)

	// It moves: both pods run with its address for a while.
	target := to.launch(t, "db", "virt-launcher-db-b")
	if got := to.give(t, target, ranges); got != addr {
		t.Errorf("it had %s and has %s where it moves to", addr, got)
	}
	from.writeEndpoint(t, source.Name)
	to.hasEndpoint(t, target, addr) // the earlier pod's agent leaves it alone
	from.stop(t, source)
	from.status(t, source, corev1.PodSucceeded)
	from.keepsPin(t, addr)

	// It is stopped, and started where it was first.
	to.stop(t, target)
	to.vanish(t, target.Name)
	from.vanish(t, source.Name)
	s.deleteMachine(t, instanceKind, "db")
	s.finalize(t, instanceKind, "db")
	from.keepsPin(t, addr)
	s.machine(t, instanceKind, "db")
	last := from.launch(t, "db", "virt-launcher-db-c")
	if got := from.give(t, last, ranges); got != addr {
		t.Errorf("it had %s and has %s after it was stopped", addr, got)
	}

	// It is deleted. Its pod goes last.
	s.deleteMachine(t, machineKind, "db")
	s.deleteMachine(t, instanceKind, "db")
	if _, err := from.collector().RemoveUnneededPins(t.Context(), lease.Name(lease.BlockOf(addr)), nil); err != nil {
		t.Fatal(err)
	}
	from.wantPinned(t, addr, "db", true)
	from.stop(t, last)
	from.vanish(t, last.Name)
	from.wantPinned(t, addr, "db", false)
	from.hasNoEndpoint(t, "db")
	for _, kind := range []string{instanceKind, machineKind} {
		s.finalize(t, kind, "db")
	}
}

func machineLosesNetwork(t *testing.T, s *realServer) {
	s.node(t, "m0")
	l := s.begin(t, "m0", leasetest.NewDisk(nil))
	s.machine(t, machineKind, "shrinks")
	const ranges = "10.30.1.1-10.30.1.9"
	past := l.launch(t, "shrinks", "virt-launcher-shrinks-a")
	at := l.sandbox(past)
	at.Interface = "net1"
	r := leasetest.Ask{Request: withAddressOwnerFromPod(newLeaseRequest(&cni.AddRequest{Attachment: at}), l.decodePod(past))}
	r.Families = [][]lessee.Pool{{detailed(t, ranges)}}
	lost := apitest.Must[[]lessee.Entry](t)(r.Of(t.Context(), l.lessee))[0].Addr
	sendDELs(t, l.Agent, past, at.ContainerID, "net1")
	l.status(t, past, corev1.PodSucceeded) // and stays, as after a migration
	kept := l.give(t, l.launch(t, "shrinks", "virt-launcher-shrinks-b"), ranges)
	collector := l.collector()
	collector.Pod = gc.NewPodLookup(l.Cluster, l.config.Identities())
	eventually(t, func() bool {
		done, _ := collector.RemoveUnneededPins(t.Context(), lease.Name(lease.BlockOf(lost)), nil)
		return len(done.Removed) == 1 && done.Removed[0].Addr == lost
	}, "the collector removes the pin of net1")
	l.keepsPin(t, kept)
}
