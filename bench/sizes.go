package main

import (
	"context"
	"fmt"
	"net/netip"
	"strings"
	"time"

	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
)

// These stages show whether the size or the number of pools matters. Each stage is compared with the first of
// its kind.
const (
	ofSmallPools = "pools of a /28"
	ofPools8     = "pools of an IPv4 /8"
	ofPools48    = "pools of an IPv6 /48"
	alone        = "the only pool"
	oneOfMany    = "one of many pools"
)

// comparedWith returns the name of the baseline stage for the named stage, or an empty string.
func comparedWith(name string) string {
	for _, pair := range [][2]string{{ofPools8, ofSmallPools}, {ofPools48, ofSmallPools}, {oneOfMany, alone}} {
		if of, ok := strings.CutPrefix(name, pair[0]); ok {
			return pair[1] + of
		}
	}
	return ""
}

// sizePods limits the pods for each pool size, because only the first pods of a pool matter.
const sizePods = 100

// sizes starts pods from small and large pools. Each pool serves one pod per node, so every start has to take
// a lease. The pods start one after another, so that they do not contend for a small pool's only block.
func (b *bench) sizes(ctx context.Context) error {
	all := []struct {
		name string
		six  bool
		at   func(i int) netip.Prefix
	}{
		{ofSmallPools, false, func(i int) netip.Prefix {
			return netip.PrefixFrom(netip.AddrFrom4([4]byte{10, 64, byte(i >> 4), byte(i << 4)}), 28)
		}},
		{ofPools8, false, func(i int) netip.Prefix {
			return netip.PrefixFrom(netip.AddrFrom4([4]byte{byte(11 + i)}), 8)
		}},
		{ofPools48, true, func(i int) netip.Prefix {
			return netip.PrefixFrom(netip.AddrFrom16([16]byte{0xfd, 0, 0, 0, 0, byte(i)}), 48)
		}},
	}
	for i := range all {
		size := all[(i+b.round-1)%len(all)] // No size is always first.
		pods := newPods(fmt.Sprintf("size%d", (i+b.round-1)%len(all)), "", "", min(b.options.pods, sizePods))
		for first := 0; first < len(pods); first += nodeCount {
			b.offers++
			network := fmt.Sprintf("net-%d", b.offers)
			if err := b.system.offer(ctx, network, allOf(size.at(first/nodeCount))); err != nil {
				return err
			}
			for _, p := range pods[first:min(first+nodeCount, len(pods))] {
				p.network, p.six = network, size.six
			}
		}
		err := b.startAndStop(ctx, size.name, 1, pods)
		if err == nil {
			err = b.rest(ctx)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// yieldTime is longer than Holdfast takes to yield an unused address: the address cools down, stays free for
// a while, and is then found by a round of upkeep.
const yieldTime = 12 * time.Second

// rest waits until a system has finished its work for deleted pods, so that this work is not counted in the
// next stage.
func (b *bench) rest(ctx context.Context) error {
	if warms(b.name) && !apitest.Pause(ctx, yieldTime) {
		return ctx.Err()
	}
	return b.settle(ctx, quiet, settleLimit)
}

// startAndStop starts pods, and ends them.
func (b *bench) startAndStop(ctx context.Context, name string, concurrency int, pods []*pod) error {
	if err := b.start(ctx, name, concurrency, pods); err != nil {
		return err
	}
	return b.stop(ctx, name+deleted, concurrency, pods)
}

const (
	// maxCrowd is the highest number of unused pools that the crowd scenario supports.
	maxCrowd = 100_000
	// crowdLimit is how long a system may take to process all the unused pools.
	crowdLimit = 5 * time.Minute
	// crowdQuiet is longer than the controller gathers the changes of a pool's status.
	crowdQuiet = 4 * quiet
)

// crowdPods limits the pods of each stage in the crowd scenario, both with one pool and with many.
const crowdPods = 250

// crowd starts pods from the only pool, and from a pool among many others. It repeats both stages once for
// each round.
func (b *bench) crowd(ctx context.Context, concurrency int) error {
	for _, name := range []string{alone, oneOfMany} {
		if name == oneOfMany {
			if err := b.gather(ctx); err != nil {
				return err
			}
		}
		network, err := b.offer(ctx, b.options.pods, false)
		if err != nil {
			return err
		}
		// Each repetition counts as a round, so that its two stages are compared with each other.
		for b.round = 1; b.round <= b.options.rounds; b.round++ {
			pods := newPods(fmt.Sprintf("pod-%s-%d", network, b.round), "", network, min(b.options.pods, crowdPods))
			if err := b.startAndStop(ctx, name, concurrency, pods); err != nil {
				return err
			}
		}
	}
	return nil
}

// gather creates unused /28 pools, and waits until the system has processed them.
func (b *bench) gather(ctx context.Context) error {
	began := time.Now()
	var others []int
	for i := range b.options.crowded {
		others = append(others, i)
	}
	err := each(ctx, crew, others, func(_, i int) error {
		subnet := netip.AddrFrom4([4]byte{11, byte(i >> 12), byte(i >> 4), byte(i << 4)})
		return b.system.offer(ctx, fmt.Sprintf("other-%d", i), allOf(netip.PrefixFrom(subnet, 28)))
	})
	if err == nil {
		err = b.settle(ctx, crowdQuiet, crowdLimit)
	}
	b.report.say("%s: %d pools more, and all is quiet again after %.1f s", b.name, len(others), time.Since(began).Seconds())
	return err
}
