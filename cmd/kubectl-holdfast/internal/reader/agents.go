package reader

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/tools/remotecommand"
	"k8s.io/streaming/pkg/httpstream"

	"github.com/holdfast-ipam/holdfast/internal/diagnose/nodeinfo"
	"github.com/holdfast-ipam/holdfast/internal/diagnose/view"
)

const (
	// chartSelector selects the objects of the chart, and the other two the pods of its daemons.
	chartSelector      = "app.kubernetes.io/name=holdfast"
	agentSelector      = chartSelector + ",app.kubernetes.io/component=agent"
	controllerSelector = chartSelector + ",app.kubernetes.io/component=controller"
	// AgentContainer is the name of the agent's container.
	AgentContainer = "agent"
	// ImageCLI is the path of the command holdfast in Holdfast's image.
	ImageCLI = "/usr/local/bin/holdfast"
	// defaultAgentNamespace is searched for agents if the operator may not list pods in all namespaces.
	defaultAgentNamespace = "kube-system"
	// SingleAgentTimeout is how long an agent or a kubelet may send nothing, and AllAgentsTimeout how long all of them may.
	// kubectl's flag --request-timeout replaces the first, and scales the second.
	SingleAgentTimeout = 5 * time.Second
	AllAgentsTimeout   = 2 * SingleAgentTimeout
	// maxConcurrentAgentQueries limits how many agents are queried in parallel. Each query begins with a handshake, and
	// too many of those use up each other's time.
	maxConcurrentAgentQueries = 48
)

func (r *Reader) agentTimeout() time.Duration { return cmp.Or(r.config.Timeout, SingleAgentTimeout) }

// chartPods returns the pods of the chart that two selectors select.
func (r *Reader) chartPods(ctx context.Context, fields, labels string) ([]*corev1.Pod, error) {
	pods, err := r.pods(ctx, metav1.NamespaceAll, fields, labels)
	if apierrors.IsForbidden(err) {
		pods, err = r.pods(ctx, defaultAgentNamespace, fields, labels)
	}
	return pods, err
}

// namespaceOfAgents returns the namespace of any agent, or else the default one.
func (r *Reader) namespaceOfAgents(ctx context.Context) (string, error) {
	pods, anyAgent := r.metadata.Resource(podsResource()), metav1.ListOptions{LabelSelector: agentSelector, Limit: 1}
	found, err := pods.Namespace(defaultAgentNamespace).List(ctx, anyAgent)
	if err != nil || len(found.Items) == 0 {
		if elsewhere, failed := pods.List(ctx, anyAgent); failed == nil && len(elsewhere.Items) > 0 {
			return elsewhere.Items[0].Namespace, nil
		} else if !apierrors.IsForbidden(failed) {
			err = failed
		}
	}
	return defaultAgentNamespace, r.explainAPIError("the pods of Holdfast's agents", err)
}

// AgentPodsByNode returns the agent pods by node name: at least those of the given nodes, or else all.
func (r *Reader) AgentPodsByNode(ctx context.Context, nodes ...string) (map[string]*corev1.Pod, error) {
	if len(nodes) == 0 {
		nodes = []string{""}
	}
	var mu sync.Mutex
	pods := map[string]*corev1.Pod{}
	// There are as many agents as nodes, and only a list without a selector tells its length.
	err := r.readOnNodes(ctx, corev1.SchemeGroupVersion.WithResource("nodes"), nodes, objectsPerRequest, func(node string) error {
		found, err := r.chartPods(ctx, field("spec.nodeName", node), agentSelector)
		mu.Lock()
		defer mu.Unlock()
		for _, p := range found {
			if p.DeletionTimestamp == nil || pods[p.Spec.NodeName] == nil {
				pods[p.Spec.NodeName] = p
			}
		}
		return err
	})
	if err != nil {
		return nil, r.explainAPIError("the pods of Holdfast's agents", err)
	}
	return pods, nil
}

// forEachAgent is [askNodes] for questions with short answers.
func (r *Reader) forEachAgent(ctx context.Context, agents []*corev1.Pod, ask func(context.Context, *corev1.Pod)) {
	askNodes(ctx, r.agentTimeout(), maxConcurrentAgentQueries, agents, ask)
}

func (r *Reader) fetchJournal(ctx context.Context, agent *corev1.Pod) ([]view.JournalEntry, error) {
	entries := []view.JournalEntry{}
	err := r.askAgent(ctx, agent, AgentContainer, "list of its addresses", &entries, withSocket(agent, "journal", "--output", "json")...)
	for i := range entries {
		entries[i].NamePhase() // The agent may be of the last release.
	}
	return entries, err
}

