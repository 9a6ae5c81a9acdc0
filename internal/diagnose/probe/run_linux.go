package probe

import (
	"context"
	"errors"
	"io"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/holdfast-ipam/holdfast/internal/base/clock"
)

// connectTimeout limits one attempt to reach the Service. kube-proxy may be about to learn of it.
const connectTimeout = time.Second

// Run probes all targets of a plan at the same time.
func Run(ctx context.Context, plan Plan) Result {
	result := Result{Paths: make([]Path, len(plan.Targets))}
	var probes sync.WaitGroup
	for i, target := range plan.Targets {
		probes.Go(func() { result.Paths[i] = probePath(ctx, &plan, target) })
	}
	if len(plan.Services) > 0 {
		result.ServiceAnswers = reachesService(ctx, &plan)
	}
	probes.Wait()
	return result
}

func probePath(ctx context.Context, plan *Plan, target Target) Path {
	path := Path{Target: target}
	e, err := newEchoer(target, plan.Token)
	if errors.Is(err, unix.EACCES) { // A node may allow no pings. Any datagram makes the kernel resolve the gateway.
		e, err = newEchoer(Target{From: target.From, To: target.To}, plan.Token)
	}
	if err != nil {
		path.Error = err.Error()
		return path
	}
	defer e.conn.Close()
	began := time.Now()
	if path.Answers, _, err = e.sendUntilAnswered(ctx, plan.Patience); path.Answers {
		path.After = time.Since(began)
	} else if err != nil {
		path.Error = err.Error()
	}
	if path.Resolves = path.Answers || isResolved(target.To); path.Answers && plan.MTU > 0 {
		path.Largest = e.findLargest(ctx, plan.MTU, plan.Patience)
	}
	return path
}

// isResolved reports whether the kernel knows the MAC address of a neighbour.
func isResolved(addr netip.Addr) bool {
	neighbours, _ := netlink.NeighList(0, netlink.FAMILY_ALL) // An interrupted dump has most entries.
	return slices.ContainsFunc(neighbours, func(n netlink.Neigh) bool {
		return n.IP.Equal(addr.AsSlice()) && n.State&(unix.NUD_REACHABLE|unix.NUD_STALE|unix.NUD_DELAY) != 0
	})
}

func reachesService(ctx context.Context, plan *Plan) bool {
	ctx, cancel := context.WithTimeout(ctx, plan.ServicePatience)
	defer cancel()
	for !slices.ContainsFunc(plan.Services, func(addr netip.Addr) bool { return isGreetedBy(ctx, addr) }) {
		if !clock.Sleep(ctx, resendInterval, nil) {
			return false
		}
	}
	return true
}

func isGreetedBy(ctx context.Context, addr netip.Addr) bool {
	conn, err := (&net.Dialer{Timeout: connectTimeout}).DialContext(ctx, "tcp", netip.AddrPortFrom(addr, Port).String())
	if err != nil {
		return false
	}
	defer conn.Close()
	said := make([]byte, len(greeting))
	if err = conn.SetDeadline(time.Now().Add(connectTimeout)); err == nil {
		_, err = io.ReadFull(conn, said)
	}
	return err == nil && string(said) == greeting
}
