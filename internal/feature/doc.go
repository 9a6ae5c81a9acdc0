// Package feature has a folder for each optional feature. A feature may import the layers from base to controller, and
// other features. What the agent needs of a feature is in a package apart from its duty, so that the agent does not link
// the controller.
//
//	dns        writes EndpointSlices with the addresses of any interface, for Services that ask
//	machines   reads KubeVirt's objects, and pins the addresses that IPAMClaims list
//	netpolicy  warns about NetworkPolicies that select pods with an underlay interface
//	pernode    divides a pool among the nodes, and numbers them
//	placement  computes a pod's node affinity, and replaces pods whose affinity is out of date
//	rails      answers DRANET
//	renumber   encodes the requests of `kubectl holdfast renumber`
//	subnets    maintains SpiderSubnets, and a pool for each application
//	takeover   prepares a switch from or to Spiderpool
//
// The lower layers and the agent should not know a feature. Where they still do, tools/upward-imports.txt says so.
package feature
