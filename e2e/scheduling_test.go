//go:build e2e

//scenario:covers internal/feature/placement/affinity/ internal/controller/admission/ charts/holdfast/templates/webhook.yaml

package e2e

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
)

func TestPodGoesWhereItsAddressWorks(t *testing.T) {
	s := begin(t, "scheduling")
	nodes := s.workers()
	left := s.poolWith("left", v2beta1.IPPoolSpec{Subnet: "10.6.0.0/16", IPs: v2beta1.Ranges{"10.6.152.1-10.6.152.8"}, NodeName: nodes[:1]})
	right := s.poolWith("right", v2beta1.IPPoolSpec{
		Subnet: "10.6.0.0/16", IPs: v2beta1.Ranges{"10.6.152.17-10.6.152.24"},
		NodeAffinity: &metav1.LabelSelector{MatchLabels: map[string]string{corev1.LabelHostname: nodes[1]}},
	})

	// All four pods of a pool that excludes a worker start, and the StatefulSets begin in the same rack.
	s.deployment("web", 4, template("web", left))
	s.ready("web", 4)
	s.cordon(nodes[1])
	s.statefulSet("db", 1, template("db", "", both(left, right)))
	s.statefulSet("strict", 1, template("strict", "", both(left, right), annotated("holdfast.dev/node-affinity", "required")))
	db, strict := s.ready("db", 1), s.ready("strict", 1)
	s.uncordon(nodes[1])
	s.logScheduling("kubectl get pods -o wide")

	// The other rack is emptier, and the pod still returns to the rack of its address.
	s.deletePods(db...)
	again := s.ready("db", 1, db...)
	s.keeps(db, again)
	s.logScheduling(`kubectl get pod db-0 -o jsonpath={.spec.affinity}`)

	// While that rack is cordoned, only the pod that requires its address waits.
	s.cordon(nodes[0])
	s.deletePods(again[0], strict[0])
	s.within("10.6.152.17", "10.6.152.24", s.ready("db", 1, again...))
	s.await(grace, "kubectl holdfast why explains the Pending pod", func(ctx context.Context) error {
		out, err := s.cluster.Command(ctx, "kubectl", "holdfast", "why", "strict-0", "--namespace", s.namespace).CombinedOutput()
		if err == nil || !strings.Contains(string(out), "kubectl uncordon "+nodes[0]) {
			return fmt.Errorf("it ends with %v: %s", err, out)
		}
		return nil
	})
	s.logScheduling("kubectl holdfast why strict-0")
	s.uncordon(nodes[0])
	s.keeps(strict, s.ready("strict", 1, strict...))

	s.podIsCreatedWhileNoControllerAnswers(left)
}

// podIsCreatedWhileNoControllerAnswers sends the API server to a path of the webhook that no controller serves.
// The tests of package admission have a webhook that hangs.
func (s *scenario) podIsCreatedWhileNoControllerAnswers(pool string) {
	setPath := func(path string) {
		s.must(s.kubectl("", "patch", "mutatingwebhookconfiguration", "holdfast", "-p",
			fmt.Sprintf(`{"webhooks": [{"name": "affinity.holdfast.dev", "clientConfig": {"service": {"path": %q}}}]}`, path)))
	}
	t := template("alone", pool)
	t.Name = "alone"
	var took time.Duration
	awaitAffinity := func(want bool) {
		s.await(grace, fmt.Sprintf("a new pod has affinity: %t", want), func(ctx context.Context) error {
			started := time.Now()
			pod, err := s.cluster.Kube.CoreV1().Pods(s.namespace).Create(ctx, &corev1.Pod{ObjectMeta: t.ObjectMeta, Spec: t.Spec},
				metav1.CreateOptions{DryRun: []string{metav1.DryRunAll}})
			if took = time.Since(started); err == nil && (pod.Spec.Affinity != nil) != want {
				err = fmt.Errorf("its affinity is %v", pod.Spec.Affinity)
			}
			return err
		})
	}
	defer awaitAffinity(true)
	defer setPath("/affinity")
	setPath("/unserved")
	awaitAffinity(false)
	s.Logf("while no controller answers, a pod is created unchanged in %.2f s", took.Seconds())
	if took > 2*time.Second {
		s.Errorf("the pod waited for more than the webhook's second")
	}
}

// logScheduling runs a command in the scenario's namespace, and logs it with what it prints.
func (s *scenario) logScheduling(command string) {
	s.Helper()
	words := append(strings.Fields(command), "--namespace", s.namespace)
	out, _ := s.cluster.Command(s.ctx, words[0], words[1:]...).CombinedOutput() // The output shows a failure.
	s.Logf("$ %s\n%s", command, out)
}
