// Package subnetplan decides which addresses of a SpiderSubnet each automatic pool has. [Make] is a pure function
// from the state of one subnet to the pools that have to be created, changed or deleted. It keeps nothing between
// two calls and never reads the subnet's status, so a new controller continues where another has stopped.
//
// An automatic pool is an ordinary pool, and agents lease its addresses like any others. So no mistake here can
// give an address to two pods. A plan follows these rules:
//
//   - A pool gets only addresses that are in no other pool, and that are neither leased, pinned nor reserved.
//   - A pool loses no address that is leased or pinned, and is not deleted while it has one. Agents lease no spare
//     addresses of automatic pools, so every unused address can be dropped soon. All addresses of a pool that was
//     never surveyed count as pinned, because it may be a pool of another IPAM.
//   - A pool is left as it is while its application or its namespace is unknown.
//   - A namespace has a limited number of pools, and never gets more pools than it may have addresses.
//   - An address counts for a pool only if it is free, or the pool's application has it. Package holder says who has
//     it (usage.go).
//   - An address that an export or a backup requests goes to the pool of its application, and to no other (grant.go).
//   - A pool keeps the addresses that it no longer needs for a week, unless others lack them (surplus.go).
//   - Older applications are served first, and no application gets fewer addresses than it needs for another's sake.
//
// Two races remain, and a later plan repairs each. Two controllers may put the same address into two pools. The
// address then stays in the pool whose pod has it, or else in the first by rank. And an agent with a stale cache may
// give a pod an address that its pool has just dropped. That address returns to the pool, unless another pool has got
// it. That pool then gets one more address for as long as the pod runs. If the first pool was deleted, a kept address
// goes to the application's next pool, as if it were requested.
package subnetplan
