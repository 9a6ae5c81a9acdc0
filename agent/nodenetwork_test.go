package agent

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"

	"github.com/holdfast-ipam/holdfast/internal/network/nodenet"
	"github.com/holdfast-ipam/holdfast/lease/leasetest"
)

// The agent tells the container the addresses of its pods, and says in an event what the container cannot restore.
func TestContainerOfTheNodesNetworkKnowsThePodsAndIsHeard(t *testing.T) {
	s := startServer(t)
	if os.Geteuid() != 0 {
		t.Skip("the agent and the container accept only root")
	}
	s.node(t, "networked")
	l := s.begin(t, "networked", leasetest.NewDisk(nil))
	pod := l.bear(t, "networked-0", false)
	addr := l.give(t, pod, "10.77.30.1-10.77.30.9", func(r *leasetest.Ask) { r.Netns = "1:2/cni-1" })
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
	for change := range changes {
		if slices.ContainsFunc(change.Attachments, func(a nodenet.Attachment) bool { return a.Addr == addr }) {
			break
		}
	}
	within(t, func() string {
		if events := recordedEvents(l.Agent); !slices.Contains(events, "Warning NodeNetwork no pod is seen") {
			return fmt.Sprintf("the events are %q, and none names the problem", events)
		}
		return ""
	})
}
