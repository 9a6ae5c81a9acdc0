//go:build e2e

//scenario:covers internal/kube/restore/
//scenario:takes 5m

package e2e

import (
	"testing"
	"time"
)

// soon is how long pods may wait after a restore: agents first restate what they have.
const soon = 6 * time.Minute

func TestRestoredEtcdLeavesEveryAddressToOnePod(t *testing.T) {
	s := begin(t, "restore")
	pool := s.pool("p", "10.6.13.128-10.6.13.191")
	s.statefulSet("db", 4, template("db", pool, spread))
	database := s.ready("db", 4)
	s.must(s.cluster.SaveEtcd(s.ctx))

	// What follows is younger than the snapshot: pods, and the move of two others.
	s.deployment("younger", 12, template("younger", pool, spread))
	s.ready("younger", 12)
	node := s.workers()[0]
	s.cordon(node)
	s.deletePods(database[:2]...)
	s.keeps(database, s.ready("db", 4, database[:2]...))
	s.must(s.cluster.RestoreEtcd(s.ctx))

	s.watchAddresses()
	s.deployment("later", 20, template("later", pool, spread))
	later, err := s.cluster.AwaitPods(s.ctx, soon, s.namespace, "app=later", 20)
	s.must(err)
	after := s.ready("db", 4)
	s.keeps(database, after)
	s.distinct(append(later, after...))
}
