package clustercidr

import (
	"context"
	"encoding/json"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/yaml"

	"github.com/holdfast-ipam/holdfast/internal/kube"
)

// These constants name the objects that hold the cluster's network settings. The chart's RBAC rules name them
// too.
const (
	// kubeadmConfigMapName is the ConfigMap that kubeadm keeps (kubeadm.k8s.io/v1beta4,
	// ClusterConfiguration).
	kubeadmConfigMapName = metav1.NamespaceSystem + "/kubeadm-config"
	// controllerManagerPodSelector selects the static pods that kubeadm and similar tools create.
	controllerManagerPodSelector = "component=kube-controller-manager"
	// defaultCiliumConfigMapName is Cilium's ConfigMap in a default installation of Cilium's chart.
	defaultCiliumConfigMapName = metav1.NamespaceSystem + "/cilium-config"
	flannelConfigMapName       = "kube-flannel-cfg"
)

// These constants select which CIDRs to read from an object that records both kinds.
const (
	selectPodCIDRs     = "pods"
	selectServiceCIDRs = "services"
)

// errCiliumUsesClusterCIDR means that Cilium takes the pod networks from the settings of Kubernetes.
var errCiliumUsesClusterCIDR = undeterminedCIDRErrorf("Cilium takes the networks of pods from the cluster's settings")

// cidrSources reads the objects in which a cluster may record its pod and service networks.
type cidrSources struct {
	kube *kube.Clients
	// ciliumConfig is namespace/name of Cilium's ConfigMap.
	ciliumConfig string
}

// cidrSource is one place where the cluster may record its pod or service CIDRs, such as a ConfigMap. If that
// place does not exist, the read function returns no CIDRs and no error.
type cidrSource struct {
	name string
	read func(context.Context) ([]netip.Prefix, error)
}

// serviceCIDRsSource returns the source that reads the ServiceCIDR objects (KEP-1880). It includes objects
// that are being deleted, because services may still use their addresses.
func (s cidrSources) serviceCIDRsSource() cidrSource {
	return cidrSource{"ServiceCIDRs", func(ctx context.Context) ([]netip.Prefix, error) {
		list, err := s.kube.ServiceCIDRs().List(ctx, metav1.ListOptions{})
		if apierrors.IsNotFound(err) {
			return nil, nil // The API server does not serve this kind.
		}
		if err != nil {
			return nil, err
		}
		var all []netip.Prefix
		for _, item := range list.Items {
			networks, err := parseNetworks("ServiceCIDR "+item.Name, strings.Join(item.Spec.CIDRs, ","))
			if err != nil {
				return nil, err
			}
			all = append(all, networks...)
		}
		return all, nil
	}}
}

func (s cidrSources) kubeadmSource(podsOrServices string) cidrSource {
	return cidrSource{"ConfigMap " + kubeadmConfigMapName + " of " + podsOrServices, func(ctx context.Context) ([]netip.Prefix, error) {
		data, err := s.getConfigMap(ctx, kubeadmConfigMapName)
		if data == nil || err != nil {
			return nil, err
		}
		var config struct {
			Networking struct{ PodSubnet, ServiceSubnet string }
		}
		if err := yaml.Unmarshal([]byte(data["ClusterConfiguration"]), &config); err != nil {
			return nil, undeterminedCIDRErrorf("ConfigMap %s has a ClusterConfiguration that is not YAML: correct it: %s", kubeadmConfigMapName, err)
		}
		if podsOrServices == selectServiceCIDRs {
			return parseNetworks("networking.serviceSubnet in ConfigMap "+kubeadmConfigMapName, config.Networking.ServiceSubnet)
		}
		return parseNetworks("networking.podSubnet in ConfigMap "+kubeadmConfigMapName, config.Networking.PodSubnet)
	}}
}

func (s cidrSources) controllerManagerSource(podsOrServices string) cidrSource {
	flag := "--cluster-cidr"
	if podsOrServices == selectServiceCIDRs {
		flag = "--service-cluster-ip-range"
	}
	return cidrSource{"kube-controller-manager's " + flag, func(ctx context.Context) ([]netip.Prefix, error) {
		list, err := s.kube.Pods(metav1.NamespaceSystem).List(ctx, metav1.ListOptions{LabelSelector: controllerManagerPodSelector})
		if err != nil {
			return nil, err
		}
		for _, pod := range list.Items {
			if value := flagValue(&pod, flag); value != "" {
				return parseNetworks(fmt.Sprintf("%s of pod %s/%s", flag, pod.Namespace, pod.Name), value)
			}
		}
		return nil, nil
	}}
}

