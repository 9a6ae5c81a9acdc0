// Package memtest runs tests against the API server of package memapi, on the clock of testing/synctest. Each test has a
// server of its own, and its waits take no time.
package memtest

import (
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	utilruntime "k8s.io/apimachinery/pkg/util/runtime"
	"k8s.io/client-go/rest"

	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
	"github.com/holdfast-ipam/holdfast/internal/testing/memapi"
)

// PrepareProcess has to be called in TestMain. It removes apimachinery's pause after an error, which counts from a time
// of the real clock, and would last for decades in a test.
func PrepareProcess() { utilruntime.ErrorHandlers = nil }

// Suite has what the clusters of several tests share.
type Suite struct {
	schemas memapi.Schemas
	rights  Rights
}

// NewSuite returns a suite in which the clients of [apitest.As] have the given rights.
func NewSuite(t testing.TB, rights Rights) *Suite {
	t.Helper()
	return &Suite{apitest.Must[memapi.Schemas](t)(memapi.LoadSchemas()), rights}
}

// Run runs a subtest with a new cluster. All goroutines of the subtest must end with it, and it can have no subtests.
func (s *Suite) Run(t *testing.T, name string, test func(*testing.T, *Cluster)) {
	t.Run(name, func(t *testing.T) { s.Test(t, test) })
}

// Test is [Suite.Run] without a subtest.
func (s *Suite) Test(t *testing.T, test func(*testing.T, *Cluster)) {
	synctest.Test(t, func(t *testing.T) {
		c := &Cluster{memapi.New(s.schemas), s.rights}
		for _, name := range []string{metav1.NamespaceDefault, metav1.NamespaceSystem} {
			c.Put("namespaces", &corev1.Namespace{Name: name})
		}
		// The clock stops with the test, and some goroutines of client-go sleep before they notice its end.
		t.Cleanup(func() { time.Sleep(time.Minute) })
		test(t, c)
	})
}

// Cluster is the API server of one test.
type Cluster struct {
	*memapi.Server
	rights Rights
}

// Config returns how a superuser talks to the server. Each of its requests takes a millisecond, so the clients of
// [apitest.As] have reacted to one step of a test before the next one arrives.
func (c *Cluster) Config() *rest.Config {
	config := c.Server.Config()
	config.Wrap(c.rights.Enforce)
	config.Wrap(func(next http.RoundTripper) http.RoundTripper {
		return apitest.Transport(func(r *http.Request) (*http.Response, error) {
			if userOf(r) == "" {
				time.Sleep(time.Millisecond)
			}
			return next.RoundTrip(r)
		})
	})
	return config
}
