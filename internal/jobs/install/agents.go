package install

import (
	"context"
	"fmt"
	"slices"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/rest"

	"github.com/holdfast-ipam/holdfast/internal/clock"
	"github.com/holdfast-ipam/holdfast/internal/kube"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
)

const (
	// rolloutPollInterval is how often AwaitAgents polls the DaemonSets of the Helm release.
	rolloutPollInterval = 2 * time.Second
	// unauthorizedTimeout is how long AwaitAgents tries credentials that the API server rejects. A server that cannot
	// look up a service account also rejects valid ones.
	unauthorizedTimeout = 2 * time.Minute
)

// AwaitAgents waits until the pods of all Holdfast DaemonSets in a namespace are updated and ready, or until
// ctx ends. It does not wait for unreachable nodes, and returns their names. It calls report with each new
// reason for waiting. If the API server keeps rejecting the credentials, it returns that error.
func AwaitAgents(ctx context.Context, api *rest.Config, namespace string, report func(reason string)) (unreachableNodes []string, err error) {
	client, err := cluster.New(cluster.NewRESTConfig(api, "holdfast-await-agents"), nil)
	if err != nil {
		return nil, err
	}
	for last, accepted := "", time.Now(); ; {
		unreachableNodes, reason, err := checkDaemonSetRollout(ctx, client.Kube(), namespace)
		if !apierrors.IsUnauthorized(err) {
			accepted = time.Now()
		} else if time.Since(accepted) >= unauthorizedTimeout {
			return nil, err
		}
		if err != nil {
			reason = err.Error()
		}
		if reason == "" {
			return unreachableNodes, nil
		}
		if reason != last {
			report(reason)
			last = reason
		}
		if !clock.Sleep(ctx, rolloutPollInterval, nil) {
			return nil, fmt.Errorf("%w: %s", ctx.Err(), last)
		}
	}
}

// checkDaemonSetRollout checks the rollout of Holdfast's DaemonSets. While a reachable node still lacks an updated
// pod, it returns only waitReason. Afterwards it returns the unreachable nodes whose pods are not updated.
func checkDaemonSetRollout(ctx context.Context, clients *kube.Clients, namespace string) (unreachableNodes []string, waitReason string, err error) {
	ours := metav1.ListOptions{LabelSelector: "app.kubernetes.io/name=holdfast"}
	sets, err := clients.DaemonSets(namespace).List(ctx, ours)
	if err != nil {
		return nil, "", fmt.Errorf("list DaemonSets: %w", err)
	}
	revisions, err := clients.Revisions(namespace).List(ctx, ours)
	if err != nil {
		return nil, "", fmt.Errorf("list ControllerRevisions: %w", err)
	}
	pods, err := clients.Pods(namespace).List(ctx, ours)
	if err != nil {
		return nil, "", fmt.Errorf("list pods: %w", err)
	}
	for i := range sets.Items {
		set := &sets.Items[i]
		late, complete := outdatedNodes(set, revisions.Items, pods.Items)
		if !complete {
			return nil, "DaemonSet " + set.Name + " has pods to create", nil
		}
		for _, name := range late {
			node, err := clients.Nodes().Get(ctx, name, metav1.GetOptions{})
			switch {
			case apierrors.IsNotFound(err): // The Node is gone, so its pods will be deleted.
			case err != nil:
				return nil, "", fmt.Errorf("read Node %s: %w", name, err)
			case cluster.IsKubeletReporting(node):
				return nil, fmt.Sprintf("DaemonSet %s has no new pod that is ready on %s", set.Name, name), nil
			case !slices.Contains(unreachableNodes, name):
				unreachableNodes = append(unreachableNodes, name)
			}
		}
	}
	return unreachableNodes, "", nil
}
