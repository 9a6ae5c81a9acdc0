package agent

import (
	"net/netip"
	"path/filepath"
	"strings"
	"testing"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/cni"
	"github.com/holdfast-ipam/holdfast/lease/leasetest"
	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

// giveSeen has the agent assign an address to a pod whose sandbox it sees, and returns the name
// of the sandbox's network namespace.
func (l *life) giveSeen(t *testing.T, pod *corev1.Pod, ranges string) (addr netip.Addr, netns string) {
	t.Helper()
	addr = l.give(t, pod, ranges)
	at := l.sandbox(pod)
	netns = nameIn(t, l.netns.path, at.ContainerID)
	if _, err := l.handleCNIAdd(t.Context(), &cni.AddRequest{Attachment: at, Network: "net", Netns: netns}); err != nil {
		t.Fatal(err)
	}
	return addr, netns
}

func TestAddressComesBackWithTheSandboxAndNotByTheClock(t *testing.T) {
	s := startServer(t)
	s.node(t, "seen")
	l := s.begin(t, "seen", leasetest.NewDisk(nil))
	l.netns = netnsDir{path: t.TempDir()}
	l.leaks.netns = l.netns
	for name, test := range map[string]struct {
		end  func(pod *corev1.Pod)
		want lessee.State
	}{
		"seen-forced":   {func(pod *corev1.Pod) { l.vanish(t, pod.Name) }, lessee.Cooling},
		"seen-finished": {func(pod *corev1.Pod) { l.status(t, pod, corev1.PodSucceeded) }, lessee.Cooling},
		"seen-0":        {func(pod *corev1.Pod) { l.vanish(t, pod.Name) }, lessee.Retained},
	} {
		pod := l.bear(t, name, test.want == lessee.Retained)
		addr, netns := l.giveSeen(t, pod, "10.94.0.1-10.94.0.9")
		test.end(pod)
		for range 3 {
			if err := l.leaks.check(t.Context()); err != nil || l.state(addr) != lessee.Assigned {
				t.Errorf("%s: %s while there is the sandbox, %v", name, l.state(addr), err)
			}
			l.clock.pass(time.Hour)
		}
		removeName(t, netns)
		if err := l.leaks.check(t.Context()); err != nil || l.state(addr) != test.want {
			t.Errorf("%s: %s after the sandbox is gone, %v, want %s at once", name, l.state(addr), err, test.want)
		}
	}
}

func TestPodKeepsItsAddressWhileItLives(t *testing.T) {
	s := startServer(t)
	s.node(t, "lives")
	l := s.begin(t, "lives", leasetest.NewDisk(nil))
	l.netns = netnsDir{path: t.TempDir()}
	l.leaks.netns = l.netns
	pod := l.bear(t, "lives", false)
	addr, netns := l.giveSeen(t, pod, "10.95.0.1-10.95.0.9")
	removeName(t, netns) // its next sandbox is about to come
	if err := l.leaks.check(t.Context()); err != nil || l.state(addr) != lessee.Assigned {
		t.Errorf("the address of a pod that lives is %s, %v", l.state(addr), err)
	}
	// The watch may lag behind the API server, which knows the pod.
	if err := l.leaks.releaseAddressesOfGoneSandboxes(t.Context(), string(pod.UID), l.lessee.Entries()[0], []string{l.sandbox(pod).ContainerID}); err != nil || l.state(addr) != lessee.Assigned {
		t.Errorf("the address of a pod that the watch does not show is %s, %v", l.state(addr), err)
	}
}

func TestSandboxThatOutlivesItsPodIsReportedOnTheNode(t *testing.T) {
	s := startServer(t)
	s.node(t, "outlived")
	l := s.begin(t, "outlived", leasetest.NewDisk(nil))
	l.netns = netnsDir{path: t.TempDir()}
	l.leaks.netns = l.netns
	pod := l.bear(t, "outlived", false)
	addr, netns := l.giveSeen(t, pod, "10.96.0.1-10.96.0.9")
	l.vanish(t, pod.Name)
	for range 20 {
		l.clock.pass(2 * time.Second)
		if err := l.leaks.check(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	if early := recordedEvents(l.Agent); len(early) > 0 {
		t.Errorf("reported while the containers may be ending: %q", early)
	}
	for range 100 {
		l.clock.pass(2 * time.Second)
		if err := l.leaks.check(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	got := recordedEvents(l.Agent)
	if len(got) != 1 {
		t.Fatalf("%d events, want one: %q", len(got), got)
	}
	for _, part := range []string{addr.String(), "default/outlived", filepath.Base(netns)} {
		if !strings.Contains(got[0], part) {
			t.Errorf("the event does not name %s: %s", part, got[0])
		}
	}
}

// Some control planes take minutes to set the Node of a silent kubelet to not ready.
func TestKubeletThatDoesNotRenewItsLeaseIsSilent(t *testing.T) {
	s := startServer(t)
	s.node(t, "beating")
	clock := newTestTime()
	a := s.agent(t, "beating", clock)
	answers := func(when string, want bool) {
		t.Helper()
		if is, err := a.leaks.isKubeletResponsive(t.Context()); err != nil || is != want {
			t.Errorf("%s, the kubelet answers: %t, %v, want %t", when, is, err, want)
		}
	}
	answers("without a Lease", true)
	renewed := metav1.NewMicroTime(clock.now())
	_, err := s.kube.CoordinationV1().Leases(corev1.NamespaceNodeLease).Create(t.Context(),
		&coordinationv1.Lease{Name: "beating", Spec: coordinationv1.LeaseSpec{RenewTime: &renewed}}, metav1.CreateOptions{})
	if err != nil {
		t.Fatal(err)
	}
	answers("with a Lease that was just renewed", true)
	clock.pass(time.Minute)
	answers("a minute later", false)
}
