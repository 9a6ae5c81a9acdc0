// Package routing is an agent's part in the network of its node. The agent tells the container that
// changes that network (package nodenet) which settings running pods follow, and by which routes the node
// reaches the pods of other nodes.
//
//	network.go   the settings, pools and blocks that the agent tells the container about
//	problems.go  reports to the administrator
//	labels.go    the labels of blocks with the addresses of this node that others route
//	table.go     the routes to the pods of other nodes, from all these labels, with cover.go and change.go
//	sender.go    the connection to the container
//
// Only the addresses of one network get routes: its pods have point-to-point links, and their nodes
// forward for them. Pods of other networks are reached on their own link. So each block has a label with
// the addresses of that network ([v1alpha1.RoutedLabel]).
//
// A block has as few routes as its leases allow. They depend on nothing but the block, so a change of
// one block changes no others, and all nodes route an address to the same one.
package routing
