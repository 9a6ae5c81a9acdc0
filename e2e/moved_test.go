//go:build e2e

package e2e

import (
	"fmt"
	"strings"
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

	annotate(fmt.Sprintf(`{%q: "kube-system/macvlan-ens192", %q: %q}`, networkAnnotation, poolAnnotation, use(pool)))
	onLAN := s.ready("db", 1, plain...)
	s.within("10.6.139.1", "10.6.139.4", onLAN)

	annotate("null")
	off := s.ready("db", 1, onLAN...)
	s.within("10.244.0.0", "10.244.255.255", off)
	warnings, err := s.cluster.Warnings(s.ctx, &off[0])
	s.must(err)
	if text := strings.Join(warnings, "\n"); !strings.Contains(text, "instead of "+onLAN[0].Status.PodIP+": the interface was in network macvlan-ens192") {
		t.Errorf("no event says why the address is another one: %s", text)
	}
	s.counts(2*grace, pool, 0)
}
