package nodenet

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"sync"
	"syscall"
	"testing"
)

// container is the end that applies changes. It may end and start again.
type container struct {
	socket string
	mu     sync.Mutex
	heard  []DesiredStateChange
	report ProblemReport
}

func newContainer(t *testing.T) *container {
	t.Helper()
	if os.Geteuid() != 0 {
		t.Skip("each end accepts only root")
	}
	dir, err := os.MkdirTemp("", "hf")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	return &container{socket: filepath.Join(dir, "socket")}
}

func (c *container) apply(change DesiredStateChange) ProblemReport {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.heard = append(c.heard, change)
	return c.report
}

// start starts the container, and returns how it ends.
func (c *container) start(t *testing.T) (stop func()) {
	t.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() {
		if err := Serve(ctx, c.socket, c.apply); err != nil {
			t.Error(err)
		}
	})
	stop = sync.OnceFunc(func() { cancel(); running.Wait() })
	t.Cleanup(stop)
	return stop
}

// dial connects an agent to the container, which may be about to start.
func (c *container) dial(t *testing.T) *Client {
	t.Helper()
	for {
		client, err := Dial(t.Context(), c.socket)
		if err == nil {
			t.Cleanup(client.Close)
			return client
		}
		if t.Context().Err() != nil {
			t.Fatal(err)
		}
	}
}

func TestContainerAnswersEachChange(t *testing.T) {
	t.Parallel()
	c := newContainer(t)
	c.report = ProblemReport{Problems: []string{"a"}, Taken: map[netip.Prefix]string{netip.MustParsePrefix("10.6.0.0/16"): "b"}}
	stop := c.start(t)
	sent := []DesiredStateChange{
		{Attachments: []Attachment{}, Whole: true, Put: []Route{{Destination: netip.MustParsePrefix("10.6.1.0/28"), Via: netip.MustParseAddr("172.18.0.2")}}},
		{Remove: []netip.Prefix{netip.MustParsePrefix("10.6.1.0/28")}},
	}
	agent := c.dial(t)
	for _, change := range sent {
		report, err := agent.Send(t.Context(), change)
		if err != nil || !reflect.DeepEqual(report, c.report) {
			t.Errorf("the answer is %+v, %v, want %+v", report, err, c.report)
		}
	}
	if !reflect.DeepEqual(c.heard, sent) {
		t.Errorf("the container heard %+v, want %+v", c.heard, sent)
	}

	later := c.dial(t)
	agent.Close()
	if _, err := later.Send(t.Context(), DesiredStateChange{}); err != nil {
		t.Error(err)
	}
	stop()
	if _, err := later.Send(t.Context(), DesiredStateChange{}); err == nil {
		t.Error("a container that has ended answers")
	}
}

// The socket is for root, and its mode is not the only guard.
func TestOtherUsersAreRefused(t *testing.T) {
	t.Parallel()
	if path := os.Getenv("HOLDFAST_TEST_SOCKET"); path != "" {
		conn, err := net.Dial("unix", path)
		if err != nil {
			t.Fatal(err)
		}
		if n, err := conn.Read(make([]byte, 100)); n > 0 || err == nil {
			t.Errorf("another user gets %d bytes", n)
		}
		return
	}
	c := newContainer(t)
	c.start(t)
	// A connection is possible before the container has set the socket's mode, but an answer is not.
	if _, err := c.dial(t).Send(t.Context(), DesiredStateChange{}); err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(os.Chmod(filepath.Dir(c.socket), 0o755), os.Chmod(c.socket, 0o666)); err != nil {
		t.Fatal(err)
	}
	command := exec.CommandContext(t.Context(), "/proc/self/exe", "-test.run", "^TestOtherUsersAreRefused$")
	command.Env = append(os.Environ(), "HOLDFAST_TEST_SOCKET="+c.socket)
	command.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: 65534, Gid: 65534}}
	if output, err := command.CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, output)
	}
}
