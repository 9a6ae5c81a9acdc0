package main

import (
	"context"
	"fmt"
	"time"

	"github.com/holdfast-ipam/holdfast/bench/driver"
	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
)

// bench is one system under measurement in one round.
type bench struct {
	options  *options
	report   *report
	round    int
	name     string
	scenario string
	system   system
	lab      *lab
	holders  driver.Holders[*pod]
	// offers counts the calls of offer.
	offers int
}

// These constants name the scenarios.
const (
	wholeChain   = "chain"
	unasked      = "idle"
	inPlenty     = "plenty"
	inScarcity   = "scarce"
	withIdentity = "statefulset"
	ofSizes      = "sizes"
	inCrowd      = "crowd"
)

func scenarioNames() []string {
	return []string{wholeChain, unasked, inPlenty, inScarcity, withIdentity, ofSizes, inCrowd}
}

// scenario is one measurement. Each scenario gets its own lab, so that its delayed work is not counted in the
// next scenario.
type scenario func(ctx context.Context, b *bench) error

// chosen returns the names of the scenarios that a turn runs. The scenario "chain" has its own turns.
func (o *options) chosen(t turn) []string {
	if o.extent == goalsExtent && isWhereabouts(t.system) {
		return nil // Only the chain has a goal that concerns Whereabouts.
	}
	var all []string
	for _, name := range o.scenarios {
		due := t.round == 1 || once(t.system, name) == ""
		if name != wholeChain && lacks(t.system, name) == "" && due {
			all = append(all, name)
		}
	}
	return all
}

// scenario returns the scenarios of a name: one for each concurrency if the
// concurrency matters.
func (o *options) scenario(name string) []scenario {
	most := o.concurrency[len(o.concurrency)-1]
	switch name {
	case unasked:
		return []scenario{func(ctx context.Context, b *bench) error { return b.idle(ctx) }}
	case inScarcity:
		return []scenario{func(ctx context.Context, b *bench) error { return b.fullPool(ctx, most) }}
	case withIdentity:
		return []scenario{func(ctx context.Context, b *bench) error { return b.statefulSet(ctx, most) }}
	case ofSizes:
		return []scenario{func(ctx context.Context, b *bench) error { return b.sizes(ctx) }}
	case inCrowd:
		return []scenario{func(ctx context.Context, b *bench) error { return b.crowd(ctx, most) }}
	}
	var all []scenario
	for _, c := range o.concurrency {
		all = append(all, func(ctx context.Context, b *bench) error {
			return b.stateless(ctx, c, c == most)
		})
	}
	return all
}

// These constants name the stages that have their own checks.
const (
	amongPlenty  = "plenty"
	asManyAsPods = "as many as pods"
	rebuilt      = ", rebuild"
	again        = ", again"
	deleted      = ", delete"
	atFirst      = "StatefulSet, first"
	samePods     = "StatefulSet, sandboxes anew"
	onItsNode    = "StatefulSet, on its node"
	toTheNext    = "StatefulSet, to the next node"
	halvedSet    = "StatefulSet, half of it until free"
)

// idle measures a system while no pod starts or ends.
func (b *bench) idle(ctx context.Context) error {
	return b.measure(ctx, unasked, 0, 0, func(ctx context.Context, s *stage) error {
		apitest.Pause(ctx, b.options.idle)
		s.Seconds = b.options.idle.Seconds()
		return ctx.Err()
	})
}

// offer makes unused addresses available under a new name.
func (b *bench) offer(ctx context.Context, pods int, exact bool) (network string, err error) {
	b.offers++
	network = fmt.Sprintf("net-%d", b.offers)
	return network, b.system.offer(ctx, network, newAddresses(b.offers, pods, exact))
}

// stateless starts pods from a pool with plenty of addresses, and then deletes them. The first round of a whole
// run adds a rebuild before the deletion, if rebuild is set and the lab has pod objects. That round then starts
// as many pods again, on nodes that now have leases.
func (b *bench) stateless(ctx context.Context, concurrency int, rebuild bool) error {
	network, err := b.offer(ctx, b.options.pods, false)
	if err != nil {
		return err
	}
	pods := newPods("pod-"+network, "", network, b.options.pods)
	extended := b.round == 1 && b.options.extent == wholeExtent
	err = b.start(ctx, amongPlenty, concurrency, pods)
	if err == nil && rebuild && extended && b.lab.Cluster != nil {
		err = b.rebuild(ctx, amongPlenty+rebuilt, concurrency, pods)
	}
	if err == nil {
		err = b.stop(ctx, amongPlenty+deleted, concurrency, pods)
	}
	if err != nil || !extended {
		return err
	}
	return b.again(ctx, amongPlenty, concurrency, pods)
}

