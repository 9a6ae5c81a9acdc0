//go:build e2e

package kernels

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"
	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/rest"
	"k8s.io/klog/v2"

	"github.com/holdfast-ipam/holdfast/agent"
	"github.com/holdfast-ipam/holdfast/cni"
	"github.com/holdfast-ipam/holdfast/crds"
	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/kube/daemon"
	"github.com/holdfast-ipam/holdfast/internal/manager"
	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
	"github.com/holdfast-ipam/holdfast/internal/testing/memapi"
)

// These Nodes have agents. An agent never enters its node's network, so it serves a namespace of each test.
const (
	nodeA, nodeB = "a", "b"
	// nodeProbing has an agent that asks for conflict and gateway detection.
	nodeProbing = "probing"
)

// cluster is the one cluster of all tests.
var cluster struct {
	*memapi.Server
	kinds *crds.Clients
	dir   string
	// labs counts the labs, which have different subnets. names counts the objects, which have different names.
	labs, names atomic.Int32
}

func TestMain(m *testing.M) {
	if err := runInCluster(m); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func runInCluster(m *testing.M) error {
	if os.Getenv("HOLDFAST_GUEST") == "" || os.Getenv("HOLDFAST_PLUGINS") == "" {
		return errors.New("these tests change the machine's own network and drivers: run them in a guest, with make kernels")
	}
	schemas, err := memapi.LoadSchemas()
	if err != nil {
		return err
	}
	cluster.Server, cluster.dir = memapi.New(schemas), os.TempDir()
	client, err := rest.HTTPClientFor(cluster.Config())
	if err != nil {
		return err
	}
	if cluster.kinds, err = crds.NewClients(cluster.Config(), client); err != nil {
		return err
	}
	for _, name := range []string{metav1.NamespaceDefault, metav1.NamespaceSystem} {
		cluster.Put("namespaces", &corev1.Namespace{Name: name})
	}
	cluster.Put("servicecidrs", &networkingv1.ServiceCIDR{
		Name: "kubernetes", Spec: networkingv1.ServiceCIDRSpec{CIDRs: []string{"10.255.0.0/16", "fd00:255::/112"}},
	})
	cluster.Put("spidercoordinators", &v2beta1.SpiderCoordinator{
		Name: "default", Spec: v2beta1.CoordinatorSpec{Mode: "auto", PodCIDRType: "none"},
	})
	log := slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelError}))
	klog.SetSlogLogger(log)
	ctx, cancel := context.WithCancel(context.Background())
	var programs errgroup.Group
	options := func(name string) daemon.Options {
		return daemon.Options{NodeName: name, Namespace: metav1.NamespaceSystem, PodName: name, Version: "test", History: filepath.Join(cluster.dir, name+".history")}
	}
	programs.Go(func() error {
		return manager.Run(ctx, cluster.Config(), manager.Options{Options: options("controller")}, daemon.DefaultConfig(), log)
	})
	nodes := []string{nodeA, nodeB, nodeProbing}
	for _, name := range nodes {
		cluster.Put("nodes", &corev1.Node{Name: name})
		config := daemon.DefaultConfig()
		config.EnableIPConflictDetection, config.EnableGatewayDetection = name == nodeProbing, name == nodeProbing
		o := agent.Options{Options: options(name), Socket: socketOf(name), Journal: filepath.Join(cluster.dir, name+".journal")}
		programs.Go(func() error { return agent.Run(ctx, cluster.Config(), o, config, log) })
	}
	err = apitest.Await(ctx, time.Minute, "the cluster is ready", func(ctx context.Context) (err error) {
		if status := memapi.Get[*v2beta1.SpiderCoordinator](cluster.Server, "spidercoordinators", "default").Status; len(status.ServiceCIDR) == 0 {
			return fmt.Errorf("the SpiderCoordinator has the status %+v", status)
		}
		for _, name := range nodes {
			err = errors.Join(err, (&cni.Client{Socket: socketOf(name), Patience: time.Second}).Ready(ctx))
		}
		return err
	})
	if err == nil {
		m.Run() // The test program takes its exit code from this call.
	}
	cancel()
	return errors.Join(err, programs.Wait())
}

// newName returns a name that no object has.
func newName(prefix string) string { return fmt.Sprint(prefix, "-", cluster.names.Add(1)) }

func socketOf(node string) string { return filepath.Join(cluster.dir, node+".sock") }
