// Package e2e holds the scenarios that only a cluster shows. They need the
// build tag e2e and the cluster of `make kind-up`:
//
//	go test -tags e2e ./e2e/ -v
//
// `make e2e` and `make soak` run all of them. `make test` runs with -short the
// few that name in their call of begin a fact that only a cluster shows: Multus and
// the real plugins, kubelet and containerd, a webhook that a real API server calls,
// an upgrade by a DaemonSet, and packets between pods. CI adds a few of the others:
// package rota selects them.
//
// Every scenario has its own namespace and its own pools, none of which
// overlap with another scenario's, and ends with the invariant checker (package
// checker), once while its pods run and once more when they are gone. The
// scenarios run one after the other, because they stop agents, nodes and the
// API server.
//
//	main_test.go         installs the product, runs, prints the summary
//	scenario_test.go     the beginning and the end of each scenario
//	underlay_test.go     the router, the foreign host and the switch that each scenario meets
//	workload_test.go     the objects that scenarios are made of
//	*_test.go            the scenarios, each named as the claim it checks
package e2e
