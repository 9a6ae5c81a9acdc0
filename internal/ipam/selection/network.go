package selection

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	nadv1 "github.com/k8snetworkplumbingwg/network-attachment-definition-client/pkg/apis/k8s.cni.cncf.io/v1"
	corev1 "k8s.io/api/core/v1"

	"github.com/holdfast-ipam/holdfast/internal/base/bounded"
	"github.com/holdfast-ipam/holdfast/internal/kube/application"
	"github.com/holdfast-ipam/holdfast/internal/kube/dra"
)

const (
	// defaultNetworkAnnotation is the pod annotation that names the Multus network of the first interface.
	defaultNetworkAnnotation = "v1.multus-cni.io/default-network"
	// networksAnnotation is the pod annotation that names the Multus networks of the secondary interfaces
	// (Network Plumbing Working Group, multi-network specification 1.3, section 4.1).
	networksAnnotation = nadv1.NetworkAttachmentAnnot
	// multusNamespace is where Multus looks for a default network that is named without a namespace. If
	// Multus has a cluster network configured, it looks in that network's namespace instead.
	multusNamespace = "kube-system"

	firstInterface           = "eth0"
	secondaryInterfacePrefix = "net" // Secondary interfaces are called net1, net2, ... by default.
)

type multusNetwork struct {
	Namespace string `json:"namespace"`
	Name      string `json:"name"`
	Interface string `json:"interface"`
	// IPs holds the static addresses that the pod requests, as a JSON list of strings.
	IPs json.RawMessage `json:"ips"`
	// MAC is the hardware address that the pod requests, as a JSON string.
	MAC json.RawMessage `json:"mac"`
	// CNIArgs holds the arguments that Multus passes to the plugins under the key args.cni.
	CNIArgs json.RawMessage `json:"cni-args"`
	// DefaultRoute is set if the network has the key default-route.
	DefaultRoute json.RawMessage `json:"default-route"`
	// IPAMClaim is the name of an IPAMClaim in the pod's namespace.
	IPAMClaim string `json:"ipam-claim-reference"`
}

func (n multusNetwork) String() string { return n.Namespace + "/" + n.Name }

// Network returns the namespace/name of the interface's Multus network. Only the fields Pod, Interface and
// ClusterNetwork have to be set.
func (in *Input) Network() (string, error) {
	p := in.withDecodedPod().Decoded
	if in.Interface == firstInterface {
		return p.networkOfFirstInterface(in.ClusterNetwork)
	}
	if p.secondaryNetworks.err != nil {
		return "", p.secondaryNetworks.err
	}
	for _, n := range p.secondaryNetworks.value {
		if n.Interface == in.Interface {
			return n.String(), nil
		}
	}
	return "", fmt.Errorf("the network of %s is not known: the pod's annotation %s has none for it", in.Interface, networksAnnotation)
}

// networkOfFirstInterface returns the namespace/name of the Multus network of eth0: see [Input.ClusterNetwork].
func (p *Pod) networkOfFirstInterface(clusterNetwork string) (string, error) {
	_, annotated := p.Object.Annotations[defaultNetworkAnnotation]
	networks := p.defaultNetwork.value
	switch {
	case !annotated && clusterNetwork == "":
		return "", fmt.Errorf("the network of %s is not known: name it in the pod's annotation %s", firstInterface, defaultNetworkAnnotation)
	case !annotated:
		return clusterNetwork, nil
	case p.defaultNetwork.err != nil:
		return "", p.defaultNetwork.err
	case len(networks) != 1:
		return "", fmt.Errorf("the pod's annotation %s names %d networks: name one", defaultNetworkAnnotation, len(networks))
	}
	defaultNamespace, _, _ := strings.Cut(cmp.Or(clusterNetwork, multusNamespace), "/")
	return cmp.Or(networks[0].Namespace, defaultNamespace) + "/" + networks[0].Name, nil
}

// CheckNetwork returns an [*InputError] if the pod attaches the interface to a Multus network of another
// namespace that is not shared. sharedNamespaces is a comma-separated list; an empty list shares all
// namespaces. Multus itself checks this only for secondary interfaces. Only the fields Pod, Interface and
// ClusterNetwork have to be set.
func (in *Input) CheckNetwork(sharedNamespaces string) error {
	key := networksAnnotation
	if in.Interface == firstInterface {
		key = defaultNetworkAnnotation
	}
	if sharedNamespaces == "" || dra.IsInterface(in.Interface) || in.Pod.Annotations[key] == "" {
		// Without the annotation, the interface is in the cluster's default network.
		return nil
	}
	network, err := in.Network()
	if err != nil {
		return &InputError{Where: describePodAnnotation(key), Reason: err.Error()}
	}
	namespace, _, _ := strings.Cut(network, "/")
	if namespace == in.Pod.Namespace || slices.Contains(strings.Split(sharedNamespaces, ","), namespace) {
		return nil
	}
	return &InputError{Where: describePodAnnotation(key), Reason: fmt.Sprintf(
		"network %s is for pods of namespace %s only: name one of namespace %s, or ask an administrator to share it (the chart's value multus.sharedNamespaces)",
		network, namespace, in.Pod.Namespace)}
}

// AddressesInCNIArgs returns the entries under the key "ips" of an interface's cni-args. They reach the agent
// as static addresses in the runtime's request.
func (p *Pod) AddressesInCNIArgs(ifname string) []string {
	for _, n := range p.secondaryNetworks.value {
		if n.Interface != ifname || n.CNIArgs == nil {
			continue
		}
		var args struct{ IPs []string }
		if bounded.JSON(n.CNIArgs, &args) == nil {
			return args.IPs
		}
	}
	return nil
}

