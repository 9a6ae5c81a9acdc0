package main

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/bench/driver"
	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
)

const (
	// setName is the StatefulSet's.
	setName = "set"
	// setRate is how many of its pods start or end in a second at most: twice and
	// a half the rate that the request limit of Kubernetes' controller manager allows.
	setRate = 50
)

// set scales a StatefulSet from nothing to all its replicas and to nothing
// again, all pods at once (podManagementPolicy Parallel), until nothing is held
// for them.
func (r *run) set(ctx context.Context) error {
	uid, err := r.lab.CreateSet(ctx, setName, 0)
	if err != nil {
		return err
	}
	pods := newPods(setName, uid, r.lab.nodes, r.options.replicas)
	var there atomic.Int64
	err = r.measure(ctx, setUp, len(pods), func(ctx context.Context) error {
		return r.scale(ctx, &there, len(pods), func(ctx context.Context) error {
			return r.paced(ctx, min(setRate, r.options.rate), pods, func(ctx context.Context, p *pod) error {
				err := r.start(ctx, p)
				there.Add(1)
				return err
			})
		})
	})
	if err != nil {
		return err
	}
	return r.measure(ctx, setDown, len(pods), func(ctx context.Context) error {
		err := r.scale(ctx, &there, 0, func(ctx context.Context) error {
			return r.paced(ctx, min(setRate, r.options.rate), pods, func(ctx context.Context, p *pod) error {
				err := r.end(ctx, p)
				there.Add(-1)
				return err
			})
		})
		if err == nil {
			err = r.awaitNone(ctx, "a pin did not come back", r.lab.pins)
		}
		if err == nil {
			err = r.awaitNone(ctx, "an endpoint is left", r.lab.pointers)
		}
		return err
	})
}

// statusStep is how often the StatefulSet's status is written while pods come
// and go. Its controller writes it as often as it gets to it.
const statusStep = time.Second

// scale sets the replicas, then starts or ends the pods, and meanwhile keeps the
// status as the controller does.
func (r *run) scale(ctx context.Context, there *atomic.Int64, replicas int, do func(context.Context) error) error {
	if err := r.lab.ScaleSet(ctx, setName, replicas); err != nil {
		return err
	}
	status := func(ctx context.Context) error {
		return r.lab.ReportSet(ctx, setName, int(there.Load()))
	}
	keeping, stop := context.WithCancel(ctx)
	var keeper errgroup.Group
	keeper.Go(func() error {
		for apitest.Pause(keeping, statusStep) {
			if err := status(keeping); err != nil && keeping.Err() == nil {
				return err
			}
		}
		return nil
	})
	err := do(ctx)
	stop()
	return errors.Join(err, keeper.Wait(), status(ctx))
}

// pins counts the pins of all blocks.
func (l *lab) pins(ctx context.Context) (int, error) {
	blocks, err := l.Kinds.IPBlocks().List(ctx, metav1.ListOptions{ResourceVersion: "0"})
	if err != nil {
		return 0, fmt.Errorf("list blocks: %w", err)
	}
	n := 0
	for _, b := range blocks.Items {
		n += len(b.Spec.Pins)
	}
	return n, nil
}

// pointers counts the endpoints that have no owner, which are the StatefulSet's.
func (l *lab) pointers(ctx context.Context) (int, error) {
	all, err := l.Kinds.Endpoints(driver.Namespace).List(ctx, metav1.ListOptions{ResourceVersion: "0"})
	if err != nil {
		return 0, fmt.Errorf("list endpoints: %w", err)
	}
	n := 0
	for _, e := range all.Items {
		if len(e.OwnerReferences) == 0 {
			n++
		}
	}
	return n, nil
}
