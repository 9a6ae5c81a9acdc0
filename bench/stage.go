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
	"github.com/holdfast-ipam/holdfast/internal/kube/apitest"
)

// stage has the figures of one step of a scenario, for one system in one round.
type stage struct {
	Round       int
	System      string
	Name        string
	Concurrency int
	// Pods is how many were to be done, Done how many were.
	Pods, Done int
	// Add and Del are the times of those that succeeded, in milliseconds.
	Add, Del []float64
	// Seconds is the time from the first to the last of them, tries that
	// failed included, or until all addresses that it waits for are free.
	Seconds float64
	// Failed counts ADDs that failed, each try, and Errors their messages.
	Failed int
	Errors map[string]int
	// Doubled counts answers with an address that another pod has.
	Doubled int
	// Kept counts the pods that got the address that they had before.
	Kept int
	// Left counts pods that are gone and hold an address all the same.
	Left int
	// Requests are those that the system made, and Audited how many the API
	// server saw of them, 0 if only it counts them.
	Requests []requests
	Audited  int
	// CPU is the time that each kind of process used, in seconds.
	CPU map[string]float64
	// Memory is that of the system's process that has most.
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
	// tries is how many sandboxes a kubelet makes for a pod here before the
	// pod counts as one that never starts, retryPause the time between them.
	tries      = 5
	retryPause = time.Second
)

// add starts the pod's sandbox, with as many tries as it takes until ctx ends.
func (b *bench) add(ctx context.Context, s *stage, slot int, p *pod) error {
	for try := range tries {
		if try > 0 && !apitest.Pause(ctx, retryPause) || ctx.Err() != nil {
			return nil // the time is over: the pod is not among those done
		}
		p.container = newID()
		c, err := b.system.plugin(p.node, p.network)
		if err != nil {
			return err
		}
		if err := os.Symlink(b.lab.sandboxes[slot].path(), b.lab.netns(p)); err != nil {
			return err
		}
		// A call that has begun is waited for, as the runtime would.
		e, err := c.execute(context.WithoutCancel(ctx), "ADD", b.lab.netns(p), p)
		if s.note(&s.Add, e, err); err == nil {
			p.address = e.address
			b.note(s, p)
			return nil
		}
	}
	return nil
}

// note judges an answer.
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

// note takes in one run of a plugin.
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

// reason returns an error's message without numbers, so that errors of one kind are
// equal.
func reason(err error) string {
	vague := regexp.MustCompile(`[0-9a-f]{8,}|[0-9]+`)
	text := vague.ReplaceAllString(err.Error(), "…")
	return text[:min(len(text), 200)]
}

// meters are the readings before a stage.
type meters struct {
	made    tally
	audited int
	cpu     map[string]float64
}

// measure runs one stage and keeps its figures.
func (b *bench) measure(ctx context.Context, name string, concurrency, pods int, do func(ctx context.Context, s *stage) error) error {
	if ctx.Err() != nil {
		return ctx.Err()
	}
	s := &stage{
		Round: b.round, System: b.name, Name: name, Concurrency: concurrency, Pods: pods,
		CPU: map[string]float64{}, Errors: map[string]int{},
	}
	before, err := b.read(ctx)
	if err == nil {
		err = do(ctx, s)
	}
	if err == nil {
		err = b.settle(ctx, settleLimit)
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
		onNodes = onNodes[1:] // the first one is the controller
	}
	if s.Memory, err = process.MemoryOf(onNodes); err != nil {
		return err
	}
	b.report.add(s)
	return b.lab.collect(ctx)
}

// timed runs f with the time that a stage has, and notes how long it took.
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

// beside names the processes that run beside the plugins: agents or controllers.
const beside = "agents"

const (
	// quiet is for how long hardly anything may be asked until a stage counts
	// as over, and hardly how many requests that is, those of elections apart.
	quiet  = time.Second
	hardly = 2
	// settleLimit ends the wait for quiet: a stage's work is then cut off.
	settleLimit = 20 * time.Second
)

// settle waits until the work behind a stage is done, or for that long.
func (b *bench) settle(ctx context.Context, limit time.Duration) error {
	if b.lab.Cluster == nil {
		return nil
	}
	_, err := driver.Settle(ctx, limit, quiet, hardly, func(ctx context.Context) (n int, err error) {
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
