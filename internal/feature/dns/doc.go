// Package dns writes EndpointSlices with the addresses of any interface of pods, so that these addresses get DNS
// names and Services. A Service without a selector asks for such slices by annotations, which name an ordinary
// Service (the source) and an interface or pools. The package copies the slices that Kubernetes writes for the
// source, and replaces each pod's address. So selectors, readiness and named ports need no cache of pods.
//
//	request.go  parses the annotations, and checks the two Services
//	limits.go   has the limits of a Service and of a namespace
//	decode.go   reduces each object to the form that is kept
//	source.go   reads and watches a source, once for all its Services
//	members.go  lists the source's pods
//	records.go  matches them with their SpiderEndpoints and IPBlocks
//	slices.go   computes the slices of a Service, with their ports
//	dns.go      starts the watches and the workers
//	tracked.go  has the state between two reconciles
//	changes.go  watches the API server, and queues the Services that a change affects
//	sync.go     brings the slices of one Service up to date
//	write.go    creates, updates and deletes slices
//	events.go   reports problems as events of the Service
//
// The author of an EndpointSlice can send the traffic of a shared ingress or load balancer to any address
// (CVE-2021-25740). So every address comes from a SpiderEndpoint in the Service's namespace, which no tenant can
// write, and never from a pod's annotation or status. It is published only while its IPBlock agrees.
//
// A stateless pod can lose an address with its sandbox. Its agent then removes the address from the SpiderEndpoint
// after half of the cool-down, before another pod can get it. A kept address stays published, even if the current
// sandbox lacks that interface.
//
// The package keeps one watch for each source, and only its ports and the names and states of its pods. Of its own
// slices it keeps a hash. It receives the metadata of all other Services, and does not keep it. When a slice is
// created, the chart's admission policy makes the API server check each Service of that namespace.
package dns
