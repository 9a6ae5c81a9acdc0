// Package readahead has the agent read a pod's networks as soon as the pod is bound to the node, so that
// holdfast-multus need not read them while the pod waits.
//
// A pod never gets a copy that is older than the pod, so an edit of a network applies to the next pod. Each further ADD of
// a pod gets a new read, and the copy only if the API server gives no answer. The agent needs no watch for that, and keeps
// only the networks of its own pods.
package readahead
