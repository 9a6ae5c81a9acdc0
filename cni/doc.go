// Package cni implements the IPAM plugin "spiderpool" and defines the API
// between the plugins and the agent of their node.
//
// The plugin makes no decisions. It reads the network configuration and the
// environment (CNI specification 0.3.0 to 1.1.0), sends a request to the agent
// over a unix socket, and prints the answer. The path of an ADD:
//
//	Add (ipam.go)  ->  agent's server  ->  lease: acquire  ->  journal: put
//
// With IP conflict or gateway detection, the plugin probes the addresses on the pod's link before it prints
// them (conflictprobe.go, package detect). If another host uses an address, the plugin reports the conflict
// to the agent.
//
// [Add], [Del], [Check], [GC] and [Ready] implement the verbs of CNI.
// contract.go defines the API, client.go and http.go are its client. The
// package has no Kubernetes client and reads only what an ADD needs, because
// the runtime starts one process for each interface of each pod.
package cni
