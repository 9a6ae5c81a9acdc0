// Package diagnose is the layer that explains a cluster to people. Nothing in it gives, keeps or releases an address. It
// may import the layers from base to network.
//
//	view      holds what the kubectl plugin has read of a cluster
//	refusal   shortens the error of a CNI plugin to cause and cure
//	nodeinfo  describes a node's links, routes and CNI files
//	probe     sends the packets of `kubectl holdfast try`
package diagnose
