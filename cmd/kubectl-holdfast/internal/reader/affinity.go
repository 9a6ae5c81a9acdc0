package reader

import (
	"context"
	"strings"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/yaml"

	"github.com/holdfast-ipam/holdfast/internal/affinity"
	"github.com/holdfast-ipam/holdfast/internal/identity"
	"github.com/holdfast-ipam/holdfast/internal/kube/ipamclaim"
	"github.com/holdfast-ipam/holdfast/internal/why"
)

// LoadAffinitySettings reads the settings that a pod's node affinity depends on. isEnabled is set if the chart has
// the webhook add the affinity. If the settings cannot be read, the result has the defaults and isEnabled is false.
func (r *Reader) LoadAffinitySettings(ctx context.Context, c *why.PoolChoiceInputs) (settings affinity.Settings, isEnabled bool) {
	stored := struct {
		EnableKubevirtStaticIP bool                          `json:"enableKubevirtStaticIP"`
		StableOwners           *identity.StablePodOwnerKinds `json:"stableOwners"`
		PodNodeAffinity        bool                          `json:"podNodeAffinity"`
	}{EnableKubevirtStaticIP: true}
	// [Reader.LoadPoolChoiceInputs] has already warned about settings that cannot be read.
	files, _, _ := r.readChartConfigMapFiles(ctx)
	for _, file := range []string{"conf.yml", "settings.yml", "scheduling.yml"} {
		_ = yaml.Unmarshal([]byte(files[file]), &stored)
	}
	keeping := identity.NewRules(c.Settings.EnableStatefulSet, stored.EnableKubevirtStaticIP, stored.StableOwners)
	return affinity.Settings{AgentSettings: c.Settings, Keeping: keeping}, stored.PodNodeAffinity
}

// LoadAffinityInputs returns the objects that decide a pod's node affinity. It reads only what c lacks.
func (r *Reader) LoadAffinityInputs(ctx context.Context, c *why.PoolChoiceInputs, settings affinity.Settings, pod *corev1.Pod) (*affinity.Inputs, error) {
	in := &affinity.Inputs{
		Settings: settings, Pools: c.Pools, Namespace: c.Namespaces[pod.Namespace],
		Networks: map[string]affinity.Network{}, IPAMClaims: map[string]*ipamclaim.IPAMClaim{},
	}
	for _, full := range affinity.NetworkNames(pod, settings.ClusterNetwork) {
		var network affinity.Network
		namespace, name, _ := strings.Cut(full, "/")
		if stored, err := r.kube.Networks(namespace).Get(ctx, name, metav1.GetOptions{}); err == nil {
			network = affinity.ParseNetwork(full, stored.Spec.Config)
		}
		network.NetworkIPAMSettings = c.Networks[full] // The network may come from a file.
		in.Networks[full] = network
	}
	decoded := affinity.DecodePod(pod, settings.Keeping)
	for ifname, known := range c.Resources[pod].IPAMClaims {
		in.IPAMClaims[decoded.IPAMClaims[ifname]] = &ipamclaim.IPAMClaim{ObjectMeta: metav1.ObjectMeta{Name: known.Name}, Status: ipamclaim.Status{IPs: known.IPs}}
	}
	if !decoded.Identity.Sticky {
		return in, nil
	}
	endpoint, err := r.kinds.Endpoints(pod.Namespace).Get(ctx, decoded.Identity.Name, metav1.GetOptions{})
	if apierrors.IsNotFound(err) || apierrors.IsForbidden(err) { // [Reader.AddCurrentAddresses] warns about missing rights.
		return in, nil
	}
	in.Endpoint = endpoint
	return in, r.explainAPIError("SpiderEndpoint "+decoded.Identity.Name, err)
}
