// Package trial implements `kubectl holdfast try`. It starts a pod in a network on each node, has the pods send
// packets to their gateway and to each other, and moves one address to another node.
//
//	plan.go     chooses the pools and the nodes
//	trial.go    runs the pods, and gathers what they have seen
//	move.go     moves an address
//	wayin.go    tries a Service whose pods are in the network, and the source that other hosts see
//	objects.go  creates the pods and the Services, and removes them
//	judge.go    turns what was seen into a table, with the likely cause of each failure
package trial

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/rand"

	"github.com/holdfast-ipam/holdfast/cmd/kubectl-holdfast/internal/reader"
	"github.com/holdfast-ipam/holdfast/internal/diagnose/nodeinfo"
	"github.com/holdfast-ipam/holdfast/internal/diagnose/probe"
	"github.com/holdfast-ipam/holdfast/internal/diagnose/refusal"
	"github.com/holdfast-ipam/holdfast/internal/kube"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
)

const (
	// peersPerPod is how many pods each pod sends to. With several, one broken node does not make its neighbour look broken.
	peersPerPod = 3
	// answerPatience is how long a gateway or a pod may take to answer. A Service and a pod's readiness may take longer,
	// because they wait for kube-proxy and for the kubelet.
	answerPatience, servicePatience = 4 * time.Second, 10 * time.Second
	// commandTimeout limits a command in a pod.
	commandTimeout = time.Minute
)

// trial is one run of a plan.
type trial struct {
	*Plan
	reader    *reader.Reader
	kube      *kube.Clients
	explainer *refusal.Explainer
	// step is told what begins next.
	step func(text string)
	// id is the name of the Job, and begins those of the Services and the pods.
	id       string
	owner    metav1.OwnerReference
	podCount int
	// ofBackend has the addresses of the Service in the default network, and ofProbes those of the one in the tried network.
	ofBackend, ofProbes []netip.Addr
}

func newTrial(r *reader.Reader, plan *Plan, step func(text string)) *trial {
	return &trial{Plan: plan, reader: r, kube: r.Kube(), explainer: refusal.NewExplainer(), step: step, id: "holdfast-try-" + rand.String(8)}
}

// Run carries a plan out. It removes what it has created before it returns, also if ctx ends. If that fails, the
// result has both a report and an error.
func Run(ctx context.Context, r *reader.Reader, plan *Plan, step func(text string)) (report *Report, err error) {
	t := newTrial(r, plan, step)
	err = t.whileOwned(ctx, func(ctx context.Context) error {
		defer step("Removing the pods")
		seen, move, err := t.tryAllNodes(ctx)
		if err == nil {
			report = judge(plan, seen, move)
		}
		return err
	})
	if ctx.Err() != nil && errors.Is(err, ctx.Err()) {
		return nil, errors.New("the trial was interrupted, and its pods are gone")
	}
	return report, err
}

// tryAllNodes tries one group of nodes after the other, and moves an address in the first group that allows it.
func (t *trial) tryAllNodes(ctx context.Context) (all []*observation, move *Move, err error) {
	backend, err := t.createPod(ctx, t.newServerPod(t.Groups[0][0], roleBackend))
	if err != nil {
		return nil, nil, err
	}
	if t.ofBackend, err = t.createService(ctx, roleBackend, corev1.ServicePort{Port: probe.Port}); err != nil {
		return nil, nil, err
	}
	if t.Interface == FirstInterface { // The first group is the largest.
		if t.ofProbes, err = t.createService(ctx, roleProbe, waysIn(len(t.Groups[0]))...); err != nil {
			return nil, nil, err
		}
	}
	for i, group := range t.Groups {
		if len(t.Groups) > 1 {
			t.step(fmt.Sprintf("Starting a pod on each node of group %d of %d", i+1, len(t.Groups)))
		} else {
			t.step("Starting a pod on each node")
		}
		seen, err := t.tryNodes(ctx, group, backend)
		if err != nil {
			return nil, nil, err
		}
		all = append(all, seen...)
		canMove := move == nil && chooseMove(seen) != nil
		if canMove {
			t.step("Moving an address to another node")
		}
		if canMove || i+1 < len(t.Groups) {
			if err := t.deletePods(ctx, roleProbe); err != nil {
				return nil, nil, err
			}
		}
		if canMove {
			if move, err = t.moveAddress(ctx, chooseMove(seen)); err != nil {
				return nil, nil, err
			}
		}
	}
	return all, move, ctx.Err()
}

