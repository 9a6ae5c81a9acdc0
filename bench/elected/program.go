package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/holdfast-ipam/holdfast/bench/driver"
	"github.com/holdfast-ipam/holdfast/bench/process"
	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
)

// program is a running controller, with the addresses of its metrics and its webhook.
type program struct {
	*apitest.Process
	http, webhook string
}

// startController starts a controller with the chart's settings. It does not wait for it.
func (l *lab) startController() (*program, error) {
	name := fmt.Sprint("controller-", len(l.programs))
	dir := filepath.Join(l.dir, name)
	ports, err := apitest.FreePorts(2)
	if err := errors.Join(err, os.Mkdir(dir, 0o700)); err != nil {
		return nil, err
	}
	p := &program{http: "127.0.0.1:" + ports[0], webhook: "127.0.0.1:" + ports[1]}
	p.Process, err = apitest.Run(dir, l.program, "--node-name=node-0", "--namespace="+driver.SystemNamespace, "--pod-name="+name,
		"--kubeconfig=../kubeconfig", "--config=../conf.yml", "--history=./history", "--http-address="+p.http, "--webhook-address="+p.webhook,
		"--endpoint-slices", "--replace-pods", "--explain-refusals")
	if err != nil {
		return nil, err
	}
	l.programs = append(l.programs, p)
	return p, nil
}

// stop ends the program as a kubelet does, so that it releases the Lease.
func (p *program) stop() error {
	err := p.Signal(syscall.SIGTERM)
	<-p.Done()
	return err
}

// usage is what a program has used since its start.
type usage struct {
	at             time.Time
	cpu, allocated float64
	// podPages are those of the requests that list pods.
	requests, podPages int
}

// used reads the program's usage. The election does not count, and neither do watches, which it renews all the time.
func (p *program) used(ctx context.Context) (u usage, err error) {
	u.at = time.Now()
	if u.cpu, err = process.CPUSeconds([]int{p.PID()}); err != nil {
		return u, fmt.Errorf("%w: %s", err, p.Tail())
	}
	if u.allocated, err = driver.AllocatedBytes(ctx, p.http); err != nil {
		return u, err
	}
	err = driver.ForEachRequestCount(ctx, p.http, func(_, verb, resource string, n int) {
		if resource != "leases" && verb != "watch" {
			u.requests += n
		}
		if resource == "pods" && verb == "list" {
			u.podPages += n
		}
	})
	return u, err
}

// A program is quiet if for quietTime it sends no request, and uses less than quietCPU, most of it for the metrics that
// show that. The time is longer than the delays of the collector and of the pools' status.
const (
	quietTime = 5 * time.Second
	quietCPU  = 0.15 * float64(quietTime/time.Second)
)

// awaitQuiet returns the program's usage at the beginning of its first quiet time.
func (l *lab) awaitQuiet(ctx context.Context, p *program) (last usage, err error) {
	err = l.await(ctx, "the controller is quiet", quietTime, func() error {
		now, err := p.used(ctx)
		if err == nil && !last.at.IsZero() && now.requests == last.requests && now.cpu-last.cpu < quietCPU {
			return nil
		}
		last = now
		return errors.Join(err, errors.New("it works"))
	})
	return last, err
}

// peakMiB returns the highest resident memory that the program has had.
func (p *program) peakMiB() (float64, error) {
	memory, err := process.MemoryOf([]int{p.PID()})
	return float64(memory.Peak) / 1024, err
}
