//go:build e2e

//scenario:covers internal/ipam/selection/ agent/

package e2e

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
)

// both is the annotation that names two pools.
func both(one, two string) option {
	return annotated(poolAnnotation, fmt.Sprintf(`{"ipv4": [%q, %q]}`, one, two))
}

// The pod only prefers the rack of its address, so it moves when that rack is cordoned.
func TestPodThatMovesToAnotherRackGetsAnAddressOfThatRack(t *testing.T) {
	s := begin(t, "racks")
	nodes := s.workers()
	left := s.poolWith("left", v2beta1.IPPoolSpec{Subnet: "10.6.0.0/16", IPs: v2beta1.Ranges{"10.6.13.96-10.6.13.97"}, NodeName: nodes[:1]})
	right := s.poolWith("right", v2beta1.IPPoolSpec{Subnet: "10.6.0.0/16", IPs: v2beta1.Ranges{"10.6.13.98-10.6.13.99"}, NodeName: nodes[1:2]})
	s.cordon(nodes[1])
	s.statefulSet("db", 1, template("db", "", both(left, right)))
	before := s.ready("db", 1)
	s.within("10.6.13.96", "10.6.13.97", before)
	s.uncordon(nodes[1])
	s.cordon(nodes[0])
	s.deletePods(before...)
	after := s.ready("db", 1, before...)
	s.within("10.6.13.98", "10.6.13.99", after)
	s.complains(&after[0], "after its move: pool "+left+" is not for node "+nodes[1])
	s.counts(grace, left, 0)
}

func TestPodThatIsMadeAnewFollowsTheRouter(t *testing.T) {
	s := begin(t, "router")
	pool := s.poolWith("p", v2beta1.IPPoolSpec{Subnet: "10.6.0.0/16", IPs: v2beta1.Ranges{"10.6.13.100-10.6.13.103"}, Gateway: "10.6.0.1"})
	s.statefulSet("db", 1, template("db", pool))
	before := s.ready("db", 1)
	s.must(s.kubectl("", "patch", "spiderippool", pool, "--type=merge", "-p",
		`{"spec": {"gateway": "10.6.0.254", "routes": [{"dst": "10.9.0.0/16", "gw": "10.6.0.253"}]}}`))
	s.deletePods(before...)
	s.keeps(before, s.ready("db", 1, before...))
	s.await(grace, "the pod has the present routes", func(ctx context.Context) error {
		routes, err := s.cluster.Kubectl(ctx, "", "exec", "--namespace="+s.namespace, "db-0", "--", "ip", "route")
		if err == nil && (!strings.Contains(routes, "default via 10.6.0.254") || !strings.Contains(routes, "10.9.0.0/16 via 10.6.0.253")) {
			err = fmt.Errorf("it has\n%s", routes)
		}
		return err
	})
}
