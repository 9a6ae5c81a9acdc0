package apitest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"sync"
	"testing"

	"k8s.io/client-go/rest"
)

// Servers gives each test of a package an API server to itself. Pools, blocks and Nodes have no namespace,
// so tests that shared a server would see each other's objects.
//
// A start takes seconds, so a server outlives its test and is reset for the next one. There are as many
// servers as tests that run at the same time.
//
//	var servers apitest.Servers
//
//	func TestMain(m *testing.M) { os.Exit(servers.Main(m)) }
type Servers struct {
	// Prepare, if set, runs once for each server. Every test finds what it has created.
	Prepare func(testing.TB, *rest.Config)

	mu   sync.Mutex
	idle []*reusable
	lent map[testing.TB]*reusable
}

// Main runs the tests of a package, ends the servers, and returns the exit code.
func (s *Servers) Main(m *testing.M) int {
	code := m.Run()
	if err := s.Close(); err != nil {
		fmt.Fprintln(os.Stderr, err)
		return max(code, 1)
	}
	return code
}

// Close ends the servers. The tests that had one must have ended.
func (s *Servers) Close() (err error) {
	for server := s.takeIdle(); server != nil; server = s.takeIdle() {
		err = errors.Join(err, server.remove())
	}
	return err
}

// Config returns how a superuser talks to the server of a test, which is as [Start] describes it. A subtest
// gets another server than its parent. The test is skipped if the binaries are missing (see [BinDir]).
func (s *Servers) Config(t testing.TB) *rest.Config {
	t.Helper()
	s.mu.Lock()
	server := s.lent[t]
	s.mu.Unlock()
	if server == nil {
		return s.Another(t)
	}
	return server.Config()
}

// Another is [Servers.Config] for a test with several clusters: each call returns another server.
func (s *Servers) Another(t testing.TB) *rest.Config {
	t.Helper()
	if err := Installed(); err != nil {
		t.Skip(err)
	}
	server := s.find(t)
	s.lend(t, server)
	return server.Config()
}

// find returns a server without the traces of any test.
func (s *Servers) find(t testing.TB) *reusable {
	t.Helper()
	server := s.takeIdle()
	if server == nil {
		return s.start(t)
	}
	if err := server.reset(t.Context()); err != nil {
		t.Fatal(errors.Join(fmt.Errorf("reset the API server after %s: %w", server.lastUser, err), server.remove()))
	}
	return server
}

func (s *Servers) start(t testing.TB) *reusable {
	t.Helper()
	server := &reusable{home: Must[string](t)(os.MkdirTemp("", "apitest"))}
	defer func() { // Prepare may end the test.
		if server.initial == nil {
			_ = server.remove() // The test has ended already.
		}
	}()
	server.Server = Must[*Server](t)(Open(context.WithoutCancel(t.Context()), server.home))
	if s.Prepare != nil {
		s.Prepare(t, server.Config())
	}
	if err := server.remember(t.Context()); err != nil {
		t.Fatal(err)
	}
	return server
}

func (s *Servers) takeIdle() *reusable {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.idle) == 0 {
		return nil
	}
	server := s.idle[0]
	s.idle = s.idle[1:]
	return server
}

// lend leaves a server to a test until the cleanups that the test adds from now on have run.
func (s *Servers) lend(t testing.TB, server *reusable) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.lent == nil {
		s.lent = map[testing.TB]*reusable{}
	}
	s.lent[t], server.lastUser = cmp.Or(s.lent[t], server), t.Name()
	t.Cleanup(func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.lent, t)
		s.idle = append(s.idle, server)
	})
}
