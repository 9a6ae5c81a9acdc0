//go:build e2e

package e2e

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"testing"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/crds/holdfast/v1alpha1"
	"github.com/holdfast-ipam/holdfast/e2e/cluster"
	"github.com/holdfast-ipam/holdfast/lease"
)

func TestStatefulSetThatMovesOntoTheLANAndOffGetsAddressesThatWorkThere(t *testing.T) {
	s := begin(t, "moved", "the names and links of networks come from the runtime's configurations and from Multus")
	pool := s.pool("lan", "10.6.139.1-10.6.139.4")
	s.statefulSet("db", 1, template("db", "", noAnnotations))
	plain := s.ready("db", 1)
	annotate := func(annotations string) {
		s.must(s.kubectl("", "patch", "statefulset", "db", "--type", "merge", "--patch", `{"spec": {"template": {"metadata": {"annotations": `+annotations+`}}}}`))
	}

	s.cordon(plain[0].Spec.NodeName)
	annotate(fmt.Sprintf(`{%q: "kube-system/macvlan-ens192", %q: %q}`, networkAnnotation, poolAnnotation, use(pool)))
	onLAN := s.ready("db", 1, plain...)
	s.within("10.6.139.1", "10.6.139.4", onLAN)
	// Until then, the first node would give the address back without a look at the endpoint.
	s.awaitNoPinAt(cluster.Address(&plain[0]))

	s.uncordon(plain[0].Spec.NodeName)
	s.cordon(onLAN[0].Spec.NodeName)
	annotate("null")
	off := s.ready("db", 1, onLAN...)
	s.within("10.244.0.0", "10.244.255.255", off)
	s.complains(&off[0], "instead of "+onLAN[0].Status.PodIP+": the interface was in network macvlan-ens192")
	s.counts(2*grace, pool, 0)
}

func (s *scenario) awaitNoPinAt(addr netip.Addr) {
	s.Helper()
	s.await(2*grace, fmt.Sprintf("%s has no pin", addr), func(ctx context.Context) error {
		b, err := s.cluster.CRDs.IPBlocks().Get(ctx, lease.Name(lease.BlockOf(addr)), metav1.GetOptions{})
		if apierrors.IsNotFound(err) {
			return nil
		}
		if err == nil && slices.ContainsFunc(b.Spec.Pins, func(p v1alpha1.Pin) bool { return p.Address == addr.String() }) {
			return fmt.Errorf("its block has the pins %+v", b.Spec.Pins)
		}
		return err
	})
}