// DescribeNodes returns the links of the nodes whose agents answer.
func (r *Reader) DescribeNodes(ctx context.Context, agents []*corev1.Pod) map[string]nodeinfo.Links {
	var mu sync.Mutex
	byNode := map[string]nodeinfo.Links{}
	r.forEachAgent(ctx, agents, func(ctx context.Context, agent *corev1.Pod) {
		var node nodeinfo.Node
		if r.askAgent(ctx, agent, AgentContainer, "description", &node, "describe-node", "--links") == nil {
			mu.Lock()
			defer mu.Unlock()
			byNode[agent.Spec.NodeName] = node.Links
		}
	})
	return byNode
}

// askAgent decodes the output of [Reader.runBesideAgent]. what names that output in an error.
func (r *Reader) askAgent(ctx context.Context, agent *corev1.Pod, container, what string, into any, args ...string) error {
	text, err := r.runBesideAgent(ctx, agent, container, args...)
	if err != nil {
		return err
	}
	if err := json.Unmarshal(text, into); err != nil {
		return fmt.Errorf("the agent of node %s sends no %s: %w", agent.Spec.NodeName, what, err)
	}
	return nil
}

// errAgentTimeout marks only the error about a timeout, after which an audit does not ask that agent again.
var errAgentTimeout = errors.New("does not answer")

// runBesideAgent runs a subcommand of `holdfast` in a container of an agent's pod, and returns its output.
func (r *Reader) runBesideAgent(ctx context.Context, agent *corev1.Pod, container string, args ...string) ([]byte, error) {
	out, isSilent, err := download(ctx, r.agentTimeout(), func(ctx context.Context, out io.Writer) error {
		return r.streamCLI(ctx, agent, container, out, args...)
	})
	node := agent.Spec.NodeName
	switch {
	case err == nil:
		return out, nil
	case apierrors.IsForbidden(err):
		return nil, &forbiddenError{fmt.Sprintf("the records of agents (it takes the right to exec into pods of %s)", agent.Namespace)}
	case isSilent:
		return nil, fmt.Errorf("the agent of node %s %w within %s, which --request-timeout extends", node, errAgentTimeout, r.agentTimeout())
	}
	return nil, fmt.Errorf("the agent of node %s does not answer: %w", node, err)
}

// RunCLI runs a subcommand of `holdfast` in a container that has Holdfast's image, as `kubectl exec` does, and returns
// its output. If the command fails, the error is what it has printed.
func (r *Reader) RunCLI(ctx context.Context, pod *corev1.Pod, container string, args ...string) ([]byte, error) {
	var out bytes.Buffer
	if err := r.streamCLI(ctx, pod, container, &out, args...); err != nil {
		return nil, err
	}
	return out.Bytes(), nil
}

func (r *Reader) streamCLI(ctx context.Context, pod *corev1.Pod, container string, out io.Writer, args ...string) error {
	request := r.kube.REST().Post().AbsPath("/api/v1/namespaces", pod.Namespace, "pods", pod.Name, "exec").
		Param("container", container).Param("stdout", "true").Param("stderr", "true").Param("command", ImageCLI)
	for _, word := range args {
		request.Param("command", word)
	}
	websocket, err := remotecommand.NewWebSocketExecutor(r.config, http.MethodGet, request.URL().String())
	if err != nil {
		return err
	}
	spdy, err := remotecommand.NewSPDYExecutor(r.config, http.MethodPost, request.URL())
	if err != nil {
		return err
	}
	both, err := remotecommand.NewFallbackExecutor(websocket, spdy, func(err error) bool {
		return httpstream.IsUpgradeFailure(err) || httpstream.IsHTTPSProxyError(err)
	})
	if err != nil {
		return err
	}

	var errOut bytes.Buffer
	err = both.StreamWithContext(ctx, remotecommand.StreamOptions{Stdout: out, Stderr: &errOut})
	if err != nil && ctx.Err() == nil && errOut.Len() > 0 {
		return errors.New(collapseWhitespace(errOut.String()))
	}
	return err
}

// withSocket returns the arguments for a subcommand of `holdfast` that talks to the agent, whose socket may not be the
// default one.
func withSocket(agent *corev1.Pod, command string, args ...string) []string {
	for _, c := range agent.Spec.Containers {
		for _, arg := range c.Args {
			if c.Name == AgentContainer && strings.HasPrefix(arg, "--socket=") {
				return append([]string{command, arg}, args...)
			}
		}
	}
	return append([]string{command}, args...)
}