// fullPoolPods limits the pods of the scenario "scarce" to about a /24, the usual size of a pool that runs full.
const fullPoolPods = 200

// fullPool starts as many pods as their pool has addresses, replaces them all, and deletes them.
func (b *bench) fullPool(ctx context.Context, concurrency int) error {
	count := min(b.options.pods, fullPoolPods)
	network, err := b.offer(ctx, count, true)
	if err != nil {
		return err
	}
	pods := newPods("pod-"+network, "", network, count)
	if err := b.start(ctx, asManyAsPods, concurrency, pods); err != nil {
		return err
	}
	if err := b.rebuild(ctx, asManyAsPods+rebuilt, concurrency, pods); err != nil {
		return err
	}
	return b.stop(ctx, asManyAsPods+deleted, concurrency, pods)
}

// again starts and deletes copies of the earlier pods under new names, on nodes that still have leases from
// those pods.
func (b *bench) again(ctx context.Context, name string, concurrency int, before []*pod) error {
	if !warms(b.name) {
		return nil
	}
	if !apitest.Pause(ctx, restTime) {
		return ctx.Err()
	}
	var pods []*pod
	for _, p := range before {
		pods = append(pods, &pod{name: "again-" + p.name, node: p.node % nodeCount, network: p.network, six: p.six})
	}
	return b.startAndStop(ctx, name+again, concurrency, pods)
}

// restTime is longer than Holdfast's cool-down.
const restTime = 7 * time.Second

// start binds the pods and starts them.
func (b *bench) start(ctx context.Context, name string, concurrency int, pods []*pod) error {
	return b.measure(ctx, name, concurrency, len(pods), func(ctx context.Context, s *stage) error {
		err := all(ctx, pods, b.lab.create)
		if err == nil {
			err = b.addAll(ctx, s, concurrency, pods)
		}
		if err == nil {
			err = all(ctx, pods, b.lab.report)
		}
		return err
	})
}

// addAll starts sandboxes for all pods.
func (b *bench) addAll(ctx context.Context, s *stage, concurrency int, pods []*pod) error {
	return b.timed(ctx, s, func(ctx context.Context) error {
		return each(ctx, concurrency, pods, func(slot int, p *pod) error { return b.add(ctx, s, slot, p) })
	})
}

// running returns the pods that have an address.
func running(pods []*pod) []*pod {
	var some []*pod
	for _, p := range pods {
		if p.address.IsValid() {
			some = append(some, p)
		}
	}
	return some
}

// rebuild deletes each pod and immediately starts a pod with a new name on the next node.
func (b *bench) rebuild(ctx context.Context, name string, concurrency int, pods []*pod) error {
	return b.measure(ctx, name, concurrency, len(pods), func(ctx context.Context, s *stage) error {
		err := b.timed(ctx, s, func(limited context.Context) error {
			return each(limited, concurrency, pods, func(slot int, p *pod) error {
				if err := b.succeed(ctx, s, p); err != nil {
					return err
				}
				return b.add(limited, s, slot, p)
			})
		})
		if err != nil {
			return err
		}
		return all(ctx, running(pods), b.lab.report)
	})
}

// succeed deletes a pod, including its DEL, and creates the object of its successor.
func (b *bench) succeed(ctx context.Context, s *stage, p *pod) error {
	err := b.lab.terminate(ctx, p)
	if err == nil && p.address.IsValid() {
		err = b.del(ctx, s, p)
	}
	if err == nil {
		err = b.lab.remove(ctx, p)
	}
	if err != nil {
		return err
	}
	p.name += "r"
	p.node = (p.node + 1) % nodeCount
	return b.lab.create(ctx, p)
}

// stop ends all pods, and counts the addresses that they leave in use.
func (b *bench) stop(ctx context.Context, name string, concurrency int, pods []*pod) error {
	return b.measure(ctx, name, concurrency, len(pods), func(ctx context.Context, s *stage) error {
		ended, err := b.end(ctx, s, concurrency, pods)
		if err == nil {
			s.Left, err = b.system.held(ctx, ended)
		}
		return err
	})
}

