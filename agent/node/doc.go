// Package node is the agent of a node. It answers the CNI plugins on a unix socket, and caches what an
// answer depends on: the node's leases and their journal (package lease), the node's pods, and the pools.
// The ADD of a stateless pod on a node that has free addresses is one write of the journal and no request
// to the API server; everything else happens in the background.
//
// Answers to the plugins:
//
//   - server.go: the socket, and one line of log for each request; errors.go: what a failed one says
//   - add.go: ADD; request.go: what the pod and its annotations ask of package lease; match.go: which
//     address of an identity an interface gets; detail.go: gateway and routes of an address;
//     notices.go: events for the author of the pod
//   - del.go: DEL, CHECK and GC; conflict.go: reports of IP conflicts; release.go: holdfast release
//   - coordination.go: the settings of the coordinator plugin
//   - dranet.go: ADD and DEL for the cards of DRANET, on a socket of its own
//
// Caches, each with what follows from its events. An agent watches its own pods, its own Node and the
// blocks in which it has leases. It watches all objects of a kind that grows with the cluster only where
// it makes routes to other nodes:
//
//   - pods.go, pools.go, blocks.go, node.go (Node and namespaces)
//
// Background work:
//
//   - heartbeat.go: whether the agent may assign addresses; setback.go: etcd was restored
//   - prepare.go: what the ADD of a new pod would otherwise wait for
//   - demand.go, leases.go, earlyrest.go: how many free addresses the node keeps of each pool
//   - parts.go: the node's part of pools with spec.perNode
//   - survey.go: whether pods had addresses of a pool before Holdfast assigned any
//   - leaks.go: addresses whose DEL never came; netns.go: the sandboxes that are left on the node
//   - ipamclaims.go: the IPAMClaims that pods name, and their status
//   - migration.go: the addresses of a virtual machine after a failed migration
//   - ownnode.go: addresses and kernel settings of the node itself
//
// Two parts are packages under agent/internal: endpoints writes the SpiderEndpoints of the node's pods,
// and nodenetwork tells the container that changes the node's network what it should be.
package node
