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

// rolloutInterval is the time between two looks at the agents of a release.
const rolloutInterval = 2 * time.Second

// AwaitAgents waits until the pods of all DaemonSets of the release in a namespace are new and ready,
// except on nodes that do not answer, and returns the names of these. It calls report with each reason
// for which it goes on waiting. It waits until ctx ends.
func AwaitAgents(ctx context.Context, api *rest.Config, namespace string, report func(reason string)) (silent []string, err error) {
	client, err := cluster.New(cluster.Config(api, "holdfast-await-agents"), nil)
	if err != nil {
		return nil, err
	}
	for last := ""; ; {
		silent, reason, err := lookAtAgents(ctx, client.Kube(), namespace)
		if err != nil {
			reason = err.Error()
		}
		if reason == "" {
			return silent, nil
		}
		if reason != last {
			report(reason)
			last = reason
		}
		if !clock.Sleep(ctx, rolloutInterval, nil) {
			return nil, fmt.Errorf("%w: %s", ctx.Err(), last)
		}
	}
}

// lookAtAgents returns the nodes that do not answer, and the reason to wait for others, if any.
func lookAtAgents(ctx context.Context, clients *kube.Clients, namespace string) (silent []string, reason string, err error) {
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
		late, complete := behind(set, revisions.Items, pods.Items)
		if !complete {
			return nil, "DaemonSet " + set.Name + " has pods to create", nil
		}
		for _, name := range late {
			node, err := clients.Nodes().Get(ctx, name, metav1.GetOptions{})
			switch {
			case apierrors.IsNotFound(err): // so its pods are about to go
			case err != nil:
				return nil, "", fmt.Errorf("read Node %s: %w", name, err)
			case cluster.Answers(node):
				return nil, fmt.Sprintf("DaemonSet %s has no new pod that is ready on %s", set.Name, name), nil
			case !slices.Contains(silent, name):
				silent = append(silent, name)
			}
		}
	}
	return silent, "", nil
}
