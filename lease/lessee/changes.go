package lessee

import "github.com/holdfast-ipam/holdfast/lease"

// Changes counts the addresses whose lease this node has gained or ended. An update whose response was lost
// is not counted.
type Changes struct {
	// Claimed counts addresses that no node leased before. TakenOver counts addresses that another node
	// leased. Yielded counts addresses whose lease this node ended.
	Claimed, TakenOver, Yielded int
}

// Changes returns the counts since the lessee was created.
func (l *Lessee) Changes() Changes {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.blocks.changes
}

func (c *Changes) addLeaseDifference(nodeUID string, before, after *lease.Block) {
	had, has := before.LeasedTo(nodeUID), after.LeasedTo(nodeUID)
	taken := has &^ had & before.Leased()
	c.TakenOver += taken.Len()
	c.Claimed += (has &^ had &^ taken).Len()
	c.Yielded += (had &^ has).Len()
}
