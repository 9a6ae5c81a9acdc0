package why

import (
	"slices"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/feature/subnets/subnetdemand"
	"github.com/holdfast-ipam/holdfast/internal/feature/subnets/subnetview"
	"github.com/holdfast-ipam/holdfast/internal/ipam/forecast"
	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
	"github.com/holdfast-ipam/holdfast/internal/kube/application"
	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
)

// workloadInSubnet returns a workload that names a subnet of three addresses, and inputs with its automatic pool.
func workloadInSubnet(apiVersion, kind string, replicas int64, annotations map[string]string) (*PoolChoiceInputs, *Workload) {
	annotations[application.SubnetAnnotation] = `{"ipv4":["lan"]}`
	w := &Workload{Kind: kind, Namespace: "shop", Name: "web", Replicas: replicas}
	w.SetPodsFromTemplate(apiVersion, &corev1.PodTemplateSpec{Annotations: annotations})
	stored := &subnetdemand.Workload{
		APIVersion: apiVersion, Kind: kind, Namespace: "shop", Name: "web", UID: "12345",
		Replicas: replicas,
	}
	stored.Request, stored.Err = application.ParseRequest(annotations)
	c := &PoolChoiceInputs{Settings: forecast.DefaultSettings(), Pools: forecast.PoolsByName{}, Free: map[string]int64{}, Resources: map[*corev1.Pod]PodNICsAndIPAMClaims{}}
	c.Keeping = identity.NewRules(true, true, nil)
	c.Subnets = &subnetview.Cluster{
		Settings: application.Settings{EnableSubnets: true, EnableAutomaticPools: true}, Pools: c.Pools,
		Subnets:   map[string]*v2beta1.SpiderSubnet{"lan": {Spec: v2beta1.SubnetSpec{Subnet: "10.6.0.0/16", IPs: v2beta1.Ranges{"10.6.0.1-10.6.0.3"}}}},
		Workloads: map[application.ID]*subnetdemand.Workload{stored.ID(): stored},
	}
	for _, change := range c.Subnets.ApplyPlans() {
		c.Free[change.Is.Name] = change.Added.Count()
	}
	return c, w
}

func judge(c *PoolChoiceInputs, w *Workload) (errors string) {
	for _, choice := range c.NewPlan([]*Workload{w}, func(*Workload, *corev1.Pod) {}).Judge(nil, nil) {
		errors += choice.Error
	}
	return errors
}

func TestPodsFromATemplateGetThePoolOfTheirWorkload(t *testing.T) {
	for _, kind := range new(application.Settings).Kinds() {
		if got := judge(workloadInSubnet(kind.APIVersion, kind.Kind, 3, map[string]string{})); got != "" {
			t.Errorf("%s: %s", kind.Kind, got)
		}
	}
}

func TestMiddlePodWithAStaticAddressIsNoBarePod(t *testing.T) {
	static := map[string]string{selection.AddressesAnnotation: `{"eth0":["10.6.0.1","10.6.0.2","10.6.0.3"]}`}
	if got := judge(workloadInSubnet("apps/v1", "StatefulSet", 3, static)); got != "" {
		t.Error(got)
	}
}

func TestWorkloadWithoutPodsNeedsNoPool(t *testing.T) {
	if got := judge(workloadInSubnet("apps/v1", "Deployment", 0, map[string]string{})); got != "" {
		t.Error(got)
	}
}

func TestFullAutomaticPoolIsNotForEditing(t *testing.T) {
	got := judge(workloadInSubnet("apps/v1", "Deployment", 5, map[string]string{}))
	if !strings.Contains(got, "needs 5 more and gets 3: eth0 gets 3 of 5 addresses from SpiderSubnet lan") {
		t.Error(got)
	}
}

func TestPodThatCannotHaveAnAutomaticPoolLearnsWhy(t *testing.T) {
	for want, change := range map[string]func(*PoolChoiceInputs, *corev1.Pod){
		"Auto-Pool feature is disabled": func(c *PoolChoiceInputs, _ *corev1.Pod) { c.Settings.NoAutomaticPools = true },
		"gets no pool from a subnet":    func(_ *PoolChoiceInputs, pod *corev1.Pod) { pod.OwnerReferences = nil },
		"want a number of addresses":    func(_ *PoolChoiceInputs, pod *corev1.Pod) { pod.Annotations[application.SizeAnnotation] = "many" },
		"the kind Shard.apps gets no":   func(_ *PoolChoiceInputs, pod *corev1.Pod) { pod.OwnerReferences[0].Kind = "Shard" },
	} {
		c, w := workloadInSubnet("apps/v1", "Deployment", 1, map[string]string{})
		change(c, w.Pods[0])
		if got := judge(c, w); !strings.Contains(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

// The controller counts waiting pods by these calls, with settings that say nothing about subnets.
func TestPodOfADeploymentWaitsInItsAutomaticPool(t *testing.T) {
	c, w := workloadInSubnet("apps/v1", "Deployment", 5, map[string]string{})
	c.Subnets, c.Settings = nil, forecast.Settings{EnableIPv4: true}
	pod := w.Pods[0]
	pod.Labels, pod.OwnerReferences[0].Kind, pod.OwnerReferences[0].Name = map[string]string{"pod-template-hash": "7d9"}, "ReplicaSet", "web-7d9"
	choices, err := c.ExplainPoolChoices(pod)
	if err != nil || choices[0].Error != "" {
		t.Fatal(choices, err)
	}
	if got := choices[0].UsablePools(c.Pools, 4); !slices.Equal(got, []string{"auto4-web-eth0-12345"}) {
		t.Errorf("the pod waits in %q", got)
	}
}
