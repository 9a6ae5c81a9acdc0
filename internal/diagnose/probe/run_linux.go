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
	result := Result{Paths: make([]Path, len(plan.Targets)), WaysIn: map[netip.AddrPort]bool{}}
	var probes sync.WaitGroup
	for i, target := range plan.Targets {
		probes.Go(func() { result.Paths[i] = probePath(ctx, &plan, target) })
	}
	answers := make([]bool, len(plan.WaysIn))
	for i, way := range plan.WaysIn {
		probes.Go(func() { answers[i] = reachesAny(ctx, plan.ServicePatience, way) })
	}
	var services []netip.AddrPort
	for _, addr := range plan.Services {
		services = append(services, netip.AddrPortFrom(addr, Port))
	}
	result.ServiceAnswers = len(services) > 0 && reachesAny(ctx, plan.ServicePatience, services...)
	probes.Wait()
	for i, way := range plan.WaysIn {
		result.WaysIn[way] = answers[i]
	}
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
	if path.Answers && !target.IsGateway {
		path.SeenAs = askForSource(ctx, plan, target.To)
	}
	return path
}

// askForSource returns the source that another pod sees, or the zero Addr if it does not answer.
func askForSource(ctx context.Context, plan *Plan, pod netip.Addr) (source netip.Addr) {
	conn, err := net.DialUDP("udp", nil, net.UDPAddrFromAddrPort(netip.AddrPortFrom(pod, Port)))
	if err != nil {
		return source
	}
	defer conn.Close()
	answer := make([]byte, smallPacketBytes)
	for end := time.Now().Add(plan.Patience); !source.IsValid() && time.Now().Before(end) && ctx.Err() == nil; {
		next := time.Now().Add(resendInterval)
		_, _ = conn.Write([]byte(plan.Token + sourceQuestion)) // The next round repeats it.
		_ = conn.SetReadDeadline(next)
		n, _ := conn.Read(answer)
		if source, err = netip.ParseAddr(string(answer[:n])); err != nil {
			clock.Sleep(ctx, time.Until(next), nil)
		}
	}
	return source
}

// isResolved reports whether the kernel knows the MAC address of a neighbour.
func isResolved(addr netip.Addr) bool {
	neighbours, _ := netlink.NeighList(0, netlink.FAMILY_ALL) // An interrupted dump has most entries.
	return slices.ContainsFunc(neighbours, func(n netlink.Neigh) bool {
		return n.IP.Equal(addr.AsSlice()) && n.State&(unix.NUD_REACHABLE|unix.NUD_STALE|unix.NUD_DELAY) != 0
	})
}

func reachesAny(ctx context.Context, patience time.Duration, services ...netip.AddrPort) bool {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	for !slices.ContainsFunc(services, func(service netip.AddrPort) bool { return isGreetedBy(ctx, service) }) {
		if !clock.Sleep(ctx, resendInterval, nil) {
			return false
		}
	}
	return true
}

func isGreetedBy(ctx context.Context, service netip.AddrPort) bool {
	conn, err := (&net.Dialer{Timeout: connectTimeout}).DialContext(ctx, "tcp", service.String())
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