// observation is what is known of one node's pod.
type observation struct {
	node Node
	pod  string
	// notStarted says why the pod does not run, and notProbed why it shows nothing about the network.
	notStarted, notProbed string
	link                  nodeinfo.Link
	addresses             []address
	// waysIn lead to the pod through a Service.
	waysIn []netip.AddrPort
	// peers are the pods that it sends to.
	peers []*observation
	// isReady is set if the kubelet's probe has reached the pod.
	isReady bool
	// noService says why the Service was not tried.
	noService string
	result    probe.Result
	// fromNode has, for each gateway that the pod does not find, what the node itself sees.
	fromNode map[netip.Addr]nodeView
}

// nodeView describes a node that has an address in a pod's subnet.
type nodeView struct {
	// link has that address.
	link                   nodeinfo.Link
	isMaster, findsGateway bool
}

func (o *observation) runs() bool { return o.notStarted == "" && o.notProbed == "" }

// recordStart records why the pod has not started. The zero value stands for a pod that runs.
func (o *observation) recordStart(why obstacle) {
	if why.isUnrelated {
		o.notProbed = why.text
	} else {
		o.notStarted = why.text
	}
}

// tryNodes starts a pod on each node, and has the pods probe.
func (t *trial) tryNodes(ctx context.Context, nodes []Node, backend *corev1.Pod) ([]*observation, error) {
	seen, names := make([]*observation, len(nodes)), []string{backend.Name}
	for i, node := range nodes {
		pod := t.newServerPod(node, roleProbe)
		ways := offerWayIn(pod, i, t.ofProbes)
		if _, err := t.createPod(ctx, pod); err != nil {
			return nil, err
		}
		seen[i], names = &observation{node: node, pod: pod.Name, waysIn: ways, fromNode: map[netip.Addr]nodeView{}}, append(names, pod.Name)
	}
	notStarted, err := t.awaitPods(ctx, names, t.StartTimeout, func(pod *corev1.Pod) bool { return pod.Status.Phase == corev1.PodRunning })
	if err != nil {
		return nil, err
	}
	services := t.ofBackend
	for _, o := range seen {
		o.recordStart(notStarted[o.pod])
		if o.noService = notStarted[backend.Name].text; o.noService != "" {
			services = nil
		}
	}
	t.step("Sending packets to the gateway, the other nodes and Services")
	forEachRunning(seen, func(o *observation) error { return t.readInterface(ctx, o) })
	choosePeers(seen)
	forEachRunning(seen, func(o *observation) (err error) {
		plan := probe.Plan{
			Token: t.id, MTU: o.link.MTU, Patience: answerPatience, Targets: o.targets(),
			Services: services, WaysIn: o.waysToPeers(), ServicePatience: servicePatience,
		}
		if o.result, err = t.probeFrom(ctx, t.podNamed(o.pod), containerName, plan); err == nil {
			t.lookFromNode(ctx, o)
		}
		return err
	})
	t.step("Waiting for the kubelets' probes")
	return seen, t.readReadiness(ctx, seen)
}

// forEachRunning calls ask for all running pods at the same time, and records its errors.
func forEachRunning(seen []*observation, ask func(*observation) error) {
	var calls sync.WaitGroup
	for _, o := range seen {
		if o.runs() {
			calls.Go(func() {
				if err := ask(o); err != nil {
					o.notProbed = err.Error()
				}
			})
		}
	}
	calls.Wait()
}

// ask runs a subcommand of `holdfast` in a container, and decodes its output.
func (t *trial) ask(ctx context.Context, pod *corev1.Pod, container string, into any, args ...string) error {
	ctx, cancel := context.WithTimeout(ctx, commandTimeout)
	defer cancel()
	text, err := t.reader.RunCLI(ctx, pod, container, args...)
	if err != nil {
		return fmt.Errorf("run a command in pod %s: %w", pod.Name, err)
	}
	return json.Unmarshal(text, into)
}

