// Package memapi is a Kubernetes API server in memory, for tests. It starts at once, has no goroutine of its own, and
// works on the clock of testing/synctest. Clients reach it through [Server.Config], and tests that play the other
// parts of Kubernetes write with [Server.Put].
//
// It has optimistic concurrency, generations, finalizers, the subresource status, selectors, watches, merge patches,
// JSON patches, and the schemas of Holdfast's CRDs with their defaults.
//
// It lacks rights, the schemas' rules in CEL, the defaults and the validation of Kubernetes' own kinds, pages of lists,
// server-side apply and the graceful deletion of pods. A test that needs one of these uses package apitest.
package memapi
