// Package neighbours tests Holdfast beside the programs that other people's clusters have: another network
// plugin, an older Kubernetes, other versions of Helm, Argo CD, Flux, Istio, an operator, and CRI-O's CNI library.
//
// Each test in neighbours_test.go replaces the kind cluster by one with a strict rp_filter on nodes and in pods, and installs the
// chart with its default values. The tests need the build tag e2e, root, and micromamba:
//
//	make neighbours
//	KEEP_CLUSTER=1 go test -tags e2e -v -timeout 0 ./e2e/neighbours -run 'Flannel/reach'
//
// With KEEP_CLUSTER=1, a test continues on the cluster that exists, and leaves it running.
//
// The script prepare builds the neighbours from the Go modules in programs/, and takes the others from
// Debian and conda-forge. Their manifests and charts come from their own sources, with the images changed.
package neighbours
