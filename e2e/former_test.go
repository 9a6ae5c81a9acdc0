//go:build e2e

//scenario:covers lease/former.go lease/lessee/former.go internal/controller/gc/former.go
//scenario:takes 40s

package e2e

import "testing"

func TestStatefulSetThatIsAppliedAgainHasItsFormerAddresses(t *testing.T) {
	s := begin(t, "former")
	pool := s.wholePool("p", "10.6.192.1-10.6.192.9")
	s.statefulSet("db", 3, template("db", pool, spread))
	first := s.ready("db", 3)
	remove := func() {
		s.must(s.kubectl("", "delete", "statefulset", "db", "--cascade=foreground"))
		s.awaitUnpinned(addresses(first))
	}

	t.Log("at once, while the addresses cool down")
	remove()
	s.statefulSet("db", 3, template("db", pool, spread))
	second := s.ready("db", 3, first...)
	s.keeps(first, second)

	t.Log("on one node, after other pods have come")
	remove()
	s.counts(grace, pool, 0)
	s.deployment("web", 3, template("web", pool, spread))
	s.ready("web", 3)
	s.statefulSet("db", 3, template("db", pool, onNode(s.workers()[0])))
	s.keeps(first, s.ready("db", 3, second...))
}
