package reader

import (
	"cmp"
	"context"
	"crypto/x509"
	"encoding/pem"
	"strings"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/cmd/kubectl-holdfast/internal/health"
	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
)

// chartObjectName is the name of the controller's Lease and of the webhook's configurations.
const chartObjectName = "holdfast"

// ReadHealth reads what shows whether Holdfast's programs run. It fails only if the cluster has no Holdfast, or does
// not answer.
func (r *Reader) ReadHealth(ctx context.Context) (*health.Cluster, error) {
	_, err := r.kinds.IPBlocks().List(ctx, metav1.ListOptions{Limit: 1})
	if err := r.explainAPIError("IPBlocks", err); err != nil && !isForbidden(err) {
		return nil, err
	}
	c := &health.Cluster{Daemons: r.readDaemons(ctx), Unread: map[string]string{}, Now: time.Now()}
	markUnread := func(err error, components ...string) {
		for _, component := range components {
			if err != nil {
				c.Unread[component] = err.Error()
			}
		}
	}
	_, errNodes := r.nodes(ctx, "")
	sets, errSets := r.daemonSets(ctx)
	c.Sets = sets
	_, errPods := r.chartPods(ctx, "", chartSelector)
	markUnread(cmp.Or(r.explainAPIError("nodes", errNodes), r.explainAPIError("DaemonSets", errSets), r.explainAPIError("Holdfast's pods", errPods)),
		health.Agent, health.Multus, health.Controller)
	c.Reasons = r.askWhyNotReady(ctx, c.UnreadyAgents(AgentContainer))
	c.Pods[health.Multus], err = r.multusPods(ctx)
	markUnread(err, health.Multus)
	c.Coordinators, err = r.coordinators(ctx)
	markUnread(r.explainAPIError("SpiderCoordinators", err), health.Coordinator)
	c.Webhook, err = r.tryWebhook(ctx)
	markUnread(err, health.Webhook)
	return c, nil
}

// maxAgentsAskedForReason limits the work while a large cluster starts.
const maxAgentsAskedForReason = 20

// askWhyNotReady returns the reasons of the agents that answer, by the names of their pods.
func (r *Reader) askWhyNotReady(ctx context.Context, agents []*corev1.Pod) map[string]string {
	var mu sync.Mutex
	reasons := map[string]string{}
	r.forEachAgent(ctx, agents[:min(len(agents), maxAgentsAskedForReason)], func(ctx context.Context, agent *corev1.Pod) {
		var status struct{ Reason string } // of cni.Status, whose package builds only on Linux
		if r.askAgent(ctx, agent, AgentContainer, "status", &status, withSocket(agent, "journal", "--status")...) == nil {
			mu.Lock()
			defer mu.Unlock()
			reasons[agent.Name] = collapseWhitespace(status.Reason)
		}
	})
	return reasons
}

// readDaemons returns as much as can be read of the nodes, the chart's pods and the leader. It reads no DaemonSets.
func (r *Reader) readDaemons(ctx context.Context) health.Daemons {
	d := health.Daemons{Pods: map[string][]*corev1.Pod{}}
	d.Nodes, _ = r.nodes(ctx, "")
	pods, _ := r.chartPods(ctx, "", chartSelector)
	for _, pod := range pods {
		component := pod.Labels[health.ComponentLabel]
		d.Pods[component] = append(d.Pods[component], pod)
	}
	settings, _ := r.settings(ctx)
	lease, err := r.kube.Leases(settings.InstallNamespace).Get(ctx, chartObjectName, metav1.GetOptions{})
	if d.HasSeenLease = err == nil || apierrors.IsNotFound(err); err == nil && lease.Spec.HolderIdentity != nil {
		d.Leader = *lease.Spec.HolderIdentity
	}
	return d
}

// multusPods returns the pods of the chart's Multus, or else those of another one.
func (r *Reader) multusPods(ctx context.Context) ([]*corev1.Pod, error) {
	sets, _ := r.daemonSets(ctx) // Without them, only the chart's pods are found.
	if set := (&health.Daemons{Sets: sets}).SetOf(health.Multus); set != nil && !health.IsOfChart(set) {
		pods, err := r.pods(ctx, set.Namespace, "", metav1.FormatLabelSelector(set.Spec.Selector))
		return pods, r.explainAPIError("the pods of Multus", err)
	}
	pods, err := r.chartPods(ctx, "", chartSelector+","+health.ComponentLabel+"="+health.Multus)
	return pods, r.explainAPIError("the pods of Multus", err)
}

// tryWebhook finds out whether the API server reaches the webhook, whose failures it otherwise ignores. It creates a
// pool in a dry run, to which only the webhook adds the IP version.
func (r *Reader) tryWebhook(ctx context.Context) (w health.WebhookTrial, err error) {
	configuration, err := r.kube.MutatingWebhooks().Get(ctx, chartObjectName, metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		return w, nil
	} else if err != nil {
		return w, r.explainAPIError("the webhook's configuration", err)
	}
	if w.IsConfigured = len(configuration.Webhooks) > 0; !w.IsConfigured {
		return w, nil
	}
	w.CertificateEnds = latestEnd(configuration.Webhooks[0].ClientConfig.CABundle)
	pool := &v2beta1.SpiderIPPool{GenerateName: "holdfast-status-", Spec: v2beta1.IPPoolSpec{Subnet: "192.0.2.0/24", Disable: true}}
	began, patience := time.Now(), time.Duration(*cmp.Or(configuration.Webhooks[0].TimeoutSeconds, new(int32(10))))*time.Second
	pool, err = r.kinds.IPPools().Create(ctx, pool, metav1.CreateOptions{DryRun: []string{metav1.DryRunAll}})
	switch {
	case err == nil:
		w.Answers, w.TimedOut = pool.Spec.IPVersion != nil, time.Since(began) >= patience
	case strings.Contains(err.Error(), `holdfast.dev" denied`):
		w.Answers = true
	case apierrors.IsForbidden(err):
		return w, &forbiddenError{"the webhook's answer (it takes the right to create a SpiderIPPool, in a dry run)"}
	default:
		return w, r.explainAPIError("whether the webhook answers", err)
	}
	return w, nil
}

// latestEnd returns when the last certificate of a bundle ends.
func latestEnd(bundle []byte) (end time.Time) {
	for block, rest := pem.Decode(bundle); block != nil; block, rest = pem.Decode(rest) {
		if c, err := x509.ParseCertificate(block.Bytes); err == nil && c.NotAfter.After(end) {
			end = c.NotAfter
		}
	}
	return end
}
