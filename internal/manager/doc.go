// Package manager implements the cluster-wide controller. It serves the admission webhook (package
// admission) and takes part in leader election. Only the leader runs the duties. Each is a [reconcile.Duty]
// with one line in duties.go, and most have a package in this folder:
//
//	gc           releases addresses that no StatefulSet or virtual machine needs
//	fence        ends the leases of nodes that are gone
//	pins         maintains the pins of single pods
//	ipamclaims   pins the addresses that IPAMClaims list
//	poolstatus   maintains the status of pools, and applies defaults that the webhook could not
//	numbering    gives nodes the numbers that select their parts of pools
//	multus       renders SpiderMultusConfigs into NetworkAttachmentDefinitions
//	clustercidr  finds the networks of pods and services for SpiderCoordinators
//	netpolicy    warns about NetworkPolicies that select pods with an underlay interface
//	dns          writes EndpointSlices with the addresses of any interface, for Services that ask
//	placement    replaces pods that cannot start because their node affinity is out of date
//	reconcile    provides the runner, the queue and the caches that the others share
//
// No pod start waits for a reconciler, and no reconciler relies on being the only instance. Each write is
// conditional on the resourceVersion that its decision was based on. So a controller that has lost the
// leadership without noticing can only get update conflicts. The election only saves requests. While there is
// no leader, the counts in the pools' status become stale, and the release of addresses is delayed.
//
// The reconcilers use their caches only to find candidates. Before they remove something, they confirm the
// decision with quorum reads: an error, an empty list or a cache proves nothing.
//
// A panic in the work on one object ends only that work, if the program has asked for it (package panics).
//
// Where the chart cannot query the cluster, one controller runs in a Deployment. Above 100 nodes, the scheduler looks
// at only some, and can miss the control plane. On a node that is new to it, this controller has no record of etcd's
// history, and learns of a restore only from the agents.
package manager
