// Package selection keeps the names that earlier releases exported for the selection of pools.
//
// Deprecated: the code is in internal/ipam/selection.
package selection

import (
	"net/netip"

	corev1 "k8s.io/api/core/v1"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/feature"
	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
)

// Deprecated: these types are internal to Holdfast.
type (
	Choice       = selection.StaticAddress
	IPAMClaim    = selection.IPAMClaim
	Input        = selection.Input
	InputError   = selection.InputError
	Master       = selection.ParentInterface
	Pools        = selection.Pools
	Refusal      = selection.PoolRefusal
	RefusedError = selection.NoUsablePoolError
	Route        = selection.Route
	Selection    = selection.SelectedPools
)

// Deprecated: these constants are internal to Holdfast.
const (
	AddressesAnnotation     = selection.AddressesAnnotation
	NamespaceIPv4Annotation = selection.NamespaceIPv4Annotation
	NamespaceIPv6Annotation = selection.NamespaceIPv6Annotation
	PoolAnnotation          = selection.PoolAnnotation
	PoolListAnnotation      = selection.PoolListAnnotation
	RoutesAnnotation        = selection.RoutesAnnotation
)

// Deprecated: ErrNoRule is internal to Holdfast.
var ErrNoRule = selection.ErrNoPoolNamed

// Deprecated: Asks is internal to Holdfast.
func Asks(pod *corev1.Pod) string { return selection.NetworkOrPoolAnnotationKey(pod) }

// Deprecated: CheckAddresses is internal to Holdfast.
func CheckAddresses(annotations map[string]string) ([]netip.Addr, error) {
	return selection.ParseAddressesAnnotation(annotations)
}

// Deprecated: ForMachine is internal to Holdfast.
func ForMachine(pod *corev1.Pod, ifname string) bool {
	return selection.PassesInterfaceToVM(pod, ifname)
}

// Deprecated: IPAMClaims is internal to Holdfast.
func IPAMClaims(pod *corev1.Pod) map[string]string { return selection.IPAMClaimNamesByInterface(pod) }

// Deprecated: Interfaces is internal to Holdfast.
func Interfaces(pod *corev1.Pod) ([]string, error) { return selection.Interfaces(pod) }

// Deprecated: IsForNode is internal to Holdfast.
func IsForNode(pool *v2beta1.SpiderIPPool, node *corev1.Node) bool {
	return selection.IsForNode(pool, node)
}

// Deprecated: IsNamedAfter is internal to Holdfast.
func IsNamedAfter(claim string, pod *corev1.Pod, ifname string) bool {
	return selection.IsIPAMClaimNamedAfterInterface(claim, pod, ifname)
}

// Deprecated: MachineInterface is internal to Holdfast.
func MachineInterface(network string) string { return selection.KubeVirtInterfaceName(network) }

// Deprecated: NamedInterfaces is internal to Holdfast.
func NamedInterfaces(pod *corev1.Pod) (named []string) {
	return selection.InterfacesWithAnnotatedPools(pod)
}

// Deprecated: Reasons is internal to Holdfast.
func Reasons(refused []Refusal) string { return selection.FormatRefusals(refused) }

// Deprecated: Select is internal to Holdfast.
func Select(in Input) (Selection, error) {
	in.Sources = feature.PoolSources()
	return selection.Select(in)
}

// Deprecated: UnknownKeys is internal to Holdfast.
func UnknownKeys(annotations map[string]string) (texts []string) {
	return selection.UnknownKeyWarnings(annotations)
}
