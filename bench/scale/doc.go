// Command scale measures the load of many agents on an API server, and how it grows
// with their number.
//
// At each size it starts one kube-apiserver and etcd, so many Node objects, and
// as many whole agents (node.Run), all in one process beside its own
// (carrier.go). The controller has another process. Each agent has a client and a connection, a journal and a socket of
// its own, and is the same service account to the API server, as in a
// DaemonSet, so that the server's priority and fairness treats them as it does
// there. The run plays the rest of the cluster: kubelets, runtimes, the scheduler, the
// controllers of StatefulSets and of garbage. The phases are in
// phases.go.
//
// Requests, watch events and bytes are counted in the agents' own connections
// (transport.go), so requests of the run itself are not among them. Bytes by
// kind are counted in bodies, after decompression: the API server compresses
// large answers and events. Bytes on the network, TLS and HTTP/2 included, are
// counted in the connections as a whole.
//
// With --routes it measures only what it costs that nodes reach the pods of the others
// (routes.go).
//
// Missing are kubelets' own traffic (status of nodes, events), other
// controllers, a second API server, disks of their own for nodes and etcd.
// All nodes share this machine with the API server, so latencies and CPU time
// say little about a cluster, while requests, events and bytes say much.
package main
