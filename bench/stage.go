package main

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"regexp"
	"strings"
	"sync"
	"time"

	"github.com/holdfast-ipam/holdfast/bench/driver"
	"github.com/holdfast-ipam/holdfast/bench/process"
	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
)

// stage holds the figures of one step of a scenario, for one system in one round.
type stage struct {
	Round       int
	System      string
	Scenario    string
	Name        string
	Concurrency int
	// Pods is the planned number of pods, and Done the number that completed.
	Pods, Done int
	// Add and Del are the latencies of the successful calls, in milliseconds.
	Add, Del []float64
	// Seconds is the time from the first call to the last, including failed attempts. For a scale-down, it
	// lasts until all addresses are free.
	Seconds float64
	// Failed counts the failed attempts, and Errors counts them by message.
	Failed int
	Errors map[string]int
	// Doubled counts answers with an address that another pod has.
	Doubled int
	// Kept counts the pods that got the address that they had before.
	Kept int
	// Left counts the deleted pods that still occupy an address.
	Left int
	// Requests lists the system's requests. Audited is their number in the audit log, or 0 if that log is the
	// only source of Requests.
	Requests []requests
	Audited  int
	// CPU is the time that each kind of process used, in seconds.
	CPU map[string]float64
	// Memory is the highest memory use among the system's processes.
	Memory process.Memory

	mu sync.Mutex
}

// requests is a kind of request and how many there were.
type requests struct {
	request
	Count int
}

// tally returns the requests.
func (s *stage) tally() tally {
	t := tally{}
	for _, r := range s.Requests {
		t[r.request] += r.Count
	}
	return t
}

const (
	// tries is the number of sandboxes that a pod gets before it counts as never started. retryPause is the
	// pause between two attempts.
	tries      = 5
	retryPause = time.Second
)

// add starts the pod's sandbox. It retries a failed ADD until the attempts are used up or ctx ends.
func (b *bench) add(ctx context.Context, s *stage, slot int, p *pod) error {
	for try := range tries {
		if try > 0 && !apitest.Pause(ctx, retryPause) || ctx.Err() != nil {
			return nil // The time limit has passed, so the pod does not count as done.
		}
		p.container = newID()
		c, err := b.system.plugin(p.node, p.network)
		if err != nil {
			return err
		}
		if err := os.Symlink(b.lab.sandboxes[slot].path(), b.lab.netns(p)); err != nil {
			return err
		}
		// The benchmark waits for a call that has begun, as a runtime would.
		e, err := c.execute(context.WithoutCancel(ctx), "ADD", b.lab.netns(p), p)
		if s.note(&s.Add, e, err); err == nil {
			p.address = e.address
			b.note(s, p)
			return nil
		}
	}
	return nil
}

// note counts a successful ADD, and whether its address is a duplicate or the pod's previous address.
func (b *bench) note(s *stage, p *pod) {
	_, doubled := b.holders.Take(p.address, p)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.Done++
	if doubled {
		s.Doubled++
	}
	if p.before.IsValid() && p.before == p.address {
		s.Kept++
	}
}

// del ends the pod's sandbox.
func (b *bench) del(ctx context.Context, s *stage, p *pod) error {
	b.holders.Leave(p.address, p)
	p.before, p.address = p.address, netip.Addr{}
	c, err := b.system.plugin(p.node, p.network)
	if err != nil {
		return err
	}
	e, err := c.execute(context.WithoutCancel(ctx), "DEL", b.lab.netns(p), p)
	s.note(&s.Del, e, err)
	return os.Remove(b.lab.netns(p))
}

// note records the latency or the error of one plugin call.
func (s *stage) note(times *[]float64, e execution, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.CPU["plugins"] += e.cpu.Seconds()
	if err == nil {
		*times = append(*times, float64(e.took.Microseconds())/1000)
		return
	}
	s.Failed++
	s.Errors[reason(err)]++
}

// reason returns an error's message without UIDs and numbers, so that errors of one kind are
// equal.
func reason(err error) string {
	vague := regexp.MustCompile(`[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}|[0-9a-f]{8,}|[0-9]+`)
	text := vague.ReplaceAllString(err.Error(), "…")
	return fmt.Sprintf("%.130s", text)
}

