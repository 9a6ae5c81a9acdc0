package lease

// Changes counts the addresses whose lease this lessee has gained or ended. An update whose response was lost
// is not counted.
type Changes struct {
	// Claimed counts addresses that had no lessee before, TakenOver addresses that another node leased, and
	// Yielded addresses whose lease this node ended.
	Claimed, TakenOver, Yielded int
}

// Changes returns the counts since the lessee was created.
func (l *Lessee) Changes() Changes {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.changeCounts
}

// countChanges adds the lease changes of a successful block update to the counts of [Lessee.Changes].
func (l *Lessee) countChanges(was, is *Block) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.changeCounts.add(l.node.UID, was, is)
}

func (c *Changes) add(uid string, was, is *Block) {
	had, has := was.LeasedTo(uid), is.LeasedTo(uid)
	taken := has &^ had & was.Leased()
	c.TakenOver += taken.Len()
	c.Claimed += (has &^ had &^ taken).Len()
	c.Yielded += (had &^ has).Len()
}
