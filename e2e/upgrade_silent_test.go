//go:build e2e

//scenario:covers charts/ internal/install/
//scenario:takes 3m

package e2e

import (
	"context"
	"fmt"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/e2e/cluster"
)

func TestNodeThatDoesNotAnswerKeepsNoOtherFromItsNewAgent(t *testing.T) {
	s := begin(t, "silent")
	silent := s.workers()[0]
	before, err := s.cluster.Agents(s.ctx)
	s.must(err)
	s.Cleanup(func() { upgrade(t) })
	s.Cleanup(func() {
		if err := s.cluster.StartAgent(s.ctx, silent); err != nil {
			t.Error(err)
		}
	})
	s.must(s.cluster.StopAgent(s.ctx, silent))
	s.await(patience, "the cluster notices that "+silent+" does not answer", func(ctx context.Context) error {
		node, err := s.cluster.Kube.CoreV1().Nodes().Get(ctx, silent, metav1.GetOptions{})
		if err != nil {
			return err
		}
		for _, c := range node.Status.Conditions {
			if c.Type == corev1.NodeReady && c.Status == corev1.ConditionUnknown {
				return nil
			}
		}
		return fmt.Errorf("its conditions are %+v", node.Status.Conditions)
	})
	// The share is the chart's own. An annotation has all agents replaced.
	s.helm("upgrade", cluster.Release, "charts/holdfast", "--values=e2e/values.yaml", "--set", usualShare+",spiderpoolAgent.podAnnotations.e2e=silent")
	s.agentsServe(silent)
	after, err := s.cluster.Agents(s.ctx)
	s.must(err)
	for _, a := range after {
		for _, b := range before {
			if a.UID == b.UID && a.Spec.NodeName != silent {
				t.Errorf("%s still has its old agent", a.Spec.NodeName)
			}
		}
	}
}
