package agent

import (
	"errors"
	"net/netip"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	machines "github.com/holdfast-ipam/holdfast/internal/feature/machines/onnode"
	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
	"github.com/holdfast-ipam/holdfast/lease"
	"github.com/holdfast-ipam/holdfast/lease/leasetest"
)

// loseJournal ends the agent, and returns one that has rebuilt the node's journal on an empty disk.
func (l *life) loseJournal(t *testing.T) *life {
	t.Helper()
	l.end()
	next := l.s.begin(t, l.node.Name, leasetest.NewDisk(nil))
	if err := next.loadLeases(t.Context(), true); err != nil {
		t.Fatal(err)
	}
	return next
}

func TestFailedMigrationReturnsTheLeaseToANodeThatHasLostItsJournal(t *testing.T) {
	s := startServer(t)
	for when, ip := range map[string]string{"before": "10.35.0.1", "during": "10.35.1.1"} {
		t.Run(when+" the migration", func(t *testing.T) {
			machine, addr, ranges := "lost-"+when, netip.MustParseAddr(ip), ip+"-"+ip
			from := s.begin(t, s.node(t, machine+"-from").Name, leasetest.NewDisk(nil))
			to := s.begin(t, s.node(t, machine+"-to").Name, leasetest.NewDisk(nil))
			wantLessee := func(want *life) {
				t.Helper()
				ctx := t.Context()
				if err := errors.Join(from.resyncBlocks(ctx), from.lessee.Tidy(ctx), featureOf[*machines.Feature](from.features).ReclaimAfterFailedMigration(ctx)); err != nil {
					t.Fatal(err)
				}
				b := apitest.Must[lease.Block](t)(from.Cluster.Block(ctx, lease.Name(lease.BlockOf(addr))))
				if got, _ := b.LesseeOf(addr); got != want.node {
					t.Fatalf("%s leases %s, want %s", got.Name, addr, want.node.Name)
				}
			}

			source := from.launch(t, machine, machine+"-source")
			from.give(t, source, ranges)
			source.Status.PodIP, source.Status.PodIPs = ip, []corev1.PodIP{{IP: ip}}
			apitest.Must[*corev1.Pod](t)(s.kube.CoreV1().Pods("default").UpdateStatus(t.Context(), source, metav1.UpdateOptions{}))
			if when == "before" {
				from = from.loseJournal(t)
			}
			target := to.launch(t, machine, machine+"-target")
			to.give(t, target, ranges)
			if when == "during" {
				from = from.loseJournal(t)
			}
			wantLessee(to)

			to.stop(t, target)
			to.status(t, target, corev1.PodFailed)
			wantLessee(from)
			from.hasEndpoint(t, source, addr)
		})
	}
}
