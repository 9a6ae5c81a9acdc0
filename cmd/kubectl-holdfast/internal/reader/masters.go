package reader

import (
	"context"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/holdfast-ipam/holdfast/cmd/kubectl-holdfast/internal/why"
	"github.com/holdfast-ipam/holdfast/internal/diagnose/refusal"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
)

// maxNodesAskedForLinks limits the nodes on which `why` looks for a network's master.
const maxNodesAskedForLinks = 50

// CheckMasters gives an error to each interface that would get an address, and whose network's master is missing on one
// of its nodes. It asks the ready agents, and passes over those that do not answer.
func (r *Reader) CheckMasters(ctx context.Context, choices []why.InterfacePoolChoice) {
	wanted := map[string]bool{}
	for _, choice := range choices {
		for _, node := range choice.NodesThatNeedMasters() {
			wanted[node] = true
		}
	}
	if len(wanted) == 0 {
		return
	}
	agents, _ := r.AgentPodsByNode(ctx, "") // The settings have a warning for that.
	var asked []*corev1.Pod
	for _, agent := range sortReadyAgentsFirst(agents) {
		if wanted[agent.Spec.NodeName] && cluster.IsPodReady(agent) && len(asked) < maxNodesAskedForLinks {
			asked = append(asked, agent)
		}
	}
	links := r.DescribeNodes(ctx, asked)
	for i := range choices {
		choices[i].SetErrorIfMasterIsMissing(links)
	}
}

// PodRefusal says why an attempt to give a pod its network has failed.
type PodRefusal struct {
	// Pod is namespace/name. Text is empty if no attempt has failed.
	Pod, Text string
	// At is the time of the event. TimedOutAt is that of a later attempt which has failed for a passing cause, or zero.
	At, TimedOutAt time.Time
}

// LastRefusal returns the last lasting cause in the events of a waiting pod, or else the last passing one. The result is
// empty if the operator may not read events.
func (r *Reader) LastRefusal(ctx context.Context, pod *corev1.Pod) PodRefusal {
	if !cluster.AwaitsAddress(pod) || pod.Spec.NodeName == "" {
		return PodRefusal{}
	}
	events, _ := r.events(ctx, pod.Namespace, field("involvedObject.uid", string(pod.UID)))
	if last, ok := refusal.NewExplainer().Latest(events); ok {
		return PodRefusal{pod.Namespace + "/" + pod.Name, last.String(), last.At, last.TimedOutAt}
	}
	return PodRefusal{}
}
