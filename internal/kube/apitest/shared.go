package apitest

import (
	"context"
	"fmt"
	"os"
	"sync"
	"testing"

	"k8s.io/client-go/rest"
)

// Shared is one API server for all tests of a package. The first test that needs it starts
// it. Each test uses object names and address ranges of its own.
//
//	var shared apitest.Shared
//
//	func TestMain(m *testing.M) { os.Exit(shared.Main(m)) }
type Shared struct {
	mu     sync.Mutex
	dir    string
	server *Server
	err    error
	// tests are those that use the server, by name.
	tests map[string]testing.TB
}

// Main runs the tests of a package, ends the server, and returns the exit code.
func (s *Shared) Main(m *testing.M) int {
	code := m.Run()
	if err := s.close(); err != nil {
		fmt.Fprintln(os.Stderr, err)
		return max(code, 1)
	}
	return code
}

// Config returns how a superuser talks to the server. It skips the test if the binaries are
// missing (see [BinDir]).
func (s *Shared) Config(t testing.TB) *rest.Config {
	t.Helper()
	if err := Installed(); err != nil {
		t.Skip(err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if earlier := s.tests[t.Name()]; earlier != nil && earlier != t {
		// With -count, the tests run again and expect a server without their objects.
		s.err = s.close()
	}
	if s.server == nil && s.err == nil {
		s.err = s.open()
	}
	if s.err != nil {
		t.Fatal(s.err)
	}
	s.tests[t.Name()] = t
	return s.server.Config()
}

func (s *Shared) open() (err error) {
	s.tests = map[string]testing.TB{}
	if s.dir, err = os.MkdirTemp("", "apitest"); err != nil {
		return err
	}
	s.server, err = Open(context.Background(), s.dir) // it outlives the context of the first test
	return err
}

func (s *Shared) close() error {
	if s.server != nil {
		s.server.Close()
	}
	err := os.RemoveAll(s.dir) // of an empty name, nothing
	s.server, s.dir = nil, ""
	if err != nil {
		return fmt.Errorf("remove the files of the API server: %w", err)
	}
	return nil
}
