package main

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"path/filepath"
	"slices"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/bench/driver"
	"github.com/holdfast-ipam/holdfast/cni"
	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
)

// run is everything at one size.
type run struct {
	options *options
	report  *report
	agents  int
	lab     *lab

	adds    times
	holders driver.Holders[*pod]
	gone    departed
	trouble *trouble
	// achieved is how many pods started or ended in a second in this phase.
	achieved float64
	// kept are the pods that exist all the while between two phases.
	kept []*pod
}

// The names of phases, as tables show them.
const (
	startUp   = "start-up"
	idle      = "idle"
	podStarts = "pod starts"
	podEnds   = "pod ends"
	setUp     = "StatefulSet up"
	setDown   = "StatefulSet down"
	upgrade   = "rolling upgrade"
	loss      = "a tenth lost"
)

// atSize goes through all phases with so many agents.
func atSize(ctx context.Context, o *options, rep *report, dir string, agents int) error {
	l, err := newLab(ctx, filepath.Join(dir, fmt.Sprint(agents)), agents, o.routes)
	if err != nil {
		return err
	}
	defer l.close()
	if o.others > 0 {
		if err := l.addOthers(ctx, o.others, o.pods/agents, o.routes == routesByPods); err != nil {
			return fmt.Errorf("add nodes without agents: %w", err)
		}
	}
	r := &run{
		options: o, report: rep, agents: agents, lab: l, trouble: rep.trouble,
		gone: departed{uids: map[string]bool{}},
	}
	phases := []func(context.Context) error{r.startUp, r.idle, r.pods, r.set, r.upgrade, r.lose}
	if o.routes != "" {
		phases = []func(context.Context) error{r.startUp, r.idle, r.routes}
	}
	for _, phase := range phases {
		if err := phase(ctx); err != nil {
			return fmt.Errorf("%d agents: %w", agents, err)
		}
	}
	return nil
}

// readyLimit is how long agents may take to become ready that start at once.
const readyLimit = 10 * time.Minute

// startUp starts the controller and all agents at once, on a cluster that knows none.
func (r *run) startUp(ctx context.Context) error {
	return r.measure(ctx, startUp, 0, func(ctx context.Context) error {
		if err := r.lab.startController(ctx, 0); err != nil {
			return err
		}
		return r.lab.startAgents(ctx, r.lab.nodes, 0, readyLimit)
	})
}

// idle does nothing.
func (r *run) idle(ctx context.Context) error {
	return r.measure(ctx, idle, 0, func(ctx context.Context) error {
		apitest.Pause(ctx, r.options.idle)
		return ctx.Err()
	})
}

// pods starts stateless pods on all nodes and ends them, but for one on each
// node.
func (r *run) pods(ctx context.Context) error {
	all := newPods("pod", "", r.lab.nodes, r.options.pods)
	err := r.measure(ctx, podStarts, len(all), func(ctx context.Context) error {
		return r.paced(ctx, r.options.rate, all, r.start)
	})
	if err != nil {
		return err
	}
	r.kept = all[:r.agents]
	ending := all[r.agents:]
	return r.measure(ctx, podEnds, len(ending), func(ctx context.Context) error {
		err := r.paced(ctx, r.options.rate, ending, r.end)
		return errors.Join(err, r.collect(ctx))
	})
}

// upgrade restarts the controller, then the agents in batches, and asks the new agents
// whether pods have their addresses. It also changes the hold-down, so that the
// next phase does not take as long as the product's own.
func (r *run) upgrade(ctx context.Context) error {
	return r.measure(ctx, upgrade, len(r.kept), func(ctx context.Context) error {
		if err := r.lab.startController(ctx, r.options.holdDown); err != nil {
			return err
		}
		for batch := range slices.Chunk(r.lab.nodes, r.options.batch) {
			if err := r.lab.agents.call(ctx, "Stop", Stop{Nodes: namesOf(batch)}, nil); err != nil {
				return err
			}
			if err := r.lab.startAgents(ctx, batch, r.options.holdDown, readyLimit); err != nil {
				return err
			}
		}
		return paced(ctx, r.options.rate, r.kept, r.check)
	})
}

// check asks an agent whether the pod has its address.
func (r *run) check(ctx context.Context, p *pod) error {
	limited, cancel := context.WithTimeout(ctx, cni.AddTimeout)
	defer cancel()
	client := cni.Client{Socket: p.node.socket, Patience: cni.AddPatience}
	err := client.Check(limited, cni.CheckRequest{Attachment: p.attachment(), Addresses: []netip.Prefix{p.address}})
	if err != nil && ctx.Err() == nil {
		r.trouble.note("an upgrade cost a pod its address", err)
	}
	return ctx.Err()
}

// lose loses a tenth of the nodes: their agents fall silent, then their Node
// objects are deleted, by the cloud's controller, and their pods, by the pod
// garbage collector. It ends when no block has a lease of theirs.
func (r *run) lose(ctx context.Context) error {
	lost := r.lab.choose(lostOf(r.agents))
	return r.measure(ctx, loss, 0, func(ctx context.Context) error {
		if err := r.lab.agents.call(ctx, "Stop", Stop{Nodes: namesOf(lost), Lost: true}, nil); err != nil {
			return err
		}
		for _, n := range lost {
			if err := r.lab.Kube.CoreV1().Nodes().Delete(ctx, n.name, metav1.DeleteOptions{}); err != nil {
				return fmt.Errorf("delete %s: %w", n.name, err)
			}
		}
		for _, p := range r.kept {
			if !p.node.lost {
				continue
			}
			r.holders.Leave(p.address.Addr(), p)
			if err := r.vanish(ctx, p); err != nil {
				return err
			}
		}
		return r.awaitNone(ctx, "a lease did not come back", func(ctx context.Context) (int, error) { return r.lab.leasesOf(ctx, lost) })
	})
}

// choose removes the last nodes from the lab, and marks them as lost. The controller runs on the first node.
func (l *lab) choose(many int) (lost []*node) {
	l.nodes, lost = l.nodes[:len(l.nodes)-many], l.nodes[len(l.nodes)-many:]
	for _, n := range lost {
		n.lost = true
	}
	return lost
}

// lastLimit is how long something may remain beyond a hold-down: an election,
// and the work itself.
const lastLimit = 3 * time.Minute

// remainStep is how often the run counts the rest: each look lists all
// blocks.
const remainStep = time.Second

// awaitNone waits until nothing remains. What remains after the limit is noted as
// trouble.
func (r *run) awaitNone(ctx context.Context, what string, remaining func(context.Context) (int, error)) error {
	deadline := time.Now().Add(2*r.options.holdDown + lastLimit)
	for {
		n, err := remaining(ctx)
		if n == 0 || err != nil {
			return err
		}
		if time.Now().After(deadline) {
			for range n {
				r.trouble.note(what, fmt.Errorf("%d of them with %d agents", n, r.agents))
			}
			return nil
		}
		if !apitest.Pause(ctx, remainStep) {
			return ctx.Err()
		}
	}
}

// leasesOf counts the leases that nodes have in blocks.
func (l *lab) leasesOf(ctx context.Context, nodes []*node) (int, error) {
	of := map[string]bool{}
	for _, n := range nodes {
		of[n.uid] = true
	}
	blocks, err := l.Kinds.IPBlocks().List(ctx, metav1.ListOptions{ResourceVersion: "0"})
	if err != nil {
		return 0, fmt.Errorf("list blocks: %w", err)
	}
	left := 0
	for _, b := range blocks.Items {
		for _, lease := range b.Spec.Leases {
			if of[lease.NodeUID] {
				left++
			}
		}
	}
	return left, nil
}
