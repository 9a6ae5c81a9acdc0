// Package placement replaces pods that cannot start because their node affinity is missing or out of date. Such a pod
// was created before its pool or network, as Helm does it, or while the webhook was away, or before its pool was
// corrected. Package affinity judges the pod, for this package and for `kubectl holdfast why`.
//
// Neither the node nor the affinity of a pod can be changed. So the pod is deleted, and its owner's next pod passes the
// webhook. A scheduling gate would help only the first kind of pod, and would hold it while no controller runs.
//
// The request is a deletion and not an eviction, because only then does the chart's admission policy see the pod. An
// eviction ignores the disruption budget of a Pending pod too. The deletion is conditional on the version of the pod
// that was judged. Pools and networks come from the webhook's caches, so a stale one can cost a waiting pod its place,
// but never an address.
//
// Pending pods are watched while a pool is limited to some nodes. A pod that starts within 5 s costs no request. One
// that waits is read again when a pool or one of its networks changes, and otherwise every 30 s to 10 minutes.
//
//	watch.go   finds the pods that wait, and notices what may change their verdict
//	check.go   judges one pod, and deletes it or records why it stays
//	rounds.go  limits the deletions for one owner
//	job.go     keeps a Job within its backoff limit
package placement
