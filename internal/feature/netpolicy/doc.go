// Package netpolicy makes NetworkPolicies hold for the interfaces that pods have on a LAN, whose traffic bypasses the
// cluster's own plugin. Its packages are:
//
//	policy    says what a NetworkPolicy means
//	onnode    finds the policies of a node's pods in the agent, and writes the node's NodeReport
//	resolver  turns reports and selectors into AddressSets in the controller
//	rules     is what the agent sends to the container node-network
//	firewall  writes the nftables rules in that container, and says where a connection is judged
//
// This package itself warns where those rules cannot hold: for virtual machines, networks with devices, DRANET's NICs,
// networks of another IPAM, and for every LAN if enforcement is off. [Settings.Duty] keeps one Warning event on each
// such policy, and [AdmissionWarner] gives the webhook the same text. Only [policy.ExemptAnnotation] ends a warning,
// because a MultiNetworkPolicy may be ignored.
//
// The warnings take the pods' networks from their annotations, which a tenant can write. A tenant can thereby change
// only the warnings of its own namespace. The pods of a namespace are watched only if it has a policy, and if its
// SpiderEndpoints or the cluster's networks show that a warning may be due.
package netpolicy
