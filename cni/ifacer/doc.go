// Package ifacer implements the CNI plugin "ifacer", which creates bonds and
// VLAN interfaces on the node. In the configuration of a SpiderMultusConfig
// with a VLAN or a bond, it runs before the main plugin and creates that
// plugin's master: the bond, or the VLAN interface "<interface>.<id>" on the
// bond or on a single interface.
//
// These interfaces belong to the node, and all pods in networks with that VLAN share them. Therefore an ADD
// only checks an existing interface against the network's settings, and a DEL keeps it. An interface stays
// until the node reboots or an administrator removes it with `ip link delete`.
//
// An ADD makes all checks before its first change, and undoes its changes if it cannot complete the interfaces.
// Complete interfaces stay even if the pod is refused afterwards, as for a missing carrier: a NIC and a switch may
// need longer than one ADD to bring a link up, and would start again at each retry.
//
// With the key "mainPlugin", the plugin also checks the link to which the main plugin attaches the pod. Networks
// on a bridge need that before the main plugin changes the bridge, and networks without an IPAM have no other
// check. In most of those, the plugin follows the main plugin.
//
//	config.go   the network configuration
//	options.go  the options of a bond, as text and in the kernel
//	effect.go   the options that the kernel would refuse or ignore
//	ensure.go   the checks and the changes of an ADD, in their order
//	bond.go     the bond
//	vlan.go     the VLAN interface
//	inuse.go    what a new bond or VLAN interface would harm
//	master.go   whether the pod's interface fits on its master
//	change.go   the changes to the node, and how they are undone
//	links.go    the node's interfaces
//	uppers.go   the interfaces on top of them, also in pods
//
// The plugin runs for every pod. It lists the node's interfaces once, while it
// holds a lock, and usually has nothing to do.
//
// The files config.go, options.go and effect.go also compile for macOS, because the kubectl plugin validates networks.
//
// A NIC that has learnt addresses or routes from IPv6 routers may join a new bond, unless it has the node's only
// default route. When a bond of mode 4 is set up, starting pods wait up to four seconds until LACP has joined all its
// NICs, because the switch would drop their announcements before that.
package ifacer