func (t *trial) probeFrom(ctx context.Context, pod *corev1.Pod, container string, plan probe.Plan) (result probe.Result, err error) {
	err = t.ask(ctx, pod, container, &result, "probe", "--plan", encode(plan))
	return result, err
}

func encode(v any) string {
	text, _ := json.Marshal(v) // The callers' types can be encoded.
	return string(text)
}

// readInterface reads the link and the addresses that a pod really has.
func (t *trial) readInterface(ctx context.Context, o *observation) error {
	var inside nodeinfo.Node
	if err := t.ask(ctx, t.podNamed(o.pod), containerName, &inside, "describe-node", "--links"); err != nil {
		return err
	}
	o.link, _ = inside.Links.Find(t.Interface)
	for _, p := range o.link.Addresses {
		if a, ok := t.describeAddress(o.node, p); ok {
			o.addresses = append(o.addresses, a)
		}
	}
	if len(o.addresses) == 0 {
		o.notStarted = fmt.Sprintf("the pod runs without an address of the network's pools on %s, so Multus does not serve this node: kubectl holdfast status says why", t.Interface)
	}
	return nil
}

// choosePeers gives each running pod the ones that follow it in a ring.
func choosePeers(seen []*observation) {
	running := slices.DeleteFunc(slices.Clone(seen), func(o *observation) bool { return !o.runs() })
	for i, o := range running {
		for step := 1; step <= min(peersPerPod, len(running)-1); step++ {
			o.peers = append(o.peers, running[(i+step)%len(running)])
		}
	}
}

// targets returns the pod's gateways, and the addresses of its peers to which it has a route.
func (o *observation) targets() (targets []probe.Target) {
	for _, own := range o.addresses {
		if own.gateway.IsValid() {
			targets = append(targets, probe.Target{From: own.prefix.Addr(), To: own.gateway, IsGateway: true})
		}
		for _, peer := range o.peers {
			for _, other := range peer.addresses {
				isRouted := own.gateway.IsValid() && other.gateway.IsValid() && own.gateway.Is4() == other.gateway.Is4()
				if isRouted || own.prefix.Contains(other.prefix.Addr()) {
					targets = append(targets, probe.Target{From: own.prefix.Addr(), To: other.prefix.Addr()})
				}
			}
		}
	}
	return targets
}

// lookFromNode asks the node for each gateway that its pod does not find. If the node finds it, the network drops only
// the pod's frames. Without an answer of the agent, the causes are less certain.
func (t *trial) lookFromNode(ctx context.Context, o *observation) {
	for _, a := range o.addresses {
		if path, ok := o.pathTo(a.gateway); !ok || path.Resolves {
			continue
		}
		links := t.reader.DescribeNodes(ctx, []*corev1.Pod{o.node.agent})[o.node.Name]
		master, _ := links.Find(t.Master)
		for _, link := range slices.Concat(nodeinfo.Links{master}, links) {
			i := slices.IndexFunc(link.Addresses, func(p netip.Prefix) bool { return p.Contains(a.prefix.Addr()) })
			if i < 0 {
				continue
			}
			target := probe.Target{From: link.Addresses[i].Addr(), To: onLink(a.gateway, link.Name), IsGateway: true}
			result, err := t.probeFrom(ctx, o.node.agent, reader.AgentContainer, probe.Plan{Token: t.id, Patience: answerPatience / 2, Targets: []probe.Target{target}})
			if err == nil && len(result.Paths) == 1 {
				o.fromNode[a.gateway] = nodeView{link: link, isMaster: link.Name == master.Name, findsGateway: result.Paths[0].Resolves}
			}
			break
		}
	}
}

// readReadiness records which of the running pods the kubelet's probe has reached.
func (t *trial) readReadiness(ctx context.Context, seen []*observation) error {
	var names []string
	for _, o := range seen {
		if o.runs() {
			names = append(names, o.pod)
		}
	}
	unready, err := t.awaitPods(ctx, names, servicePatience, cluster.IsPodReady)
	for _, o := range seen {
		o.isReady = o.runs() && unready[o.pod].text == ""
	}
	return err
}
