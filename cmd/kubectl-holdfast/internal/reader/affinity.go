package reader

import (
	"context"
	"slices"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"sigs.k8s.io/yaml"

	"github.com/holdfast-ipam/holdfast/internal/affinity"
	"github.com/holdfast-ipam/holdfast/internal/identity"
	"github.com/holdfast-ipam/holdfast/internal/kube/ipamclaim"
	"github.com/holdfast-ipam/holdfast/internal/why"
)

// ExplainScheduling explains the node affinity that was added to a pod without a node. The result is empty if
// there is nothing to say. A blocked pod loses the added affinity, see [explainAffinity].
func (r *Reader) ExplainScheduling(ctx context.Context, c *why.PoolChoiceInputs, pod *corev1.Pod) ([]affinity.Explanation, error) {
	if !affinity.Applies(pod) || len(c.Nodes) == 0 {
		return nil, nil
	}
	settings, _ := r.loadAffinitySettings(ctx, c)
	in := newAffinityInputs(c, settings, pod)
	if id := settings.Keeping.IdentityOf(pod); id.Sticky {
		switch endpoint, err := r.kinds.Endpoints(pod.Namespace).Get(ctx, id.Name, metav1.GetOptions{}); {
		case err == nil:
			in.Endpoint = endpoint
		case !apierrors.IsNotFound(err) && !apierrors.IsForbidden(err): // [Reader.AddCurrentAddresses] warns about missing rights.
			return nil, r.explainAPIError("SpiderEndpoint "+id.Name, err)
		}
	}
	if e, matters := explainAffinity(in, pod, c.Nodes); matters {
		return []affinity.Explanation{e}, nil
	}
	return nil, nil
}

// explainAffinity explains a pod's added node affinity, and reports whether the explanation says anything. It
// removes that affinity from a blocked pod, so that the pod's pools are also judged on the nodes that they exclude.
func explainAffinity(in *affinity.Inputs, pod *corev1.Pod, nodes []corev1.Node) (e affinity.Explanation, matters bool) {
	if e = in.Explain(pod, nodes); e.Blocked {
		*pod = *affinity.WithoutAdded(pod)
	}
	return e, len(e.Reasons)+len(e.Warnings) > 0
}

// planAndSchedule creates the plan for the workloads of the files, whose pods get the node affinity that the webhook
// would add. Each workload has at most one explanation, preferably about a blocked pod. The method
// reads only the settings, so the SpiderEndpoints of the workloads' namespaces must have been listed.
func (l *addressRecordsLoader) planAndSchedule(ctx context.Context, c *why.PoolChoiceInputs, workloads []*why.Workload) (*why.Plan, []affinity.Explanation) {
	var settings affinity.Settings
	var isEnabled bool
	if slices.ContainsFunc(workloads, func(w *why.Workload) bool { return affinity.Applies(w.Pods[0]) }) {
		settings, isEnabled = l.loadAffinitySettings(ctx, c)
	}
	byWorkload := map[*why.Workload]affinity.Explanation{}
	plan := c.NewPlan(workloads, func(w *why.Workload, pod *corev1.Pod) {
		if !affinity.Applies(pod) || len(c.Nodes) == 0 {
			return
		}
		in := newAffinityInputs(c, settings, pod)
		if id := settings.Keeping.IdentityOf(pod); id.Sticky {
			in.Endpoint = l.endpointsByNamespace[pod.Namespace][id.Name]
		}
		inFiles := l.files.Find(schema.GroupKind{Kind: w.Kind}, w.Namespace, w.Name)
		exists := w.Kind == "Pod" && inFiles != nil && inFiles.Stored != nil // The webhook sees only new pods.
		if isEnabled && !exists && pod.Namespace != settings.InstallNamespace {
			own := affinity.WithoutAdded(pod)
			*pod = *in.Plan(own).AddTo(own)
		}
		e, matters := explainAffinity(in, pod, c.Nodes)
		earlier, hasEarlier := byWorkload[w]
		isWorse := e.Blocked && !earlier.Blocked
		if isWanted := isWorse || !hasEarlier; matters && isWanted {
			byWorkload[w] = e
		}
	})
	var explanations []affinity.Explanation
	for _, w := range workloads {
		if e, ok := byWorkload[w]; ok {
			explanations = append(explanations, e)
		}
	}
	return plan, explanations
}

// loadAffinitySettings reads the settings that a pod's node affinity depends on. isEnabled is set if the chart has
// the webhook add the affinity. If the settings cannot be read, the result has the defaults and isEnabled is false.
func (r *Reader) loadAffinitySettings(ctx context.Context, c *why.PoolChoiceInputs) (settings affinity.Settings, isEnabled bool) {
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

// newAffinityInputs returns the objects that decide a pod's node affinity, except its SpiderEndpoint.
func newAffinityInputs(c *why.PoolChoiceInputs, settings affinity.Settings, pod *corev1.Pod) *affinity.Inputs {
	in := &affinity.Inputs{
		Settings: settings, Pools: c.Pools, Namespace: c.Namespaces[pod.Namespace],
		Networks: map[string]affinity.Network{}, IPAMClaims: map[string]*ipamclaim.IPAMClaim{},
	}
	for _, full := range affinity.NetworkNames(pod, settings.ClusterNetwork) {
		in.Networks[full] = affinity.ParseNetwork(full, c.NetworkConfigs[full])
	}
	decoded := affinity.DecodePod(pod, settings.Keeping)
	for ifname, known := range c.Resources[pod].IPAMClaims {
		in.IPAMClaims[decoded.IPAMClaims[ifname]] = &ipamclaim.IPAMClaim{ObjectMeta: metav1.ObjectMeta{Name: known.Name}, Status: ipamclaim.Status{IPs: known.IPs}}
	}
	return in
}
