package pins

import (
	"context"
	"log/slog"
	"net/netip"
	"sync"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/internal/controller/reconcile"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
	"github.com/holdfast-ipam/holdfast/internal/testing/memtest"
	"github.com/holdfast-ipam/holdfast/lease"
)

func TestSurveyedAddressIsFreeAtOnceOnlyIfItsKubeletHasEndedThePod(t *testing.T) {
	memtest.NewSuite(t, memtest.ChartRights(t)).Test(t, func(t *testing.T, server *memtest.Cluster) {
		c := apitest.Must[*cluster.Client](t)(cluster.New(server.Config(), nil))
		own := apitest.Must[*cluster.Client](t)(cluster.New(apitest.As(t, server.Config(), apitest.ControllerAccount), nil))
		ctx, stop := context.WithCancel(t.Context())
		var running sync.WaitGroup
		defer running.Wait()
		defer stop()
		term := reconcile.Term{Caches: reconcile.NewCaches(ctx, own, 0), Cluster: own, Log: slog.New(slog.DiscardHandler)}
		running.Go(func() { term.Blocks.RunWithContext(ctx) })
		running.Go(func() { apitest.Check(t, Config{CheckPeriod: DefaultCheckPeriod}.Duty(ctx, term).Run(ctx)) })

		pods, addrs := c.Kube().Pods("default"), map[string]netip.Addr{}
		survey := func(name, addr string) {
			addrs[name] = netip.MustParseAddr(addr)
			pod := apitest.Must[*corev1.Pod](t)(pods.Create(ctx, &corev1.Pod{Name: name, Spec: corev1.PodSpec{NodeName: "a", Containers: []corev1.Container{{Name: "c"}}}}, metav1.CreateOptions{}))
			pod.Status = corev1.PodStatus{Phase: corev1.PodRunning, PodIP: addr, PodIPs: []corev1.PodIP{{IP: addr}}}
			apitest.Must[*corev1.Pod](t)(pods.UpdateStatus(ctx, pod, metav1.UpdateOptions{}))
			apitest.Check(t, cluster.UpdateBlock(ctx, c, lease.BlockOf(addrs[name]), func(b *lease.Block) bool {
				return b.Hold(addrs[name], lease.Holder{Kind: lease.HolderPod, Namespace: "default", Name: name, Interface: "eth0"}.Identity())
			}))
			time.Sleep(time.Second)
		}
		end := func(name string, phase corev1.PodPhase, container corev1.ContainerState) {
			pod := apitest.Must[*corev1.Pod](t)(pods.Get(ctx, name, metav1.GetOptions{}))
			pod.Status.Phase, pod.Status.ContainerStatuses = phase, []corev1.ContainerStatus{{Name: "c", State: container}}
			apitest.Must[*corev1.Pod](t)(pods.UpdateStatus(ctx, pod, metav1.UpdateOptions{}))
			apitest.Check(t, pods.Delete(ctx, name, *metav1.NewDeleteOptions(0)))
		}
		after := func(pause time.Duration, want map[string]bool) {
			t.Helper()
			time.Sleep(pause)
			for name, isPinned := range want {
				b, err := c.Block(ctx, lease.Name(lease.BlockOf(addrs[name])))
				if _, is := b.PinAt(addrs[name]); cluster.IgnoreNotFound(err) != nil || is != isPinned {
					t.Errorf("after %s, the address of pod %s is pinned: %t, %v", pause, name, is, err)
				}
			}
		}
		runs, ended := corev1.ContainerState{Running: &corev1.ContainerStateRunning{}}, corev1.ContainerState{Terminated: &corev1.ContainerStateTerminated{}}

		survey("forced", "10.0.0.1")
		survey("lost", "10.0.0.2")
		survey("ended", "10.0.0.3")
		end("forced", corev1.PodRunning, runs)
		end("lost", corev1.PodFailed, runs) // Kubernetes gives up the pods of a node that does not answer.
		end("ended", corev1.PodSucceeded, ended)
		after(time.Second, map[string]bool{"forced": true, "lost": true, "ended": false})
		after(2*DefaultCheckPeriod, map[string]bool{"forced": false, "lost": false})

		survey("later", "10.0.0.4")
		end("later", corev1.PodSucceeded, ended)
		after(time.Second, map[string]bool{"later": false})
	})
}
