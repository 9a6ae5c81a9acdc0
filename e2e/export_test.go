//go:build e2e

//scenario:covers cmd/kubectl-holdfast/internal/export/ internal/feature/backups/ internal/ipam/survey/awaited.go
//scenario:takes 2m

package e2e

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/crds/holdfast/v1alpha1"
)

func TestExportAndVeleroBringAddressesBack(t *testing.T) {
	s := begin(t, "export")
	pool := s.pool("p", "10.6.153.1-10.6.153.8")
	s.statefulSet("db", 2, template("db", pool, spread))
	first := s.ready("db", 2)
	export := func(format string) string {
		out, err := s.cluster.Command(s.ctx, "kubectl-holdfast", "export", "-n", s.namespace, "-o", format).Output()
		s.must(err)
		t.Logf("kubectl holdfast export -n %s -o %s\n%s", s.namespace, format, out)
		return string(out)
	}
	export("csv")
	var own []string // The pools and networks of other scenarios are left alone.
	for document := range strings.SplitSeq(export("yaml"), "---\n") {
		if strings.Contains(document, pool) {
			own = append(own, document)
		}
	}
	manifests := strings.Join(own, "---\n")
	loseSet := func() {
		s.must(s.kubectl("", "delete", "statefulset", "db", "--cascade=foreground"))
		s.awaitUnpinned(addresses(first))
	}

	t.Log("the export comes first, and a Deployment takes all other addresses")
	loseSet()
	s.must(s.kubectl("", "delete", "spiderippool", pool))
	s.must(s.kubectl(manifests, "apply", "-f", "-"))
	s.deployment("greedy", 6, template("greedy", pool, spread))
	greedy := s.ready("greedy", 6)
	s.statefulSet("db", 2, template("db", pool, spread))
	s.keeps(first, s.ready("db", 2, first...))
	s.distinct(append(greedy, first...))

	t.Log("the StatefulSet comes first")
	s.must(s.kubectl("", "delete", "deployment", "greedy", "--cascade=foreground"))
	loseSet()
	s.must(s.kubectl("", "delete", "spiderippool", pool))
	s.statefulSet("db", 2, template("db", pool, spread))
	s.must(s.kubectl(manifests, "apply", "--server-side", "-f", "-"))
	saved := s.ready("db", 2)
	s.keeps(first, saved)

	t.Log("Velero restores the pods without owners, and then the StatefulSet")
	loseSet()
	for _, pod := range saved {
		restored := &corev1.Pod{Name: pod.Name, Labels: pod.Labels, Annotations: pod.Annotations, Spec: pod.Spec}
		restored.Labels["velero.io/restore-name"], restored.Spec.NodeName, restored.Spec.Priority = "restore", "", nil
		_, err := s.cluster.Kube.CoreV1().Pods(s.namespace).Create(s.ctx, restored, metav1.CreateOptions{})
		s.must(err)
	}
	restored := s.ready("db", 2, saved...)
	s.keeps(first, restored)
	s.statefulSet("db", 2, template("db", pool, spread))
	s.deletePods(restored...)
	s.keeps(first, s.ready("db", 2, restored...))
}

// awaitUnpinned waits until the namespace has no endpoint of these pods, and their addresses have no pins.
func (s *scenario) awaitUnpinned(of map[string]netip.Addr) {
	s.Helper()
	s.await(time.Minute, "pins and endpoints are gone", func(ctx context.Context) error {
		pins, err := s.pins(ctx)
		if err != nil {
			return err
		}
		for name, addr := range of {
			left, err := s.cluster.Kubectl(ctx, "", "get", "--namespace", s.namespace, "--ignore-not-found", "-o", "name", "spiderendpoint/"+name)
			if err != nil || left != "" || slices.ContainsFunc(pins, func(p v1alpha1.Pin) bool { return p.Address == addr.String() }) {
				return fmt.Errorf("%s still has %s (%v)", name, addr, err)
			}
		}
		return nil
	})
}
