// Package controller is the layer of the webhook, and of the duties that every cluster needs. The duty of an optional
// feature is in that feature's folder. It may import the layers from base to agent.
//
//	reconcile    has the type Duty, its runner, and the caches that duties share
//	gc           releases addresses that no StatefulSet or virtual machine needs
//	fence        ends the leases of nodes that are gone
//	pins         maintains the pins of single pods
//	named        keeps the addresses that workloads name
//	poolstatus   maintains the status of pools, and applies defaults that the webhook could not
//	multus       renders SpiderMultusConfigs into NetworkAttachmentDefinitions
//	clustercidr  finds the networks of pods and Services for SpiderCoordinators
//	readiness    exports on which nodes agent and Multus are ready
//	refusals     gives a pod without a network an event with cause and cure
//	admission    is the webhook
//
// No ordinary pod start waits for a reconciler, and no reconciler relies on being the only instance. Each write is
// conditional on the resourceVersion that its decision was based on. So a controller that has lost the
// leadership without noticing can only get update conflicts. The election only saves requests. While there is
// no leader, the counts in the pools' status become stale, and the release of addresses is delayed.
//
// The reconcilers use their caches only to find candidates. Before they remove something, they confirm the
// decision with quorum reads: an error, an empty list or a cache proves nothing.
//
// A panic in the work on one object ends only that work, if the program has asked for it (package panics).
package controller