// end deletes the pods and their objects. It returns the pods whose DEL completed.
func (b *bench) end(ctx context.Context, s *stage, concurrency int, pods []*pod) ([]*pod, error) {
	if err := all(ctx, pods, b.lab.terminate); err != nil {
		return nil, err
	}
	ended, err := b.delAll(ctx, s, concurrency, pods)
	if err == nil {
		err = all(ctx, pods, b.lab.remove)
	}
	return ended, err
}

// delAll sends DEL for each pod that has a sandbox. It returns the pods whose DEL completed.
func (b *bench) delAll(ctx context.Context, s *stage, concurrency int, pods []*pod) ([]*pod, error) {
	had := running(pods)
	err := b.timed(ctx, s, func(ctx context.Context) error {
		return each(ctx, concurrency, had, func(_ int, p *pod) error { return b.del(ctx, s, p) })
	})
	var ended []*pod
	for _, p := range had {
		if !p.address.IsValid() {
			ended = append(ended, p)
		}
	}
	s.Done = len(ended)
	return ended, err
}

// statefulSet starts the pods of a StatefulSet, gives them other sandboxes,
// replaces them on their nodes, then on others, and scales down by half.
func (b *bench) statefulSet(ctx context.Context, concurrency int) error {
	network, err := b.offer(ctx, b.options.pods, false)
	if err != nil {
		return err
	}
	pods := newPods("web", "web", network, b.options.pods)
	if _, err := b.lab.CreateSet(ctx, "web", len(pods)); err != nil {
		return err
	}
	if err := b.start(ctx, atFirst, concurrency, pods); err != nil {
		return err
	}
	if err := b.renew(ctx, samePods, concurrency, pods); err != nil {
		return err
	}
	if err := b.replace(ctx, onItsNode, concurrency, pods, 0); err != nil {
		return err
	}
	if err := b.replace(ctx, toTheNext, concurrency, pods, 1); err != nil {
		return err
	}
	return b.scaleDown(ctx, halvedSet, concurrency, pods)
}

// renew gives each pod a new sandbox, as a runtime does when a sandbox has died. The pod keeps its UID.
func (b *bench) renew(ctx context.Context, name string, concurrency int, pods []*pod) error {
	return b.measure(ctx, name, concurrency, len(pods), func(ctx context.Context, s *stage) error {
		return b.timed(ctx, s, func(ctx context.Context) error {
			return each(ctx, concurrency, running(pods), func(slot int, p *pod) error {
				if err := b.del(ctx, s, p); err != nil {
					return err
				}
				return b.add(ctx, s, slot, p)
			})
		})
	})
}

// replace deletes all pods, and starts each successor on the node whose index is higher by further. The
// deletion is a separate stage.
func (b *bench) replace(ctx context.Context, name string, concurrency int, pods []*pod, further int) error {
	err := b.measure(ctx, name+deleted, concurrency, len(pods), func(ctx context.Context, s *stage) error {
		_, err := b.end(ctx, s, concurrency, pods)
		return err
	})
	if err != nil {
		return err
	}
	for _, p := range pods {
		p.node = (p.node + further) % nodeCount
	}
	return b.start(ctx, name, concurrency, pods)
}

// scaleDown removes the upper half of the pods, and measures the time until all their addresses are free.
func (b *bench) scaleDown(ctx context.Context, name string, concurrency int, pods []*pod) error {
	half := pods[len(pods)/2:]
	return b.measure(ctx, name, concurrency, len(half), func(ctx context.Context, s *stage) error {
		began := time.Now()
		if err := b.lab.ScaleSet(ctx, half[0].set, len(pods)/2); err != nil {
			return err
		}
		ended, err := b.end(ctx, s, concurrency, half)
		if err != nil {
			return err
		}
		until := began.Add(b.options.limitOf(b.name))
		for {
			s.Left, err = b.system.held(ctx, ended)
			if err != nil || s.Left == 0 || time.Now().After(until) {
				s.Seconds = time.Since(began).Seconds()
				return err
			}
			if !apitest.Pause(ctx, freeStep) {
				return ctx.Err()
			}
		}
	})
}

// freeStep is the interval at which scaleDown checks whether the addresses are free.
const freeStep = 200 * time.Millisecond
