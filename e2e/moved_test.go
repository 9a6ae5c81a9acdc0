//go:build e2e

package e2e

import (
	"fmt"
	"testing"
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
	s.complains(&onLAN[0], "instead of "+plain[0].Status.PodIP+": the interface was in network holdfast, and is in network macvlan-ens192")

	s.uncordon(plain[0].Spec.NodeName) // Its journal still has the first address.
	s.cordon(onLAN[0].Spec.NodeName)
	annotate("null")
	off := s.ready("db", 1, onLAN...)
	s.within("10.244.0.0", "10.244.255.255", off)
	// If the pod is back before the collector has released the first address, the node answers from its journal, and
	// does not learn of the address in between.
	if off[0].Status.PodIP != plain[0].Status.PodIP {
		s.complains(&off[0], "instead of "+onLAN[0].Status.PodIP+": the interface was in network macvlan-ens192")
	}
	s.counts(2*grace, pool, 0)
}
