// Package health judges whether Holdfast's programs run. It is a pure function of API objects.
package health

import (
	"fmt"
	"slices"
	"strings"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
)

// Verdict says whether a component works.
type Verdict string

// These are the verdicts. Off is no fault.
const (
	OK      Verdict = "ok"
	Failing Verdict = "failing"
	Off     Verdict = "off"
	Unknown Verdict = "unknown"
)

// These are the components. The first three are also the values of the chart's label for their pods.
const (
	Agent       = "agent"
	Multus      = "multus"
	Controller  = "controller"
	Webhook     = "webhook"
	Coordinator = "coordinator"
)

// Daemons holds the objects that show where Holdfast's daemons should run, and where they do.
type Daemons struct {
	Nodes []*corev1.Node
	// Sets has the DaemonSets of all namespaces, as far as they could be read.
	Sets []*appsv1.DaemonSet
	// Pods has the pods of each of the first three components.
	Pods map[string][]*corev1.Pod
	// Leader is the pod that holds the controller's Lease, if HasSeenLease is set.
	Leader       string
	HasSeenLease bool
	// Reasons has, by the name of its pod, why an agent says that it is not ready.
	Reasons map[string]string
}

// Cluster is all that [Judge] needs.
type Cluster struct {
	Daemons
	Webhook      WebhookTrial
	Coordinators []*v2beta1.SpiderCoordinator
	// Unread has, by component, why it cannot be judged.
	Unread map[string]string
	Now    time.Time
}

// WebhookTrial says what has become of a dry run that needs the webhook.
type WebhookTrial struct {
	IsConfigured, Answers bool
	// TimedOut is set if the API server has waited for the answer as long as it may.
	TimedOut bool
	// CertificateEnds is zero if the configuration has no certificate.
	CertificateEnds time.Time
}

// Report is the result of `kubectl holdfast status`.
type Report struct {
	Components []Component `json:"components"`
	Nodes      []Lack      `json:"nodes"`
	// IsSlow is set if the webhook has not answered in time, so that a later look may tell more.
	IsSlow bool `json:"-"`
}

// Component describes one of Holdfast's parts.
type Component struct {
	Name    string  `json:"name"`
	Verdict Verdict `json:"status"`
	// Ready and Wanted count nodes. Both are 0 for a component without pods.
	Ready  int `json:"ready"`
	Wanted int `json:"wanted"`
	// Versions counts the pods by the tag of their image.
	Versions map[string]int `json:"versions,omitempty"`
	Detail   string         `json:"detail,omitempty"`
}

// Lack says that a node lacks a ready pod of a component.
type Lack struct {
	Node      string `json:"node"`
	Component string `json:"lacks"`
	Why       string `json:"why"`
	// IsIntended is set if the component's DaemonSet leaves the node out. That is no fault.
	IsIntended bool `json:"intended,omitempty"`
	// HasEarlierPod is set if only the pod of a rollout is not ready, and the one before it still serves.
	HasEarlierPod bool `json:"hasEarlierPod,omitempty"`
}

// String returns a sentence.
func (l Lack) String() string {
	if l.HasEarlierPod {
		return fmt.Sprintf("%s keeps its earlier %s, because the next one is not ready: %s", l.Node, l.Component, l.Why)
	}
	return fmt.Sprintf("%s has no ready %s: %s", l.Node, l.Component, l.Why)
}

// Has reports whether a component has a verdict.
func (r *Report) Has(v Verdict) bool {
	return slices.ContainsFunc(r.Components, func(c Component) bool { return c.Verdict == v })
}

// Judge returns the state of all components.
func Judge(c *Cluster) Report {
	r := Report{Nodes: []Lack{}, IsSlow: c.Webhook.TimedOut && !c.Webhook.Answers}
	for _, name := range []string{Agent, Multus, Controller} {
		component, lacks := c.judgeDaemon(name)
		if r.Components = append(r.Components, component); c.Unread[name] == "" {
			r.Nodes = append(r.Nodes, lacks...)
		}
	}
	r.Components = append(r.Components, c.judgeWebhook(), c.judgeCoordinators())
	for i, component := range r.Components {
		if why := c.Unread[component.Name]; why != "" {
			r.Components[i] = Component{Name: component.Name, Verdict: Unknown, Detail: why}
		}
	}
	slices.SortStableFunc(r.Nodes, func(x, y Lack) int { return strings.Compare(x.Node, y.Node) })
	return r
}

func (c *Cluster) judgeWebhook() Component {
	w := c.Webhook
	switch ends := w.CertificateEnds.UTC().Format(time.DateOnly); {
	case !w.IsConfigured:
		return Component{Name: Webhook, Verdict: Off, Detail: "no object is checked when it is applied"}
	case w.Answers:
		return Component{Name: Webhook, Verdict: OK, Detail: "it answers the API server, and its certificate ends on " + ends}
	case w.CertificateEnds.Before(c.Now):
		return Component{Name: Webhook, Verdict: Failing, Detail: "it has no valid certificate: a helm upgrade makes one"}
	case !c.HasController():
		return Component{Name: Webhook, Verdict: Failing, Detail: "no controller is ready to serve it"}
	case w.TimedOut:
		return Component{Name: Webhook, Verdict: Unknown, Detail: "it has not answered in time: try again when the controller's nodes are less busy. If that lasts, a firewall drops spiderpoolAgent.webhookPort there"}
	}
	return Component{Name: Webhook, Verdict: Failing, Detail: "the API server does not reach it: open spiderpoolAgent.webhookPort on the controller's nodes"}
}

func (c *Cluster) judgeCoordinators() Component {
	if len(c.Coordinators) == 0 {
		return Component{Name: Coordinator, Verdict: Off, Detail: "there is no SpiderCoordinator"}
	}
	for _, stored := range c.Coordinators {
		if s := stored.Status; s.Phase != v2beta1.CoordinatorSynced {
			detail := fmt.Sprintf("pods wait for the CIDRs of SpiderCoordinator %s", stored.Name)
			if s.Reason != "" {
				detail += ": " + s.Reason
			}
			return Component{Name: Coordinator, Verdict: Failing, Detail: detail}
		}
	}
	return Component{Name: Coordinator, Verdict: OK, Detail: "it knows the CIDRs of pods and Services"}
}
