package refusals

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"sync"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/internal/controller/reconcile"
	"github.com/holdfast-ipam/holdfast/internal/diagnose/refusal"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
	"github.com/holdfast-ipam/holdfast/internal/testing/memtest"
)

func TestMain(m *testing.M) {
	memtest.PrepareProcess()
	os.Exit(m.Run())
}

func TestRefusedPodGetsOneShortEventAndNoTenantCanKeepItFromIt(t *testing.T) {
	memtest.NewSuite(t, nil).Test(t, func(t *testing.T, c *memtest.Cluster) {
		client := apitest.Must[*cluster.Client](t)(cluster.New(c.Config(), nil))
		ctx, stop := context.WithCancel(t.Context())
		var running sync.WaitGroup
		defer running.Wait()
		defer stop()
		term := reconcile.Term{Cluster: client, Log: slog.New(slog.NewTextHandler(t.Output(), nil))}
		running.Go(func() { apitest.Check(t, Duty(ctx, term).Run(ctx)) })
		written := 0
		write := func(namespace, ofNamespace, pod, reason, message string) {
			written++
			c.Put("events", &corev1.Event{
				Namespace: namespace, Name: fmt.Sprint("e", written), Type: corev1.EventTypeWarning, Reason: reason, Message: message,
				InvolvedObject: corev1.ObjectReference{Kind: "Pod", Namespace: ofNamespace, Name: pod}, Source: corev1.EventSource{Host: "worker"},
			})
		}
		const failed = `failed to setup network for sandbox "0a1b": plugin type="macvlan" failed (add): `
		write("shop", "shop", "first", "Scheduled", "")
		time.Sleep(time.Minute)
		for i := range 10 * eventBurst {
			write("flood", "flood", fmt.Sprint("pod-", i), refusal.KubeletReason, failed+"no")
		}
		write("flood", "shop", "forged", refusal.KubeletReason, failed+"no")
		write("shop", "shop", "refused", refusal.KubeletReason, failed+"no")
		write("shop", "shop", "no-image", refusal.KubeletReason, "failed to get sandbox image")
		write("shop", "shop", "without-ipam", refusal.KubeletReason, failed+"Link not found")
		write("shop", "shop", "reported", refusal.Reason, "its NICs are eno1")
		write("shop", "shop", "reported", refusal.KubeletReason, failed+"Link not found")
		time.Sleep(time.Minute)

		got := map[string]int{}
		for _, e := range apitest.Must[*corev1.EventList](t)(client.Kube().Events("").List(ctx, metav1.ListOptions{FieldSelector: "reason=" + refusal.Reason})).Items {
			if e.Namespace == "flood" {
				got["flood"]++
			} else {
				got[e.InvolvedObject.Name]++
			}
		}
		if diff := cmp.Diff(map[string]int{"flood": eventBurst, "refused": 1, "without-ipam": 1, "reported": 1}, got); diff != "" {
			t.Errorf("the events by pod (-want +got):\n%s", diff)
		}
	})
}
