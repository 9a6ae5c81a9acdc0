package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sync/errgroup"
	rbacv1 "k8s.io/api/rbac/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/bench/driver"
	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
)

const (
	// The chart gives agents and controller these service accounts.
	agentAccount      = "holdfast"
	controllerAccount = "holdfast-controller"
	pool              = "scale"
	// subnet is the pool's, with room for a million pods, and addresses the
	// part of it for pods.
	subnet    = "10.64.0.0/12"
	addresses = "10.64.0.16-10.79.255.239"
	// crew is how many requests to the API server the run makes at a time for
	// its own purposes where nothing says when.
	crew = 16
)

// lab is one size: an API server, nodes, and the processes of their agents and of the controller.
type lab struct {
	dir, routes string
	*driver.Cluster
	server             *apitest.Server
	agents, controller remote
	nodes              []*node
}

// node is a Node object with an agent.
type node struct {
	name, uid, socket string
	lost              bool
}

// newLab starts everything but the agents. dir must be short: a socket's path
// has at most 107 bytes.
func newLab(ctx context.Context, dir string, agents int, routes string) (*lab, error) {
	l := &lab{dir: dir, routes: routes}
	err := l.open(ctx, agents)
	if err != nil {
		l.close()
		return nil, err
	}
	return l, nil
}

func (l *lab) open(ctx context.Context, agents int) error {
	serverDir, agentDir, controllerDir := filepath.Join(l.dir, "server"), l.agentDir(), filepath.Join(l.dir, "c")
	err := errors.Join(os.MkdirAll(serverDir, 0o700), os.MkdirAll(agentDir, 0o700), os.MkdirAll(controllerDir, 0o700))
	if err != nil {
		return err
	}
	if l.server, err = apitest.Open(ctx, serverDir); err != nil {
		return err
	}
	if l.Cluster, err = driver.Open(l.server); err != nil {
		return err
	}
	if err := l.furnish(ctx, agents); err != nil {
		return err
	}
	if err := l.agents.open(ctx, l.server, agentDir, agentAccount, "--routes="+l.routes); err != nil {
		return err
	}
	return l.controller.open(ctx, l.server, controllerDir, controllerAccount, "--controller")
}

func (l *lab) agentDir() string { return filepath.Join(l.dir, "a") }

// furnish makes the objects that are there before the agents.
func (l *lab) furnish(ctx context.Context, agents int) error {
	_, err := l.Kube.RbacV1().ClusterRoleBindings().Create(ctx, &rbacv1.ClusterRoleBinding{
		Name: agentAccount,
		// Permissions cost each run the same.
		RoleRef: rbacv1.RoleRef{APIGroup: rbacv1.GroupName, Kind: "ClusterRole", Name: "cluster-admin"},
		Subjects: []rbacv1.Subject{
			{Kind: rbacv1.ServiceAccountKind, Namespace: systemNamespace, Name: agentAccount},
			{Kind: rbacv1.ServiceAccountKind, Namespace: systemNamespace, Name: controllerAccount},
		},
	}, metav1.CreateOptions{})
	if err == nil {
		err = apitest.AwaitRights(ctx, l.server.Config())
	}
	if err != nil {
		return fmt.Errorf("give the agents permissions: %w", err)
	}
	if _, err = apitest.CreatePool(ctx, l.Kinds, pool, v2beta1.IPPoolSpec{Subnet: subnet, IPs: v2beta1.Ranges{addresses}}); err != nil {
		return err
	}
	var group errgroup.Group
	group.SetLimit(crew)
	for i := range agents {
		n := &node{name: fmt.Sprintf("node-%04d", i)}
		n.socket = agentSocket(l.agentDir(), n.name)
		l.nodes = append(l.nodes, n)
		group.Go(func() (err error) {
			n.uid, err = l.CreateNode(ctx, n.name)
			return err
		})
	}
	if err := group.Wait(); err != nil || l.routes == "" {
		return err
	}
	return l.address(ctx)
}

// close ends the lab's processes.
func (l *lab) close() {
	l.agents.close()
	l.controller.close()
	if l.server != nil {
		l.server.Close()
	}
}

// startController starts the controller, after it has stopped a running one. It does not wait for the election.
func (l *lab) startController(ctx context.Context, holdDown time.Duration) error {
	on := []string{l.nodes[0].name}
	if err := l.controller.call(ctx, "Stop", Stop{Nodes: on}, nil); err != nil {
		return err
	}
	return l.controller.call(ctx, "Start", Start{Nodes: on, HoldDown: holdDown}, nil)
}

// startAgents starts the agents of nodes and waits until they are ready.
func (l *lab) startAgents(ctx context.Context, nodes []*node, holdDown time.Duration, limit time.Duration) error {
	if err := l.agents.call(ctx, "Start", Start{Nodes: namesOf(nodes), HoldDown: holdDown}, nil); err != nil {
		return err
	}
	for _, n := range nodes {
		if err := apitest.Await(ctx, limit, n.name+" has an agent ready", n.ready); err != nil {
			return fmt.Errorf("%w: %s", err, l.agents.Tail())
		}
	}
	return nil
}

func (n *node) ready(ctx context.Context) error { return driver.AgentReady(ctx, n.socket) }

func namesOf(nodes []*node) []string {
	var names []string
	for _, n := range nodes {
		names = append(names, n.name)
	}
	return names
}

// podName returns the name of a program's pod, which is new after each start.
func podName(node string, start int) string { return fmt.Sprintf("holdfast.%d.%s", start, node) }
