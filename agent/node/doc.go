// Package node is the agent that runs on each node. It answers the CNI plugins on a unix socket, and caches
// everything that an answer depends on: the node's leases and their journal (package lease), the node's pods,
// and the pools. On a node with free addresses, the ADD of a stateless pod costs one journal write and no
// request to the API server. All other work happens in the background.
//
// agent.go builds the parts. start.go lists all loops, and starts them.
//
// These files handle the plugins' requests:
//
//   - server.go serves the socket and logs each request; errors.go builds the error messages.
//   - add.go handles ADD. acquire.go has its loop, and candidates.go the order of the addresses that it tries:
//     kept (match.go), restored (earlier.go), static, renumbered (renumber.go) and new. request.go builds the
//     request to package lease, detail.go computes the gateway and routes of an address, and notices.go records
//     warnings for the author of the pod.
//   - del.go handles DEL, CHECK and GC, conflict.go handles reports of IP conflicts, and release.go handles
//     the command "holdfast release".
//   - coordination.go provides the settings of the coordinator plugin.
//   - dranet.go handles ADD and DEL for DRANET's NICs, on a separate socket.
//
// pods.go, pools.go, blocks.go and node.go (Node and namespaces) hold the informers and their event handlers.
// An agent watches its own pods, its own Node and the blocks in which it has leases. Only an agent that
// installs routes to other nodes watches all objects of a kind that grows with the cluster.
//
// These files do the background work:
//
//   - heartbeat.go decides whether the agent may assign addresses; restore.go handles a restore of etcd.
//   - lostjournal.go finds the addresses in use when the agent starts without its journal.
//   - prepare.go does in advance what the ADD of a new pod would otherwise wait for.
//   - demand.go, leases.go and cooldown.go control how many free addresses the node holds of each pool.
//   - parts.go manages the node's subnet of pools with spec.perNode.
//   - survey.go waits until it is known which pods used a pool's addresses before Holdfast did.
//   - leaks.go releases addresses whose DEL never came; netns.go finds out which sandboxes still exist.
//   - ipamclaims.go reads the IPAMClaims of pods, and writes their status.
//   - migration.go takes back the addresses of a virtual machine after a failed migration.
//   - ownnode.go checks the addresses and kernel settings of the node itself.
//
// Two components are packages under agent/internal: endpoints writes the SpiderEndpoints of the node's pods,
// and routing sends the desired state to the container that configures the node's network.
package node
