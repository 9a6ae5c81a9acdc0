package node

import (
	"context"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/holdfast-ipam/holdfast/internal/network/nodenet"
	"github.com/holdfast-ipam/holdfast/lease/leasetest"
)

// The container restores routes to pods of which the node shows nothing any more, and the agent says
// in an event which it cannot restore.
func TestContainerOfTheNodesNetworkKnowsThePodsAndIsHeard(t *testing.T) {
	s := startServer(t)
	if os.Geteuid() != 0 {
		t.Skip("the agent and the container accept only root")
	}
	s.node(t, "networked")
	l := s.begin(t, "networked", leasetest.NewDisk(nil))
	pod := l.bear(t, "networked-0", false)
	addr := l.give(t, pod, "10.77.30.1-10.77.30.9")
	dir, err := os.MkdirTemp("", "hf") // a socket's path is short
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	l.network.Socket = filepath.Join(dir, "socket")

	ctx, cancel := context.WithCancel(t.Context())
	changes := make(chan nodenet.DesiredStateChange, 100)
	var running sync.WaitGroup
	running.Go(func() { _ = l.network.Run(ctx) })
	running.Go(func() {
		if err := nodenet.Serve(ctx, l.network.Socket, func(c nodenet.DesiredStateChange) nodenet.ProblemReport {
			changes <- c
			return nodenet.ProblemReport{Problems: []string{"no pod is seen"}}
		}); err != nil {
			t.Error(err)
		}
	})
	defer running.Wait()
	defer cancel()
	if diff := cmp.Diff([]nodenet.Pod{{Container: l.sandbox(pod).ContainerID, Addrs: []netip.Addr{addr}}}, (<-changes).Pods, cmp.Comparer(func(a, b netip.Addr) bool { return a == b })); diff != "" {
		t.Errorf("the container's pods (-want +got):\n%s", diff)
	}
	within(t, func() string {
		if events := recordedEvents(l.Agent); !slices.Contains(events, "Warning NodeNetwork no pod is seen") {
			return fmt.Sprintf("the events are %q, and none names the problem", events)
		}
		return ""
	})
}
