// Package standalone tests whole agents against a real API server. There is no
// cluster: pods are objects, and the tests send the requests of a runtime. The
// tests check what a pod start costs in requests, and what an agent promises while
// the API server is away, after a crash, and when a journal or a Node is lost.
package standalone
