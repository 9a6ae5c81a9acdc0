// Package manager is the program holdfast-controller. It serves the admission webhook and takes part in leader
// election. Only the leader runs the duties, each of which has one line in duties.go. This is the place where the
// features join the controller, so it may import every layer but testing.
//
// Where the chart cannot query the cluster, one controller runs in a Deployment. Above 100 nodes, the scheduler looks
// at only some, and can miss the control plane. On a node that is new to it, this controller has no record of etcd's
// history, and learns of a restore only from the agents.
package manager
