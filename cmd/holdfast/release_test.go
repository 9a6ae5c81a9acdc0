package main

import (
	"encoding/json"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-ipam/holdfast/cni"
)

// The arguments are those that `kubectl holdfast release` passes.
func TestReleaseAsksTheAgentOfItsSocket(t *testing.T) {
	path := filepath.Join(t.TempDir(), "s")
	socket, err := net.Listen("unix", path)
	if err != nil {
		t.Fatal(err)
	}
	server := &http.Server{ReadHeaderTimeout: time.Second, Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var q cni.ReleaseRequest
		if err := json.NewDecoder(r.Body).Decode(&q); err != nil || r.URL.Path != cni.PathRelease || !q.DryRun {
			t.Errorf("%s: %+v, %v", r.URL, q, err)
		}
		if err := json.NewEncoder(w).Encode(cni.ReleaseResult{Reason: q.Address.String() + " is a pod's"}); err != nil {
			t.Error(err)
		}
	})}
	go func() { _ = server.Serve(socket) }() // until it is closed
	t.Cleanup(func() { _ = server.Close() })
	if _, out := run(t, "release", "--socket="+path, "--output", "json", "--dry-run", "10.6.0.5"); out != `{"released":false,"reason":"10.6.0.5 is a pod's"}`+"\n" {
		t.Errorf("got %s", out)
	}
	for _, args := range [][]string{{}, {"10.6.0"}, {"10.6.0.5", "--dry-run"}} {
		err := newApp().RunContext(t.Context(), append([]string{"holdfast", "release", "--socket=" + path}, args...))
		if err == nil || !strings.Contains(err.Error(), "holdfast release --dry-run 10.6.168.101") {
			t.Errorf("%q: %v, want an example", args, err)
		}
	}
}
