// Package lessee is one node's side of the protocol that package lease describes: it claims and yields leases, gives
// the leased addresses to the node's pods, and records that in a journal.
//
// Begin with entry.go and phase.go (the node's state), round.go (ADD) and release.go (DEL). Then read pick.go and yield.go
// for leases, holdings.go, place.go, placenew.go and takeover.go for identities, and tidy.go. Each other file adds one
// feature, such as static addresses (static.go), early rounds (ahead.go) or a pod that gets its identity while it runs
// (adopt.go).
//
// These steps keep their state in parts. Each part has a file of its own that begins with its invariants and its
// locking: journal.go, blockcache.go, blockstore.go, stock.go, claim.go, waitqueue.go, endpointcache.go and
// identitylocks.go.
package lessee
