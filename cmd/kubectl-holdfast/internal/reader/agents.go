package reader

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/client-go/tools/remotecommand"
	"k8s.io/streaming/pkg/httpstream"

	"github.com/holdfast-ipam/holdfast/cmd/kubectl-holdfast/internal/inventory"
)

const (
	// agentSelector is the label selector for the agent pods that the chart creates.
	agentSelector = "app.kubernetes.io/name=holdfast,app.kubernetes.io/component=agent"
	// agentContainer is the name of the agent's container, and cliPathInAgentContainer is the operator's CLI
	// inside it.
	agentContainer          = "agent"
	cliPathInAgentContainer = "/usr/local/bin/holdfast"
	// defaultAgentNamespace is searched for agents if the operator may not list pods in all namespaces.
	defaultAgentNamespace = "kube-system"
	// SingleAgentTimeout is how long an agent may take to answer, and AllAgentsTimeout how long all agents
	// together may take.
	SingleAgentTimeout = 5 * time.Second
	AllAgentsTimeout   = 10 * time.Second
	// maxConcurrentAgentQueries limits how many agents are queried in parallel. The limit is high, because an
	// agent that does not answer occupies a slot until the timeout.
	maxConcurrentAgentQueries = 200
)

// AgentPodsByNode returns the agent pods by node name. If node is not empty, it returns only that node's agent.
func (r *Reader) AgentPodsByNode(ctx context.Context, node string) (map[string]*corev1.Pod, error) {
	o := metav1.ListOptions{LabelSelector: agentSelector}
	if node != "" {
		o.FieldSelector = fields.OneTermEqualSelector("spec.nodeName", node).String()
	}
	list, err := r.kube.Pods(metav1.NamespaceAll).List(ctx, o)
	if apierrors.IsForbidden(err) {
		list, err = r.kube.Pods(defaultAgentNamespace).List(ctx, o)
	}
	if err != nil {
		return nil, r.explainAPIError("the pods of Holdfast's agents", err)
	}
	pods := map[string]*corev1.Pod{}
	for i := range list.Items {
		if p := &list.Items[i]; p.DeletionTimestamp == nil || pods[p.Spec.NodeName] == nil {
			pods[p.Spec.NodeName] = p
		}
	}
	return pods, nil
}

// FetchJournal returns the journal of an agent.
func (r *Reader) FetchJournal(ctx context.Context, agent *corev1.Pod) ([]inventory.JournalEntry, error) {
	text, err := r.RunCLIInAgentPod(ctx, agent, "journal", "--output", "json")
	if err != nil {
		return nil, err
	}
	entries := []inventory.JournalEntry{}
	if err := json.Unmarshal(text, &entries); err != nil {
		return nil, fmt.Errorf("the agent of node %s sends no journal: %w", agent.Spec.NodeName, err)
	}
	return entries, nil
}

// RunCLIInAgentPod runs a subcommand of `holdfast` in an agent's container, and returns its output.
func (r *Reader) RunCLIInAgentPod(ctx context.Context, agent *corev1.Pod, command ...string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, SingleAgentTimeout)
	defer cancel()
	args := append([]string{cliPathInAgentContainer, command[0]}, agentSocketFlag(agent)...)
	var out, errOut bytes.Buffer
	err := r.execInPod(ctx, agent, append(args, command[1:]...), remotecommand.StreamOptions{Stdout: &out, Stderr: &errOut})
	node := agent.Spec.NodeName
	switch {
	case err == nil:
		return out.Bytes(), nil
	case apierrors.IsForbidden(err):
		return nil, &forbiddenError{fmt.Sprintf("the journals of agents (it takes the right to exec into pods of %s)", agent.Namespace)}
	case ctx.Err() != nil:
		return nil, &agentTimeoutError{node}
	}
	return nil, fmt.Errorf("the agent of node %s does not answer: %s", node, collapseWhitespace(cmp.Or(errOut.String(), err.Error())))
}

// agentTimeoutError means that an agent does not answer in time.
type agentTimeoutError struct{ node string }

func (e *agentTimeoutError) Error() string {
	return fmt.Sprintf("the agent of node %s does not answer within %s", e.node, SingleAgentTimeout)
}

// agentSocketFlag returns the agent's --socket argument, or nil if the agent uses the default socket.
func agentSocketFlag(agent *corev1.Pod) []string {
	for _, c := range agent.Spec.Containers {
		for _, arg := range c.Args {
			if c.Name == agentContainer && strings.HasPrefix(arg, "--socket=") {
				return []string{arg}
			}
		}
	}
	return nil
}

// execInPod runs a command in an agent's pod, as `kubectl exec` does.
func (r *Reader) execInPod(ctx context.Context, agent *corev1.Pod, command []string, streams remotecommand.StreamOptions) error {
	request := r.kube.REST().Post().AbsPath("/api/v1/namespaces", agent.Namespace, "pods", agent.Name, "exec").
		Param("container", agentContainer).Param("stdout", "true").Param("stderr", "true")
	for _, word := range command {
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
	return both.StreamWithContext(ctx, streams)
}

// isForbidden reports whether err means that the operator lacks an RBAC permission.
func isForbidden(err error) bool {
	_, ok := errors.AsType[*forbiddenError](err)
	return ok
}
