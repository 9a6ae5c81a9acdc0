// Package v2beta1 defines the kinds for users: pools, reserved addresses, networks, settings of the
// coordinator, and endpoints, which show the addresses of each pod. Group, version, names, defaults and
// columns match Spiderpool's, so its manifests work unchanged.
//
// The schema (crds/yaml) refuses an object that is invalid by itself. ranges.go
// parses and counts the addresses of pools. Conflicts between objects, such as
// overlapping pools, are found by the webhook (internal/controller/admission), and the
// protocol in package lease is safe even if the webhook misses one.
//
// +kubebuilder:object:generate=true
// +groupName=spiderpool.spidernet.io
package v2beta1
