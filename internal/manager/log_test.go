package manager

import (
	"context"
	"fmt"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
)

// Only a real API server warns about finalizers, and refuses new objects in a namespace that is being deleted.
func TestLogOfOrdinaryWorkHasNoNoise(t *testing.T) {
	s := newServer(t)
	apitest.InstallNetworks(t, s.apiConfig)
	s.worker = s.realNode(t, worker)
	ctx, stop := context.WithCancel(t.Context())
	leaving := apitest.Must[*corev1.Namespace](t)(s.kube.CoreV1().Namespaces().Create(ctx,
		&corev1.Namespace{GenerateName: "leaving-"}, metav1.CreateOptions{})).Name
	apitest.Must[*v2beta1.SpiderMultusConfig](t)(s.kinds.MultusConfigs(leaving).Create(ctx,
		&v2beta1.SpiderMultusConfig{Name: "lan", Spec: v2beta1.MultusConfigSpec{
			CNIType: v2beta1.CNITypeMacvlan, Macvlan: &v2beta1.SubInterface{Master: []string{"ens192"}},
		}}, metav1.CreateOptions{}))
	if err := s.kube.CoreV1().Namespaces().Delete(ctx, leaving, metav1.DeleteOptions{}); err != nil {
		t.Fatal(err)
	}

	file := apitest.Must[*os.File](t)(os.Create(filepath.Join(t.TempDir(), "log")))
	defer file.Close()
	c := newController(t, s.apiConfig, "first")
	c.Log, c.Daemon.Options.History = slog.New(slog.NewTextHandler(file, &slog.HandlerOptions{Level: slog.LevelDebug})), file.Name()+".history"
	if err := c.Connect(ctx, s.apiConfig); err != nil {
		t.Fatal(err)
	}
	var running sync.WaitGroup
	defer running.Wait()
	defer stop()
	running.Go(func() { c.runDuties(ctx, func() { t.Error("a duty has ended") }) })
	for n := range 3 {
		pool := &v2beta1.SpiderIPPool{
			Name: fmt.Sprint("p", n), Finalizers: []string{v2beta1.Finalizer},
			Spec: v2beta1.IPPoolSpec{Subnet: fmt.Sprintf("10.%d.0.0/16", n), IPs: []string{fmt.Sprintf("10.%d.0.1", n)}},
		}
		apitest.Must[*v2beta1.SpiderIPPool](t)(c.Kinds.IPPools().Create(ctx, pool, metav1.CreateOptions{}))
		s.poolSays(t, pool.Name, 1, 0, "")
		s.pin(t, fmt.Sprint("gone-", n), netip.MustParseAddr(pool.Spec.IPs[0])) // The pin has no endpoint.
	}
	var log string
	apitest.Eventually(t, func() string {
		log = string(apitest.Must[[]byte](t)(os.ReadFile(file.Name())))
		if strings.Count(log, "reason=unpinned") < 3 || strings.Count(log, "being terminated") < 2 {
			return "the log is\n" + log
		}
		return ""
	})
	for text, want := range map[string]int{"domain-qualified finalizer": 1, "level=WARN": 0, "address=10.1.0.1 pool=p1 ": 1, `pool=""`: 0} {
		if n := strings.Count(log, text); n != want {
			t.Errorf("the log has %q %d times, want %d:\n%s", text, n, want, log)
		}
	}
}
