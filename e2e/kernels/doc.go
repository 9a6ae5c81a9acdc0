// Package kernels sends packets through VLANs, bonds and SR-IOV on the kernels that servers have. `make kernels` runs
// its tests in guests (tools/guest), because they load drivers and need emulated NICs.
//
// The controller and the agents are real, on the API server in memory. The controller renders each network, and libcni
// starts it with Holdfast's plugins and the reference plugins. Nodes, pods, the router and the switch are network
// namespaces. The test plays the kubelet and kube-proxy.
package kernels
