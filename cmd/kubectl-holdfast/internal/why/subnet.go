package why

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/feature/subnets/subnetdemand"
	"github.com/holdfast-ipam/holdfast/internal/ipam/forecast"
	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
	"github.com/holdfast-ipam/holdfast/internal/kube/application"
)

// AutomaticPool describes the pool that a pod's application has, or lacks, for one IP version of an interface.
type AutomaticPool struct {
	Subnet      string `json:"subnet"`
	Application string `json:"application"`
	IPVersion   int64  `json:"ipVersion"`
	// Name and Ranges are empty if the pool does not exist.
	Name   string   `json:"name,omitempty"`
	Ranges []string `json:"ranges,omitempty"`
	// Shortage says why the pool is missing or too small. It is empty if no reason is known.
	Shortage string `json:"shortage,omitempty"`
}

// poolsOfPod holds all pools, and the candidates for the automatic pools of one pod. It implements
// [selection.ApplicationIndex], so that the pools are searched once for a pod, and not once for each node.
type poolsOfPod struct {
	forecast.PoolsByName
	automatic []*v2beta1.SpiderIPPool
}

// OfApplication returns the automatic pools of the pod's application, which is the only one that selection asks for.
func (p *poolsOfPod) OfApplication(application.ID) []*v2beta1.SpiderIPPool {
	return slices.Clone(p.automatic)
}

func (c *PoolChoiceInputs) poolsForPod(pod *corev1.Pod) selection.Pools {
	if application.SubnetAnnotationKey(pod.Annotations) == "" {
		return c.Pools
	}
	pools := &poolsOfPod{PoolsByName: c.Pools}
	for _, pool := range c.Pools {
		if application.ServesPod(pool, pod) {
			pools.automatic = append(pools.automatic, pool)
		}
	}
	return pools
}

// DescribeAutomaticPool describes the automatic pool with a key. pool is nil if it does not exist.
func (c *PoolChoiceInputs) DescribeAutomaticPool(key application.PoolKey, pool *v2beta1.SpiderIPPool) AutomaticPool {
	p := AutomaticPool{Subnet: key.Subnet, Application: key.Application.String(), IPVersion: key.IPVersion}
	if pool != nil {
		p.Name, p.Ranges = pool.Name, pool.Spec.IPs
	}
	if c.Subnets != nil {
		p.Shortage = c.Subnets.ExplainShortage(key)
	}
	return p
}

// AdviceIfFull tells a user how the pool can get more addresses.
func (p AutomaticPool) AdviceIfFull() string {
	return cmp.Or(p.Shortage, fmt.Sprintf("ask for more in annotation %s of the pod template of %s", application.SizeAnnotation, p.Application))
}

// addAutomaticPools describes the automatic pools of an interface. err is the error of the selection of pools. If
// the reason for that error lies in the subnet or the workload, that reason becomes the interface's error.
func (c *PoolChoiceInputs) addAutomaticPools(a *InterfacePoolChoice, pod *corev1.Pod, err error) {
	add := func(key application.PoolKey, pool *v2beta1.SpiderIPPool, blocksPod bool) {
		p := c.DescribeAutomaticPool(key, pool)
		if a.Automatic = append(a.Automatic, p); blocksPod && p.Shortage != "" {
			a.Error = fmt.Sprintf("%s gets no IPv%d address: %s", key.Application, key.IPVersion, p.Shortage)
		}
	}
	if awaited, ok := errors.AsType[*subnetdemand.AwaitedPoolError](err); ok {
		key := awaited.PoolKey
		if c.Subnets != nil {
			key.Application = c.Subnets.ApplicationOfPod(pod, key.Use)
		}
		add(key, nil, true)
	}
	for _, candidate := range a.Pools {
		pool := c.Pools[candidate.Name]
		if pool != nil && application.ServesPod(pool, pod) {
			add(application.KeyOfPool(pool), pool, candidate.Refused != "" && err != nil)
		}
	}
}

// adviceForFullPools tells a user how the interface can get more addresses of an IP version. It begins with the nodes
// that are down and lease some.
func (a *InterfacePoolChoice) adviceForFullPools(pools forecast.PoolsByName, ipVersion int64) (advice string) {
	for _, name := range a.UsablePools(pools, ipVersion) {
		if lost := leasesOfDownNodes(pools[name]); lost != "" {
			advice += fmt.Sprintf("pool %s has %s. Otherwise ", name, lost)
		}
	}
	for _, p := range a.Automatic {
		if p.IPVersion == ipVersion {
			return advice + p.AdviceIfFull()
		}
	}
	pod := a.input.Decoded
	if !a.IsUpdating {
		pod = &selection.Pod{} // The cure for any pod says nothing of its workload's updates.
	}
	return advice + forecast.CureForFullPools(pod)
}

// leasesOfDownNodes returns what the condition Scarce says about the nodes that are down and lease addresses of a pool, or
// "". That is the one cause whose cure is a taint.
func leasesOfDownNodes(pool *v2beta1.SpiderIPPool) string {
	if c := meta.FindStatusCondition(pool.Status.Conditions, v2beta1.ConditionScarce); c != nil {
		_, causes, _ := strings.Cut(c.Message, v2beta1.ScarceBecause)
		for cause := range strings.SplitSeq(causes, "; ") {
			if strings.HasSuffix(cause, corev1.TaintNodeOutOfService) {
				return cause
			}
		}
	}
	return ""
}

// needsNoPool reports whether a pod stands for an application that runs no pods, and therefore has no automatic pool.
func (c *PoolChoiceInputs) needsNoPool(row *plannedInterface, pod *corev1.Pod) bool {
	lacksPool := len(row.Automatic) > 0 && row.Automatic[0].Name == "" && row.Automatic[0].Shortage == ""
	return lacksPool && c.Subnets != nil && slices.ContainsFunc(application.CandidatesOfPod(pod), c.Subnets.NeedsNoAddress)
}

// CountCandidateNodes returns the number of nodes on which a pod may run, which is the size of a DaemonSet.
func (c *PoolChoiceInputs) CountCandidateNodes(pod *corev1.Pod) int64 {
	return int64(len(c.candidateNodes(pod)))
}