// NamesNetworks reports whether a pod asks Multus for a network.
func NamesNetworks(pod *corev1.Pod) bool {
	return pod.Annotations[defaultNetworkAnnotation] != "" || pod.Annotations[networksAnnotation] != ""
}

// NetworkOrPoolAnnotationKey returns the key of the first annotation that the pod uses to request a Multus
// network or pools. It returns an empty string if the pod has no such annotation.
func NetworkOrPoolAnnotationKey(pod *corev1.Pod) string {
	for _, key := range []string{defaultNetworkAnnotation, networksAnnotation, application.SubnetListAnnotation, application.SubnetAnnotation, PoolListAnnotation, PoolAnnotation} {
		if pod.Annotations[key] != "" {
			return key
		}
	}
	return ""
}

// Interfaces returns the names of the pod's interfaces in order. A caller that has already decoded the pod
// uses [Pod.Interfaces].
func Interfaces(pod *corev1.Pod) ([]string, error) { return decodePodNetworks(pod).Interfaces() }

// Interfaces returns the names of the pod's interfaces in order: eth0, then the interfaces in its Multus
// networks annotation. It returns an error if the annotation is malformed.
func (p *Pod) Interfaces() ([]string, error) {
	if p.secondaryNetworks.err != nil {
		return nil, p.secondaryNetworks.err
	}
	interfaces := []string{firstInterface}
	for _, n := range p.secondaryNetworks.value {
		interfaces = append(interfaces, n.Interface)
	}
	return interfaces, nil
}

// Networks maps each interface of the pod to the name of its network, without the namespace. The name for
// eth0 may be empty. Only the fields Pod and ClusterNetwork have to be set.
func (in *Input) Networks() map[string]string {
	pod := in.withDecodedPod().Decoded
	first, _ := pod.networkOfFirstInterface(in.ClusterNetwork)
	names := map[string]string{firstInterface: first[strings.IndexByte(first, '/')+1:]}
	for _, n := range pod.secondaryNetworks.value { // Multus rejects an invalid annotation.
		names[n.Interface] = n.Name
	}
	return names
}

// NamedNetworks maps each interface for which the pod's annotations name a Multus network to that network's
// namespace/name. clusterNetwork is the cluster's default network, which decides the namespace of a network
// for eth0, and may be empty. An invalid annotation names no network, because Multus refuses it.
func NamedNetworks(pod *corev1.Pod, clusterNetwork string) map[string]string {
	p, networks := decodePodNetworks(pod), map[string]string{}
	for _, n := range p.secondaryNetworks.value {
		networks[n.Interface] = n.String()
	}
	if text := pod.Annotations[defaultNetworkAnnotation]; text != "" {
		p.defaultNetwork = newParsedAnnotation(parseNetworks(defaultNetworkAnnotation, text, ""))
		if network, err := p.networkOfFirstInterface(clusterNetwork); err == nil {
			networks[firstInterface] = network
		}
	}
	return networks
}

// parseNetworks parses a Multus network annotation: a JSON list of networks, a single JSON object, or a
// comma-separated list of [NAMESPACE/]NAME[@INTERFACE].
func parseNetworks(key, text, defaultNamespace string) (networks []multusNetwork, err error) {
	text = strings.TrimSpace(text)
	switch {
	case text == "":
		return nil, nil
	case text[0] == '[':
		err = bounded.JSON(text, &networks)
	case text[0] == '{':
		networks = make([]multusNetwork, 1)
		err = bounded.JSON(text, &networks[0])
	default:
		for _, item := range strings.SplitN(text, ",", bounded.Interfaces+1) {
			var n multusNetwork
			n.Name, n.Interface, _ = strings.Cut(strings.TrimSpace(item), "@")
			if namespace, name, ok := strings.Cut(n.Name, "/"); ok {
				n.Namespace, n.Name = namespace, name
			}
			networks = append(networks, n)
		}
	}
	if err = cmp.Or(err, checkNetworkLimits(networks)); bounded.IsExceeded(err) {
		return nil, fmt.Errorf("the pod's annotation %s is too large: %w", key, err)
	}
	if err != nil {
		return nil, fmt.Errorf(`the pod's annotation %s has an invalid format: %s: want JSON like [{"name":"lan"}]`, key, describeJSONError(err))
	}
	for i := range networks {
		if networks[i].Name == "" {
			return nil, fmt.Errorf("the pod's annotation %s has an invalid format: element %d has no name", key, i+1)
		}
		networks[i].Namespace = cmp.Or(networks[i].Namespace, defaultNamespace)
	}
	return networks, nil
}

func checkNetworkLimits(networks []multusNetwork) error {
	longest := 0
	for _, n := range networks {
		longest = max(longest, len(n.Namespace), len(n.Name), len(n.Interface), len(n.IPAMClaim))
	}
	return cmp.Or(bounded.Check(len(networks), bounded.Interfaces, "networks"), bounded.Check(longest, bounded.NameBytes, "bytes in a name"))
}

// checkNetworksWereRead returns an error if an annotation of Multus is beyond a limit. Multus serves such a pod,
// but the static addresses and IPAMClaims that the annotation asks for are unknown.
func (p *Pod) checkNetworksWereRead() error {
	if exceeded, ok := errors.AsType[*bounded.Error](p.secondaryNetworks.err); ok {
		return limitError(describePodAnnotation(networksAnnotation), exceeded)
	}
	if exceeded, ok := errors.AsType[*bounded.Error](p.defaultNetwork.err); ok {
		return limitError(describePodAnnotation(defaultNetworkAnnotation), exceeded)
	}
	return nil
}
