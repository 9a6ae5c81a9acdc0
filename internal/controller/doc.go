// Package controller is the program that works for the whole cluster. It serves the admission webhook
// (package admission), and stands for election: one controller at a time has the duties that
// [Controller.Lead] starts. Each of them is a package in this folder:
//
//	gc           gives addresses back that no StatefulSet and no virtual machine needs
//	fence        ends the leases of nodes that are gone
//	pins         keeps the pins of single pods and of IPAMClaims
//	poolstatus   keeps the status of pools, and applies defaults that the webhook could not
//	multus       renders SpiderMultusConfigs into NetworkAttachmentDefinitions
//	clustercidr  finds the networks of pods and services for SpiderCoordinators
//	reconcile    is the part that they share: queue and caches
//
// No pod start waits for any of them, and none relies on being the only one: each write is
// guarded by the version that it was judged on, so a controller that has lost the election without
// noticing can only lose races. The election saves requests and nothing else. While no controller is
// elected, counts grow old and addresses come back later.
//
// Their caches say where to look. Before something is removed, it is judged by quorum reads:
// an error, an empty list or a cache is no evidence.
package controller
