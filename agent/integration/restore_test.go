package integration

import (
	"context"
	"fmt"
	"net/netip"
	"os"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/wait"

	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
)

// goesOn is how long agents may take until they assign addresses again after etcd was restored.
const goesOn = 4 * time.Minute

// etcd is restored from a snapshot while pods run that started after it. Nothing else is done
// to the agents.
func TestAgentsGoOnAfterARestoreOfEtcd(t *testing.T) {
	if os.Getenv("LONG") == "" {
		t.Skip("agents wait for a minute and a half: make soak runs it, with LONG=yes, and the simulation plays restores")
	}
	if err := apitest.Installed(); err != nil {
		t.Skip(err)
	}
	for name, c := range map[string]struct {
		bump int64
		// young is set if the election's Lease may not have been renewed since the snapshot.
		young bool
	}{
		"as-it-was": {}, "with-later-revisions": {bump: 1_000_000_000}, "a-moment-ago": {young: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dir, err := os.MkdirTemp("", "holdfast")
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { os.RemoveAll(dir) })
			server, err := apitest.Open(t.Context(), dir)
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(server.Close)
			restoreUnderPods(t, server, c.bump, c.young)
		})
	}
}

func restoreUnderPods(t *testing.T, server *apitest.Server, bump int64, young bool) {
	servers.Prepare(t, server.Config())
	r := sceneWithNet(t, server.Config())
	nodes := []*sceneNode{r.node("a"), r.node("b"), r.node("c")}
	running := map[netip.Addr]string{} // pods by address
	start := func(n *sceneNode, name string, change ...func(*corev1.Pod)) (*corev1.Pod, netip.Addr) {
		pod := r.netPod(n, name, change...)
		addr := r.add(n, pod, "sandbox-of-"+name)
		if other := running[addr]; other != "" {
			t.Errorf("%s got %s, which %s has", name, addr, other)
		}
		running[addr] = name
		return pod, addr
	}
	start(nodes[0], "web-0", ofSet)
	ended, its := start(nodes[0], "ended")
	r.renewal()
	snapshot, err := server.Snapshot()
	if err != nil {
		t.Fatal(err)
	}

	r.del(nodes[0], ended, "sandbox-of-ended")
	delete(running, its)
	r.deletePod(ended)
	for i := range 40 { // more than two blocks
		start(nodes[1+i%2], fmt.Sprint("late-", i))
	}
	web1, home := start(nodes[1], "web-1", ofSet)
	if !young {
		r.renewal()
	}
	if err := server.Restore(t.Context(), snapshot, bump); err != nil {
		t.Fatal(err)
	}

	// The kubelet ends a pod that the API server does not know, and its StatefulSet creates it
	// again, here on another node. The others have a long grace period.
	r.del(nodes[1], web1, "sandbox-of-web-1")
	delete(running, home)
	web1 = r.netPod(nodes[2], "web-1", ofSet)
	began := time.Now()
	err = wait.PollUntilContextTimeout(t.Context(), time.Second, goesOn, true, func(context.Context) (bool, error) {
		addr, err := r.tryAdd(nodes[2], web1, "next")
		if err == nil && addr != home {
			t.Errorf("web-1 had %s and gets %s", home, addr)
		}
		return err == nil, nil
	})
	if err != nil {
		t.Fatalf("no address after %s", goesOn)
	}
	t.Logf("new addresses after %s", time.Since(began).Round(time.Second))
	running[home] = "web-1"
	for i := range 60 {
		start(nodes[i%3], fmt.Sprint("next-", i))
	}
}

// renewal waits until the election's Lease was renewed.
func (r *scene) renewal() {
	r.Helper()
	version := ""
	r.await("the Lease is renewed", func() bool {
		l, err := r.kube.CoordinationV1().Leases("kube-system").Get(r.Context(), "holdfast", metav1.GetOptions{})
		if err != nil {
			return false
		}
		before := version
		version = l.ResourceVersion
		return before != "" && before != version
	})
}
