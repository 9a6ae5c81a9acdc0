//go:build e2e

//scenario:covers lease/ agent/

package e2e

import (
	"context"
	"fmt"
	"testing"

	corev1 "k8s.io/api/core/v1"
)

// The annotation ippools names the interface, so the agent knows all that the ADD will ask for.
func TestFirstAddressOfAStatefulSetPodIsThereBeforeItsADD(t *testing.T) {
	s := begin(t, "early")
	node := s.workers()[0]
	pool := s.pool("p", "10.6.13.192-10.6.13.199")
	before := s.requestsOfADD(node)
	s.statefulSet("db", 3, template("db", "", onNode(node), func(t *corev1.PodTemplateSpec) {
		delete(t.Annotations, poolAnnotation)
		t.Annotations["ipam.spidernet.io/ippools"] = fmt.Sprintf(`[{"interface": "eth0", "ipv4": [%q]}]`, pool)
	}))
	s.within("10.6.13.192", "10.6.13.199", s.ready("db", 3))
	if n := s.requestsOfADD(node) - before; n != 0 {
		t.Errorf("the first ADDs waited for %d requests to the API server, want none", n)
	}
}

// An address cools down for five seconds, unless its pool is scarce and its sandbox is gone.
func TestDeploymentIsMadeAnewOnExactlyItsAddressesWithoutARest(t *testing.T) {
	s := begin(t, "scarce")
	const size, rest = 6, 5.0
	node := s.workers()[0]
	pool := s.pool("p", "10.6.13.216-10.6.13.221")
	s.deployment("web", size, template("web", pool, onNode(node)))
	s.ready("web", size)
	s.scale("deployment/web", 0)
	s.await(patience, "every pod is gone", func(ctx context.Context) error {
		pods, err := s.cluster.Pods(ctx, s.namespace, "app=web")
		if err == nil && len(pods) > 0 {
			err = fmt.Errorf("%d pods are left", len(pods))
		}
		return err
	})
	seconds := func() float64 { return s.metric(node, `holdfast_cni_request_duration_seconds_sum{verb="add"}`) }
	before := seconds()
	s.scale("deployment/web", size)
	s.ready("web", size)
	if mean := (seconds() - before) / size; mean > rest/2 {
		t.Errorf("an ADD took %.1f s on average: the addresses have cooled down", mean)
	} else {
		t.Logf("an ADD took %.2f s on average", mean)
	}
}
