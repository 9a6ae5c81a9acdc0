package main

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/agent/inspect"
	"github.com/holdfast-ipam/holdfast/bench/driver"
	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

// holdfast runs Holdfast with the default settings of conf.yml. As in the chart, each node has an agent, and
// the controller is a separate process.
type holdfast struct {
	// programs is the directory of the build.
	programs string
	lab      *lab
	plug     string
	agents   []*agent
	// controller has no socket.
	controller *agent
}

// agent is the process of a node's agent, or of the controller.
type agent struct {
	process      *apitest.Process
	socket, http string
}

func (h *holdfast) open(ctx context.Context, l *lab) error {
	h.lab, h.plug = l, filepath.Join(l.dir, "spiderpool")
	// The plugin takes its role from the name that it is called by.
	if err := os.Symlink(filepath.Join(h.programs, "holdfast-cni"), h.plug); err != nil {
		return err
	}
	var err error
	if h.controller, err = h.start("controller", "holdfast-controller", "--history="+filepath.Join(l.dir, "history")); err != nil {
		return err
	}
	for i := range nodeCount {
		dir := filepath.Join(l.dir, nodeName(i))
		socket := filepath.Join(dir, "s")
		a, err := h.start(nodeName(i), "holdfast-agent", "--role=node", "--socket="+socket, "--journal="+filepath.Join(dir, "journal.db"), "--netns-dir="+l.netnsDir())
		if err != nil {
			return err
		}
		a.socket = socket
		h.agents = append(h.agents, a)
	}
	for i, a := range h.agents {
		if err := apitest.Await(ctx, readyLimit, "it has an agent ready on "+nodeName(i), a.ready); err != nil {
			return fmt.Errorf("%w\n%s", err, a.process.Tail())
		}
	}
	return nil
}

// start starts a program on a node, with its own API server user.
func (h *holdfast) start(node, program string, flags ...string) (*agent, error) {
	dir := filepath.Join(h.lab.dir, node)
	if err := os.Mkdir(dir, 0o700); err != nil {
		return nil, err
	}
	kubeconfig, err := h.lab.kubeconfig(node)
	if err != nil {
		return nil, err
	}
	// No connection originates from this loopback address, so no ephemeral port can collide with the
	// listener.
	a := &agent{http: fmt.Sprintf("127.%d.%d.%d:5710", 1+rand.IntN(250), rand.IntN(250), 1+len(h.all()))}
	a.process, err = apitest.Run(dir, filepath.Join(h.programs, program), append(flags,
		"--node-name="+node, "--namespace="+driver.SystemNamespace, "--pod-name=on-"+node, "--kubeconfig="+kubeconfig, "--http-address="+a.http)...)
	if err != nil {
		return nil, err
	}
	return a, nil
}

// all returns the controller and the agents.
func (h *holdfast) all() []*agent {
	if h.controller == nil {
		return nil
	}
	return append([]*agent{h.controller}, h.agents...)
}

func (a *agent) ready(ctx context.Context) error { return driver.AgentReady(ctx, a.socket) }

func (h *holdfast) offer(ctx context.Context, name string, r addresses) error {
	_, err := apitest.CreatePool(ctx, h.lab.Kinds, name, v2beta1.IPPoolSpec{
		Subnet: r.subnet.String(), IPs: v2beta1.Ranges{fmt.Sprintf("%s-%s", r.first, r.last)},
	})
	return err
}

func (h *holdfast) plugin(node int, name string) (call, error) {
	network, err := json.Marshal(map[string]any{
		"cniVersion": "1.0.0", "name": name, "type": "macvlan", "master": "lo",
		// These are the keys that the controller renders. The pod's annotation names the pool.
		"ipam": map[string]any{"type": "spiderpool", "announce": false, "coordinator_is_next": true, "ipam_unix_socket_path": h.agents[node].socket},
	})
	return call{program: h.plug, network: network}, err
}

// traffic collects the request counts from the agents' metrics, which group requests by cause.
func (h *holdfast) traffic(ctx context.Context) (tally, error) {
	all := tally{}
	for _, a := range h.all() {
		err := driver.ForEachRequestCount(ctx, a.http, func(cause, verb, resource string, n int) {
			all[request{Class: classOf(cause), Verb: verb, Resource: resource}] += n
		})
		if err != nil {
			return nil, fmt.Errorf("metrics of the agent on %s: %w", a.http, err)
		}
	}
	return all, nil
}

// classOf returns the class of a cause in the agent's metric.
func classOf(cause string) string {
	switch cause {
	case "background":
		return background
	case "prepare":
		return ahead
	}
	return waited
}

// held counts the pods that a pin or their node's journal still names. An address that is cooling down does
// not count, because it is already being released.
func (h *holdfast) held(ctx context.Context, pods []*pod) (int, error) {
	names := map[string]bool{}
	blocks, err := h.lab.Kinds.IPBlocks().List(ctx, metav1.ListOptions{})
	if err != nil {
		return 0, err
	}
	for _, b := range blocks.Items {
		for _, p := range b.Spec.Pins {
			names[p.Pod] = true
		}
	}
	for _, a := range h.agents {
		var text bytes.Buffer
		if err := inspect.Journal(ctx, a.socket, true, time.Now(), &text); err != nil {
			return 0, err
		}
		var entries []lessee.Entry
		if err := json.Unmarshal(text.Bytes(), &entries); err != nil {
			return 0, fmt.Errorf("the agent's journal: %w", err)
		}
		for _, e := range entries {
			if e.State == lessee.Assigned || e.State == lessee.Placing || e.State == lessee.Retained {
				names[e.Namespace+"/"+e.PodName()] = true
			}
		}
	}
	n := 0
	for _, p := range pods {
		if names[driver.Namespace+"/"+p.name] {
			n++
		}
	}
	return n, nil
}

func (h *holdfast) processes() []int {
	var pids []int
	for _, a := range h.all() {
		pids = append(pids, a.process.PID())
	}
	return pids
}

func (h *holdfast) close() {
	for _, a := range h.all() {
		a.process.Kill()
	}
}
