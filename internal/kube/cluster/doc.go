// Package cluster implements [lease.Cluster] on a Kubernetes API server.
//
// # What makes a write guarded
//
// An update is a JSON merge patch (RFC 7386) with the metadata.resourceVersion of the
// object that it was derived from. The API server answers 409 if the object has another
// version by then. Unlike a PUT, a patch keeps labels and annotations of other programs. A
// creation is a POST, a removal a DELETE with the resourceVersion as precondition. It needs
// no UID: a resourceVersion is never reused, so it identifies the object too.
//
// Each write changes an annotation ([WriteNonceAnnotation]), because the API server keeps the resourceVersion if
// an update changes nothing. An earlier update whose response was lost may still be in flight. Only a new
// resourceVersion ensures that this update cannot take effect later.
//
// # What an answer means
//
// A write is retried only after a 429, which means that it was not processed. client-go would also retry
// after a 5xx with Retry-After, but the API server sends that response too if etcd stored the write and was
// slow to confirm it. The retry would conflict with the first write, and package lease takes a conflict to
// mean "never took effect".
//
// A 404 means that the object does not exist only if it names the object. Otherwise it comes
// from an API server that does not serve the kind (yet), and means nothing.
//
// # No finalizers
//
// Neither IPBlocks nor SpiderEndpoints have a finalizer: the deletion of an object must not wait for a node
// to come back. Instead, a stateless pod owns its SpiderEndpoint, so that garbage collection deletes both
// together.
package cluster
