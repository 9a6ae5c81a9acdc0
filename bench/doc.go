// Command bench measures how long a pod waits for its address, and the requests, CPU time and memory that
// this costs. One run on one host measures Holdfast and two alternatives: host-local (the baseline, with one
// node and local files) and Whereabouts (cluster-wide, with a write to the API server for each change).
//
// The scenario "chain" (chain.go) measures a pod's whole network set-up on one node (node.go), with real links,
// Multus, macvlan and the coordinator. All other scenarios measure the IPAM alone, as follows.
//
// In each round, each system gets its own kube-apiserver and etcd with ten nodes (lab.go), and the processes
// that the system needs. Pods are objects bound to the nodes. The benchmark calls plugins as a container
// runtime does (plugin.go): it executes the plugin's binary with the environment and network configuration of
// the CNI specification, for a sandbox that is a network namespace. The scenarios are in scenario.go and
// sizes.go. README.md says how to run the benchmark and how to read its tables.
//
// The pods of a scenario are bound before its first ADD, because a kubelet also sees a pod some time before
// the runtime asks for an address. A system's work in that time counts as CPU time and requests, but not as
// latency. Only a rebuild sends the ADD immediately after the binding.
//
// The benchmark does not measure the kubelet, the runtime, image
// pulls, or Kubernetes' garbage collector. In a cluster, that collector deletes the SpiderEndpoint of each
// deleted stateless pod; the benchmark deletes them itself between two stages. All nodes run on this host, so
// every system shares the cores with the API server. etcd stores its data in a tmpfs instead of on its own
// disk.
package main
