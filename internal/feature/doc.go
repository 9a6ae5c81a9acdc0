// Package feature has a folder for each optional feature. A feature may import the layers from base to controller, and
// other features. No lower layer imports a feature.
//
//	audit      compares all records of the addresses, those of other features too
//	backups    gives a pod the addresses that it had before an export or a backup
//	dns        writes EndpointSlices with the addresses of any interface, for Services that ask
//	machines   serves KubeVirt's virtual machines and their IPAMClaims
//	netpolicy  enforces NetworkPolicies on the interfaces that pods have on a LAN
//	pernode    divides a pool among the nodes, and numbers them
//	placement  computes a pod's node affinity, and replaces pods whose affinity is out of date
//	rails      answers DRANET
//	renumber   replaces a kept address, as `kubectl holdfast renumber` asks
//	subnets    maintains SpiderSubnets, and a pool for each application
//	takeover   prepares a switch from or to Spiderpool
//
// A feature joins through plain lists:
//
//	sources of pools, replacers  sources.go, for all programs
//	candidates of an ADD         agent/internal/features, with all else that an agent runs
//	duties, kinds of owner       internal/manager/duties.go
//
// What the agent runs of a feature is in its package onnode, so that the agent does not link the controller.
package feature