// flagValue returns the value of a flag in a pod's command lines, including inside the argument of a shell.
// The last occurrence wins.
func flagValue(pod *corev1.Pod, flag string) (value string) {
	for _, c := range pod.Spec.Containers {
		words := strings.Fields(strings.Join(append(c.Command, c.Args...), " "))
		for i, word := range words {
			if after, ok := strings.CutPrefix(word, flag+"="); ok {
				value = strings.Trim(after, `"'`)
			} else if word == flag && i+1 < len(words) {
				value = strings.Trim(words[i+1], `"'`)
			}
		}
	}
	return value
}

// calicoSource returns the source that reads Calico's IPPools for pods. It tries the API group
// crd.projectcalico.org, and then projectcalico.org/v3, which some clusters store directly. Disabled pools
// are included, because they may still have pods.
func (s cidrSources) calicoSource() cidrSource {
	type spec = struct {
		CIDR        string
		AllowedUses []string
	}
	return cidrSource{"Calico's IPPools", func(ctx context.Context) ([]netip.Prefix, error) {
		return listPools(ctx, s.kube, func(name string, pool spec) ([]netip.Prefix, error) {
			if servesPods := len(pool.AllowedUses) == 0 || slices.Contains(pool.AllowedUses, "Workload"); !servesPods {
				return nil, nil
			}
			return parseNetworks("spec.cidr of Calico's IPPool "+name, pool.CIDR)
		}, "/apis/crd.projectcalico.org/v1/ippools", "/apis/projectcalico.org/v3/ippools")
	}}
}

// ciliumSource returns the source that reads Cilium's configuration. It finds no networks in the IPAM modes
// in which pods get addresses from a cloud network.
func (s cidrSources) ciliumSource() cidrSource {
	return cidrSource{"ConfigMap " + s.ciliumConfig, func(ctx context.Context) ([]netip.Prefix, error) {
		data, err := s.getConfigMap(ctx, s.ciliumConfig)
		if data == nil || err != nil {
			return nil, err
		}
		var networks []netip.Prefix
		switch mode := data["ipam"]; mode {
		case "kubernetes":
			return nil, errCiliumUsesClusterCIDR
		case "multi-pool":
			networks, err = s.listCiliumPools(ctx)
		case "", "cluster-pool", "cluster-pool-v2beta":
			networks, err = s.ciliumClusterPoolCIDRs(data)
		default:
			err = undeterminedCIDRErrorf("Cilium's IPAM mode %q has no networks that could be told: set spec.podCIDRType to none and name the networks of pods in spec.hijackCIDR", mode)
		}
		if err == nil && len(networks) == 0 {
			err = undeterminedCIDRErrorf("Cilium (ConfigMap %s) names no network of pods: configure one there, or set spec.podCIDRType to none and name them in spec.hijackCIDR", s.ciliumConfig)
		}
		return networks, err
	}}
}

// ciliumClusterPoolCIDRs returns the networks that Cilium's operator divides among the nodes.
func (s cidrSources) ciliumClusterPoolCIDRs(data map[string]string) (podCIDRs []netip.Prefix, err error) {
	for _, family := range []string{"ipv4", "ipv6"} {
		if data["enable-"+family] == "false" {
			continue
		}
		key := "cluster-pool-" + family + "-cidr"
		networks, err := parseNetworks(key+" in ConfigMap "+s.ciliumConfig, data[key])
		if err != nil {
			return nil, err
		}
		podCIDRs = append(podCIDRs, networks...)
	}
	return podCIDRs, nil
}

func (s cidrSources) listCiliumPools(ctx context.Context) ([]netip.Prefix, error) {
	type family struct{ CIDRs []string }
	return listPools(ctx, s.kube, func(name string, pool struct{ IPv4, IPv6 family }) ([]netip.Prefix, error) {
		return parseNetworks("CiliumPodIPPool "+name, strings.Join(append(pool.IPv4.CIDRs, pool.IPv6.CIDRs...), ","))
	}, "/apis/cilium.io/v2/ciliumpodippools", "/apis/cilium.io/v2alpha1/ciliumpodippools")
}

// flannelSource returns the source that reads flannel's net-conf.json. It tries the namespace of flannel's
// current manifest, and then kube-system, which older manifests use.
func (s cidrSources) flannelSource() cidrSource {
	return cidrSource{"flannel's ConfigMap", func(ctx context.Context) ([]netip.Prefix, error) {
		for _, namespace := range []string{"kube-flannel", metav1.NamespaceSystem} {
			name := namespace + "/" + flannelConfigMapName
			data, err := s.getConfigMap(ctx, name)
			if err != nil {
				return nil, err
			}
			if data == nil {
				continue
			}
			var conf struct{ Network, IPv6Network string }
			if err := json.Unmarshal([]byte(data["net-conf.json"]), &conf); err != nil {
				return nil, undeterminedCIDRErrorf("ConfigMap %s has a net-conf.json that is not JSON: correct it: %s", name, err)
			}
			return parseNetworks("net-conf.json in ConfigMap "+name, conf.Network+","+conf.IPv6Network)
		}
		return nil, nil
	}}
}

