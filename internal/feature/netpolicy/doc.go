// Package netpolicy warns about NetworkPolicies that select pods with an underlay interface. The traffic of
// such an interface bypasses the node, where network plugins enforce policies. The package enforces nothing.
//
// [Settings.Duty] keeps one Warning event on each such policy, and [AdmissionWarner] gives the webhook the same text.
//
// A MultiNetworkPolicy does not end a warning, because its existence does not prove that it is enforced:
// multi-networkpolicy-nftables ignores a policy for a network whose first plugin it was not configured for.
// Only the annotation [acknowledgedAnnotation] ends it.
//
// The pods' networks are read from their annotations, which a tenant can write. A tenant can thereby change
// only the warnings of its own namespace.
//
// The package caches the selector of each policy. It watches the pods of a namespace that has a policy and a
// SpiderEndpoint outside the routed network. With ipam.endpoints=statefulset, or an underlay network without Holdfast's
// IPAM, it watches each namespace that has a policy. It keeps only pods that name a network or a pool or have
// ResourceClaims, unless the default network is an underlay. If the chart's values leave the controller no right to
// read networks, it treats each like a file on the nodes.
package netpolicy
