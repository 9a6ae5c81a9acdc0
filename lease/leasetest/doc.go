// Package leasetest implements the two interfaces of the protocol in memory, with all
// the faults that the real ones can have: a [Cluster] that loses races and answers, and
// a [Disk] that loses writes that were not synced. Both are safe for concurrent use and
// deterministic: without concurrent calls, the same calls and faults give the same run.
//
// [ClusterSuite] and [DiskSuite] test the expectations of the protocol. The Kubernetes
// API server and the bbolt file must pass the same suites, so a test against the fakes
// holds for them too.
package leasetest