// sourceFailingIfNodesHaveCIDRs returns the last resort in the search for pod CIDRs. It never finds a CIDR.
// It returns an error if nodes have a spec.podCIDR, as with k3s, because a cluster-wide pod CIDR then exists
// but is unknown. Reading one node is enough to detect this.
func (s cidrSources) sourceFailingIfNodesHaveCIDRs() cidrSource {
	return cidrSource{"Nodes", func(ctx context.Context) ([]netip.Prefix, error) {
		list, err := s.kube.Nodes().List(ctx, metav1.ListOptions{Limit: 1})
		if err != nil || len(list.Items) == 0 || list.Items[0].Spec.PodCIDR == "" {
			return nil, err
		}
		node := list.Items[0]
		return nil, undeterminedCIDRErrorf("nodes have networks for pods (%s has %s), and nothing tells those of the whole cluster: set spec.podCIDRType to none and name them in spec.hijackCIDR", node.Name, node.Spec.PodCIDR)
	}}
}

// getConfigMap returns the data of the ConfigMap namespace/name, or nil if it does not exist.
func (s cidrSources) getConfigMap(ctx context.Context, name string) (map[string]string, error) {
	namespace, name, _ := strings.Cut(name, "/")
	config, err := s.kube.ConfigMaps(namespace).Get(ctx, name, metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	if config.Data == nil {
		return map[string]string{}, nil
	}
	return config.Data, nil
}

// listPools returns the networks of the custom resources at the first API path that has any. A CRD that is not
// installed is no error.
func listPools[Spec any](ctx context.Context, client *kube.Clients, networksOf func(name string, spec Spec) ([]netip.Prefix, error), paths ...string) (all []netip.Prefix, _ error) {
	for _, path := range paths {
		raw, err := client.REST().Get().AbsPath(path).DoRaw(ctx)
		if apierrors.IsNotFound(err) {
			continue
		}
		if err != nil {
			return nil, err
		}
		var list struct {
			Items []struct {
				Metadata metav1.ObjectMeta
				Spec     Spec
			}
		}
		if err := json.Unmarshal(raw, &list); err != nil {
			return nil, undeterminedCIDRErrorf("the answer of %s is not a list: %s", path, err)
		}
		for _, pool := range list.Items {
			networks, err := networksOf(pool.Metadata.Name, pool.Spec)
			if err != nil {
				return nil, err
			}
			all = append(all, networks...)
		}
		if len(all) > 0 {
			break
		}
	}
	return all, nil
}

// parseNetworks parses a list of CIDRs, separated by commas or white space. The list may be empty.
func parseNetworks(origin, text string) ([]netip.Prefix, error) {
	var all []netip.Prefix
	for _, word := range strings.FieldsFunc(text, func(r rune) bool { return r == ',' || r == ' ' || r == '\t' || r == '\n' }) {
		p, err := netip.ParsePrefix(word)
		if err != nil || p.Addr().Is4In6() {
			return nil, undeterminedCIDRErrorf("%s says %q, which is no network: correct it to one like 10.244.0.0/16", origin, word)
		}
		all = append(all, p.Masked())
	}
	return all, nil
}

// refusedServiceSource returns the source for API servers without ServiceCIDRs, which came with Kubernetes
// 1.33. Such a server names its range when it refuses a Service with an address outside of that range. The
// Service is a dry run. The chart permits it only on these versions, so a missing permission is no error.
func (s cidrSources) refusedServiceSource() cidrSource {
	return cidrSource{"the API server's range of Services", func(ctx context.Context) ([]netip.Prefix, error) {
		var all []netip.Prefix
		for _, unusable := range []string{"0.0.0.1", "100::1"} {
			service := &corev1.Service{
				GenerateName: "holdfast-range-",
				Spec:         corev1.ServiceSpec{ClusterIP: unusable, Ports: []corev1.ServicePort{{Port: 1}}},
			}
			err := s.kube.REST().Post().Namespace(metav1.NamespaceDefault).Resource("services").
				Param("dryRun", metav1.DryRunAll).Body(service).Do(ctx).Error()
			if err == nil || apierrors.IsForbidden(err) {
				continue
			}
			if !apierrors.IsInvalid(err) {
				return nil, err
			}
			// The refusal names no range if the cluster lacks this IP version.
			_, text, _ := strings.Cut(err.Error(), "The range of valid IPs is ")
			if network, err := netip.ParsePrefix(text); err == nil {
				all = append(all, network.Masked())
			}
		}
		return all, nil
	}}
}
