package main

import (
	"context"
	"errors"
	"os"
	"slices"
	"time"

	"github.com/holdfast-ipam/holdfast/bench/driver"
	"github.com/holdfast-ipam/holdfast/bench/process"
)

// stage has the figures of a phase at one size.
type stage struct {
	Agents int
	Name   string
	// Doing is how long the phase took in seconds, Seconds the same with the
	// work behind it, until no agent made requests of its own accord.
	Doing, Seconds float64
	// Pods is how many pods it was about, and Rate how many of them started or
	// ended in a second. It is lower than asked for where the machine does not
	// keep up.
	Pods int
	Rate float64
	// ByController and ByAgents are the requests of the two programs.
	ByController, ByAgents share
	// CPU is the time that each process used, in seconds.
	CPU map[string]float64
	// Memory is that of the process of all agents after the phase, Server that
	// of the API server, and Resident that of the agents' process, in KiB.
	Memory           Memory
	Server, Resident int
	// Adds are the milliseconds of ADDs: their median, the 99th of a hundred,
	// and the longest.
	Adds [3]float64
}

// share has the requests of the controller, or of all agents.
type share struct {
	Kinds []figure
	// Sent and Received are the bytes of their connections.
	Sent, Received int64
}

// figure is one kind, for JSON.
type figure struct {
	kind
	count
}

// tally returns the share's kinds.
func (s *share) tally() tally {
	t := tally{}
	for _, f := range s.Kinds {
		t[f.kind] = f.count
	}
	return t
}

// all returns the requests of both programs.
func (s *stage) all() tally {
	t := s.ByController.tally()
	t.add(s.ByAgents.tally())
	return t
}

// The names of processes.
const (
	ofAgents     = "agents"
	ofController = "controller"
	ofServer     = "API server"
	ofEtcd       = "etcd"
	ofRun        = "this program"
)

func (l *lab) processes() map[string]int {
	return map[string]int{
		ofAgents: l.agents.PID(), ofController: l.controller.PID(),
		ofServer: l.server.API().PID(), ofEtcd: l.server.Etcd().PID(), ofRun: os.Getpid(),
	}
}

// meters are the readings of one moment.
type meters struct {
	at                 time.Time
	agents, controller Reading
	cpu                map[string]float64
}

func (l *lab) read(ctx context.Context) (meters, error) {
	m := meters{cpu: map[string]float64{}}
	if err := errors.Join(l.agents.call(ctx, "Read", struct{}{}, &m.agents), l.controller.call(ctx, "Read", struct{}{}, &m.controller)); err != nil {
		return m, err
	}
	m.at = time.Now()
	for name, pid := range l.processes() {
		var err error
		if m.cpu[name], err = process.CPUSeconds([]int{pid}); err != nil {
			return m, err
		}
	}
	return m, nil
}

// measure runs a phase and keeps its figures.
func (r *run) measure(ctx context.Context, name string, pods int, do func(context.Context) error) error {
	r.report.say("%d agents: %s", r.agents, name)
	r.achieved = 0
	before, err := r.lab.read(ctx)
	if err != nil {
		return err
	}
	if err := do(ctx); err != nil {
		return err
	}
	doing := time.Since(before.at)
	if err := r.settle(ctx); err != nil {
		return err
	}
	after, err := r.lab.read(ctx)
	if err != nil {
		return err
	}
	s := &stage{
		Agents: r.agents, Name: name, Pods: pods,
		Doing: doing.Seconds(), Seconds: after.at.Sub(before.at).Seconds(), CPU: map[string]float64{},
	}
	s.Rate = r.achieved
	for name := range after.cpu {
		s.CPU[name] = after.cpu[name] - before.cpu[name]
	}
	s.ByAgents, s.ByController = shareBetween(&before.agents, &after.agents), shareBetween(&before.controller, &after.controller)
	s.Adds = quantiles(r.adds.take())
	for _, text := range after.agents.Fell[len(before.agents.Fell):] {
		r.trouble.note("an agent ended by itself", errorText(text))
	}
	for _, text := range after.controller.Fell[len(before.controller.Fell):] {
		r.trouble.note("the controller ended by itself", errorText(text))
	}
	if err := r.weigh(ctx, s); err != nil {
		return err
	}
	r.report.add(s)
	return ctx.Err()
}

// errorText is an error that another process had.
type errorText string

func (e errorText) Error() string { return string(e) }

// shareBetween returns the requests of a process between two readings.
func shareBetween(before, after *Reading) (s share) {
	kinds := tally{}
	for name, t := range after.Kinds {
		s.Sent += after.Sent[name] - before.Sent[name]
		s.Received += after.Received[name] - before.Received[name]
		kinds.add(t.since(before.Kinds[name]))
	}
	s.Kinds = figures(kinds)
	return s
}

// figures lists a tally, the most frequent requests first.
func figures(t tally) []figure {
	return slices.SortedFunc(func(yield func(figure) bool) {
		for k, c := range t {
			if !yield(figure{k, c}) {
				return
			}
		}
	}, func(x, y figure) int {
		if x.Requests != y.Requests {
			return y.Requests - x.Requests
		}
		return compareKinds(x.kind, y.kind)
	})
}

// weigh reads the memory of processes.
func (r *run) weigh(ctx context.Context, s *stage) error {
	if err := r.lab.agents.call(ctx, "Weigh", struct{}{}, &s.Memory); err != nil {
		return err
	}
	for name, to := range map[string]*int{ofServer: &s.Server, ofAgents: &s.Resident} {
		m, err := process.MemoryOf([]int{r.lab.processes()[name]})
		if err != nil {
			return err
		}
		*to = m.Own
	}
	return nil
}

const (
	// settleLimit ends the wait for quiet: a phase's work is then cut off.
	settleLimit = 2 * time.Minute
	// hardly is how many requests may be made while it is quiet, beside one
	// for a hundred agents.
	hardly = 2
)

// settle waits until agents have asked for hardly anything for a while. The
// while must be longer than an address cools down.
func (r *run) settle(ctx context.Context) error {
	isQuiet, err := driver.Settle(ctx, settleLimit, r.options.quiet, hardly+r.agents/100, func(ctx context.Context) (int, error) {
		var byAgents, byController int
		err := errors.Join(r.lab.agents.call(ctx, "Busy", struct{}{}, &byAgents), r.lab.controller.call(ctx, "Busy", struct{}{}, &byController))
		return byAgents + byController, err
	})
	if err == nil && !isQuiet {
		r.report.say("%d agents: it is not quiet after %s, and goes on", r.agents, settleLimit)
	}
	return err
}

// quantiles returns the median, the 99th of a hundred, and the longest, in
// milliseconds; zeros without any.
func quantiles(all []time.Duration) (q [3]float64) {
	if len(all) == 0 {
		return q
	}
	slices.Sort(all)
	for i, share := range []float64{0.5, 0.99, 1} {
		at := min(int(share*float64(len(all))), len(all)-1)
		q[i] = float64(all[at].Microseconds()) / 1000
	}
	return q
}
