package takeover_test

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"net/netip"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes"

	"github.com/holdfast-ipam/holdfast/crds/holdfast/v1alpha1"
	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/feature/audit"
	"github.com/holdfast-ipam/holdfast/internal/kube/daemon"
	"github.com/holdfast-ipam/holdfast/internal/kube/ipblock"
	"github.com/holdfast-ipam/holdfast/internal/manager"
	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

// users returns the pods of a pool's addresses in use.
func users(t *testing.T, p *v2beta1.SpiderIPPool) map[string]string {
	t.Helper()
	of := map[string]string{}
	for addr, a := range apitest.Must[map[netip.Addr]v2beta1.Allocation](t)(v2beta1.DecodeAllocations(p.Status.AllocatedIPs)) {
		of[addr.String()] = a.Pod
	}
	return of
}

// pins returns the pods of the addresses that are pinned.
func (s *spiderpool) pins(t *testing.T) map[string]string {
	t.Helper()
	of := map[string]string{}
	for _, b := range apitest.Must[*v1alpha1.IPBlockList](t)(s.store.Kinds().IPBlocks().List(t.Context(), metav1.ListOptions{})).Items {
		for _, p := range ipblock.DecodeForCache(&b).Block.Pins {
			of[p.Addr.String()] = p.Identity.Namespace + "/" + p.Identity.Pod
		}
	}
	return of
}

// violations returns what `kubectl holdfast check` finds while no agent has assigned an address.
func (s *spiderpool) violations(t *testing.T) (found string) {
	t.Helper()
	kube, stored := kubernetes.NewForConfigOrDie(s.config), s.read(t)
	snapshot := audit.Snapshot{Sticky: true}
	snapshot.AddPods(pointers(apitest.Must[*corev1.PodList](t)(kube.CoreV1().Pods("").List(t.Context(), metav1.ListOptions{})).Items))
	snapshot.AddStatefulSets(pointers(apitest.Must[*appsv1.StatefulSetList](t)(kube.AppsV1().StatefulSets("").List(t.Context(), metav1.ListOptions{})).Items))
	snapshot.AddBlocks(pointers(apitest.Must[*v1alpha1.IPBlockList](t)(s.store.Kinds().IPBlocks().List(t.Context(), metav1.ListOptions{})).Items))
	snapshot.AddEndpoints(stored.Endpoints)
	snapshot.SetPools(stored.Pools)
	for _, name := range []string{"spider-control-plane", "spider-worker"} {
		snapshot.Nodes = append(snapshot.Nodes, &corev1.Node{Name: name, UID: types.UID(name)})
	}
	snapshot.SetHostsFromPodStatus()
	for i := range snapshot.Hosts {
		snapshot.Hosts[i].Journal = []lessee.Entry{}
	}
	for _, v := range audit.FindViolations(snapshot) {
		found += v.String() + "\n"
	}
	return found
}

func pointers[T any](items []T) (all []*T) {
	for i := range items {
		all = append(all, &items[i])
	}
	return all
}

// TestUnpreparedClusterLosesNothing installs Holdfast without the command: with Spiderpool's
// definitions, and with pools that belong to SpiderSubnets.
func TestUnpreparedClusterLosesNothing(t *testing.T) {
	s := afterSpiderpool(t)
	// The agent of its node deletes the endpoint of a finished pod.
	if err := s.store.Kinds().Endpoints("default").Delete(t.Context(), "once-js2q8", metav1.DeleteOptions{}); err != nil {
		t.Fatal(err)
	}
	before, wanted := map[string]map[string]string{}, map[string]string{}
	for _, p := range s.read(t).Pools {
		before[p.Name] = users(t, p)
		maps.Copy(wanted, before[p.Name])
	}
	equal(t, "", s.violations(t))
	var logged apitest.Log
	ctx, resign := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() {
		o := manager.Options{Namespace: "kube-system", PodName: "first", History: filepath.Join(t.TempDir(), "history")}
		done <- manager.Run(ctx, s.config, o, daemon.DefaultConfig(), slog.New(slog.NewTextHandler(&logged, nil)))
	}()
	apitest.Eventually(t, func() string {
		for _, p := range apitest.Must[*v2beta1.SpiderIPPoolList](t)(s.store.Kinds().IPPools().List(t.Context(), metav1.ListOptions{})).Items {
			if len(p.OwnerReferences) > 0 || p.Status.TotalIPCount == nil {
				return fmt.Sprintf("pool %s has owners %+v and status %+v", p.Name, p.OwnerReferences, p.Status)
			}
			if diff := cmp.Diff(before[p.Name], users(t, &p)); diff != "" {
				return "the addresses in use of pool " + p.Name + " (-want +got):\n" + diff
			}
		}
		if diff := cmp.Diff(wanted, s.pins(t)); diff != "" {
			return "the pins, without which nodes lease an address (-want +got):\n" + diff
		}
		if !strings.Contains(logged.String(), "apply Holdfast's CustomResourceDefinitions") {
			return "nothing tells that conditions are not stored: " + logged.String()
		}
		return ""
	})
	apitest.Eventually(t, func() string { return s.violations(t) })
	// A StatefulSet from Spiderpool's time goes with its endpoints, and the other one keeps them.
	s.run(t, "kubectl delete statefulset db && kubectl delete pod db-0 db-1 db-2 --force --grace-period=0")
	apitest.Eventually(t, func() string {
		var left []string
		for _, e := range s.read(t).Endpoints {
			if e.Status.OwnerControllerType == "StatefulSet" {
				left = append(left, e.Name)
			}
		}
		slices.Sort(left)
		return cmp.Diff([]string{"cache-0", "cache-1"}, left)
	})
	resign()
	if err := <-done; err != nil {
		t.Error(err)
	}
	if n := strings.Count(logged.String(), "apply Holdfast's CustomResourceDefinitions"); n != 1 {
		t.Errorf("it is logged %d times", n)
	}
}
