// Package routing computes the desired state of a node's network. The agent sends that state to the nodenet
// container, which applies it (package nodenet). The state consists of the coordinator settings for running
// pods, and the routes to the pods of other nodes.
//
//	network.go   watches the settings, pools and blocks from which the state is computed
//	problems.go  reports problems to the administrator, such as kernel settings that make pods lose packets
//	labels.go    labels this node's routed addresses in their blocks
//	table.go     computes routes from the labels of all blocks, with cover.go
//	sender.go    sends the state to the nodenet container
//
// Only one network, the routed network, gets routes: its pods have point-to-point links, and their nodes
// forward for them. Pods of other networks are reached on their own link. A label on each block lists the
// block's addresses that belong to the routed network ([v1alpha1.RoutedLabel]).
//
// A block gets as few routes as its leases allow. The routes depend only on the block, so a change to one
// block does not affect the routes of other blocks, and all nodes route an address to the same node.
package routing
