package main

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/rest"

	"github.com/holdfast-ipam/holdfast/cni"
	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
)

const (
	// systemNamespace is where the controllers hold their election.
	systemNamespace = "kube-system"
	// readyLimit bounds the time until an agent is ready while no fault is active.
	readyLimit = time.Minute
)

// node is a simulated node: a Node object, a disk, an agent, perhaps a controller, and sandboxes.
type node struct {
	world *world
	name  string
	dir   string
	// fault is locked while a fault is active on the node, so that faults do not overlap.
	fault sync.Mutex
	// collecting is locked exclusively during a CNI GC, and shared by ADDs.
	collecting sync.RWMutex
	line       *line
	// programs are the agent and, on some nodes, a controller.
	programs []*program
	agent    *program

	mu   sync.Mutex
	uid  string
	pods map[*pod]bool
	// life is cancelled when the node is lost. The next Node object gets a new context.
	life context.Context
	lose context.CancelFunc
}

func newNode(w *world, name string, withController bool) *node {
	n := &node{world: w, name: name, dir: filepath.Join(w.dir, name), pods: map[*pod]bool{}}
	n.life, n.lose = context.WithCancel(w.ctx)
	n.agent = &program{node: n, role: "agent", path: w.options.agent, args: []string{"--role=node", "--socket=" + n.socket(), "--journal=" + n.journal()}}
	n.programs = []*program{n.agent}
	if withController {
		history := "--history=" + filepath.Join(n.dir, "controller.history")
		n.programs = append(n.programs, &program{node: n, role: "controller", path: w.options.controller, args: []string{history}})
	}
	return n
}

func (n *node) socket() string  { return filepath.Join(n.dir, "s") }
func (n *node) journal() string { return filepath.Join(n.dir, "journal.db") }

func (n *node) kubeconfig() string { return filepath.Join(n.dir, "kubeconfig") }

// client returns a client of the node's agent that retries for the duration patience.
func (n *node) client(patience time.Duration) *cni.Client {
	return &cni.Client{Socket: n.socket(), Patience: patience}
}

// begin creates the Node, starts its programs and waits until the agent is ready.
func (n *node) begin(ctx context.Context) error {
	if err := os.MkdirAll(n.dir, 0o700); err != nil {
		return err
	}
	if err := n.connect(); err != nil {
		return err
	}
	if err := n.create(ctx); err != nil {
		return err
	}
	if err := n.start(); err != nil {
		return err
	}
	return n.ready(ctx)
}

// connect opens the line to the API server and writes the kubeconfig of the node's programs.
func (n *node) connect() error {
	config := n.world.server.Config()
	var err error
	if n.line, err = newLine(strings.TrimPrefix(config.Host, "https://")); err != nil {
		return err
	}
	n.world.going.Go(func() { n.line.serve(n.world.ctx) })
	config.Host = "https://" + n.line.address()
	return apitest.WriteKubeconfig(config, n.kubeconfig(), "", rest.ImpersonationConfig{})
}

// create creates the Node object.
func (n *node) create(ctx context.Context) error {
	nodes := n.world.api.kube.CoreV1().Nodes()
	return n.world.api.insist(ctx, func(ctx context.Context) error {
		_, err := nodes.Create(ctx, &corev1.Node{
			Name:   n.name,
			Status: corev1.NodeStatus{Conditions: []corev1.NodeCondition{{Type: corev1.NodeReady, Status: corev1.ConditionTrue}}},
		}, metav1.CreateOptions{})
		if err != nil && !isThere(err) {
			return err
		}
		made, err := nodes.Get(ctx, n.name, metav1.GetOptions{})
		if err != nil {
			return err
		}
		n.mu.Lock()
		defer n.mu.Unlock()
		n.uid = string(made.UID)
		return nil
	})
}

// ready waits until the agent assigns new addresses.
func (n *node) ready(ctx context.Context) error {
	return apitest.Await(ctx, readyLimit, "the agent of "+n.name+" is ready", func(ctx context.Context) error {
		s, err := n.client(0).Status(ctx)
		if err == nil && !s.Ready {
			err = errors.New(s.Reason)
		}
		return err
	})
}

// start starts the programs of the node.
func (n *node) start() (err error) {
	for _, p := range n.programs {
		err = errors.Join(err, p.start())
	}
	return err
}

// kill kills the programs of the node.
func (n *node) kill() {
	for _, p := range n.programs {
		p.stop(syscall.SIGKILL)
	}
}

// close stops the programs permanently.
func (n *node) close() {
	n.lose()
	n.kill()
}

// admit binds a pod to the node, and returns the context that ends when the node is lost. It returns false if
// the node is already lost.
func (n *node) admit(p *pod) (context.Context, bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.life.Err() != nil {
		return nil, false
	}
	n.pods[p] = true
	return n.life, true
}

func (n *node) dismiss(p *pod) {
	n.mu.Lock()
	defer n.mu.Unlock()
	delete(n.pods, p)
}

// bound returns the pods that are bound to the node.
func (n *node) bound() []*pod {
	n.mu.Lock()
	defer n.mu.Unlock()
	var bound []*pod
	for p := range n.pods {
		bound = append(bound, p)
	}
	return bound
}
