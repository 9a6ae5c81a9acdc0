// Package memapi is a Kubernetes API server in memory, for tests. It starts at once, has no goroutine of its own, and
// works on the clock of testing/synctest. Clients reach it through [Server.Config], and tests that play the other
// parts of Kubernetes write with [Server.Put].
//
// It has optimistic concurrency, generations, finalizers, the subresource status, dry runs, selectors, watches, merge
// patches, JSON patches, and the schemas of Holdfast's CRDs with their defaults. TestBothServersGiveTheSameAnswers
// compares all of these with a real server. Objects are stored as Go types, so the answers are the same to a typed
// client, but may lack a field that is false or empty.
//
// It lacks rights, the schemas' rules in CEL, the schemas of other projects, most defaults and rules of Kubernetes' own
// kinds, the selectable fields that Holdfast does not use, pages of lists, tables, server-side apply, the deletion of
// collections and the graceful deletion of pods. An object's namespace need not exist. A test that needs one of these
// uses package apitest, except that package memtest adds the chart's rights.
package memapi