// meters are the readings before a stage.
type meters struct {
	made    tally
	audited int
	cpu     map[string]float64
}

// measure runs one stage and adds its figures to the report.
func (b *bench) measure(ctx context.Context, name string, concurrency, pods int, do func(ctx context.Context, s *stage) error) error {
	if ctx.Err() != nil {
		return ctx.Err()
	}
	s := &stage{
		Scenario: b.scenario,
		Round:    b.round, System: b.name, Name: name, Concurrency: concurrency, Pods: pods,
		CPU: map[string]float64{}, Errors: map[string]int{},
	}
	before, err := b.read(ctx)
	if err == nil {
		err = do(ctx, s)
	}
	if err == nil {
		err = b.settle(ctx, s.quietTime(), settleLimit)
	}
	var after meters
	if err == nil {
		after, err = b.read(ctx)
	}
	if err != nil {
		return fmt.Errorf("%s, %s: %w", b.name, name, err)
	}
	for r, n := range after.made.since(before.made) {
		s.Requests = append(s.Requests, requests{r, n})
	}
	s.Audited = after.audited - before.audited
	for name, seconds := range after.cpu {
		s.CPU[name] += seconds - before.cpu[name]
	}
	onNodes := b.system.processes()
	if len(onNodes) > nodeCount {
		onNodes = onNodes[1:] // The first process is the controller.
	}
	if s.Memory, err = process.MemoryOf(onNodes); err != nil {
		return err
	}
	b.report.add(s)
	return b.lab.collect(ctx)
}

// timed runs f under the stage's time limit, and records how long f took.
func (b *bench) timed(ctx context.Context, s *stage, f func(ctx context.Context) error) error {
	limited, cancel := context.WithTimeout(ctx, b.options.limitOf(b.name))
	defer cancel()
	began := time.Now()
	err := f(limited)
	s.Seconds = time.Since(began).Seconds()
	return errors.Join(err, ctx.Err())
}

// read reads all meters.
func (b *bench) read(ctx context.Context) (meters, error) {
	m := meters{cpu: map[string]float64{}}
	var err error
	if m.made, err = b.system.traffic(ctx); err != nil {
		return m, err
	}
	if m.cpu[beside], err = process.CPUSeconds(b.system.processes()); err != nil || b.lab.server == nil {
		return m, err
	}
	if err = b.lab.audit.read(); err != nil {
		return m, err
	}
	m.audited = b.lab.audit.total()
	if m.cpu["API server"], err = process.CPUSeconds([]int{b.lab.server.API().PID()}); err != nil {
		return m, err
	}
	m.cpu["etcd"], err = process.CPUSeconds([]int{b.lab.server.Etcd().PID()})
	return m, err
}

// beside labels the processes other than plugins: agents and controllers.
const beside = "agents"

const (
	// A stage is over when the system sends at most hardly requests within quiet. Leader election does not
	// count.
	quiet  = time.Second
	hardly = 2
	// settleLimit bounds the wait for a quiet system. Later work is not counted for the stage.
	settleLimit = 20 * time.Second
)

// quietTime is longer for a stage that ends pods of Holdfast, because the controller looks at a deleted endpoint
// three seconds later.
func (s *stage) quietTime() time.Duration {
	if endsPods := len(s.Del) > 0; endsPods && isHoldfast(s.System) {
		return 4 * quiet
	}
	return quiet
}

// settle waits until the system has finished a stage's background work, which shows in a silence, or until the limit.
func (b *bench) settle(ctx context.Context, silence, limit time.Duration) error {
	if b.lab.Cluster == nil {
		return nil
	}
	_, err := driver.Settle(ctx, limit, silence, hardly, func(ctx context.Context) (n int, err error) {
		made, err := b.system.traffic(ctx)
		for r, count := range made {
			if !strings.HasPrefix(r.Resource, "leases") {
				n += count
			}
		}
		return n, err
	})
	return err
}
