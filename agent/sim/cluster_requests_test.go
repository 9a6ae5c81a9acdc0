package sim

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/time/rate"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/restore"
	"github.com/holdfast-ipam/holdfast/internal/testing/memapi"
	"github.com/holdfast-ipam/holdfast/lease/leasetest"
)

// simFault is what goes wrong with a request to the API server.
type simFault int

const (
	// faultNone: nothing.
	faultNone simFault = iota
	// faultConflict: another client changes the object before the request
	// comes in.
	faultConflict
	// fault429: the server refuses the request, being busy.
	fault429
	// fault500: the server fails and has done nothing.
	fault500
	// fault504: the server has done it and says that it ran out of time.
	fault504
	// faultLost: the connection breaks and the request is lost.
	faultLost
	// faultAnswerLost: the connection breaks after the request took effect.
	faultAnswerLost
	// faultLate: the connection breaks and the request comes in later.
	faultLate
	// faultBroken: a watch ends, and the next one goes on where it stopped.
	faultBroken
	// faultExpired: a watch has fallen too far behind, and its informer lists anew.
	faultExpired
)

func (f simFault) String() string {
	return []string{"none", "conflict", "429", "500", "504 after the effect", "request lost", "answer lost", "request late", "watch broken", "watch expired"}[f]
}

// simVerdict is how a call goes on.
type simVerdict struct {
	fault simFault
	disk  leasetest.DiskFault
	// oneEvent is set if a watch gets only the first of its due events.
	oneEvent bool
}

// simStage is what a call waits for.
type simStage int

const (
	// stageRequest: a request is on its way to the server.
	stageRequest simStage = iota
	// stageAnswer: its answer is on its way back.
	stageAnswer
	// stageLate: a request whose sender hears no more of it is on its way.
	stageLate
	// stageDisk: a write of the disk is to be synced.
	stageDisk
	// stageEvents: the events of a watch are on their way.
	stageEvents
)

// simCall is what there is to know of a call that waits.
type simCall struct {
	who      *simProcess
	stage    simStage
	resource string
	write    bool
}

type (
	simDirector = leasetest.Director[simCall, simVerdict]
	simGate     = leasetest.Gate[simCall, simVerdict]
)

// simProcess is something that may crash, be paused, or be cut off from the
// API server.
type simProcess struct {
	name         string
	world        *simWorld
	isController bool
	// leads is set while a controller takes itself for the leader.
	leads atomic.Bool
	// writes has room for more than a controller needs.
	writes *rate.Limiter
	// readSubnetAt is the API server's version when a controller last read the subnet, with which it begins a plan.
	readSubnetAt atomic.Uint64
	// ctx ends with the process.
	ctx  context.Context
	end  context.CancelFunc
	dead atomic.Bool
	// cut is set while the process does not reach the API server.
	cut atomic.Bool
	// paused processes do not move (SIGSTOP).
	paused bool
	calls  atomic.Int64
	// identity is an agent's for the API server, nil for other processes.
	identity atomic.Pointer[simIdentity]
	// history is the agent's, nil for other processes.
	history *restore.History
}

type simProcessKey struct{}

func newSimProcess(w *simWorld, name string) *simProcess {
	p := &simProcess{name: name, world: w, writes: rate.NewLimiter(2, 300)}
	p.ctx, p.end = context.WithCancel(context.WithValue(context.Background(), simProcessKey{}, p))
	return p
}

// simCost is the context key of a counter of requests.
type simCost struct{}

// errGone is what a process hears that has crashed.
var errGone = errors.New("this process is no more")

// simWorld is what a request travels through.
type simWorld struct {
	director *simDirector
	api      *memapi.Server
	away     atomic.Bool
	// flowing is set while time passes in which the controllers' calls do not wait for the director.
	flowing atomic.Bool
	// oneController is set once the faults have ended, and only one controller runs.
	oneController atomic.Bool
	// heldWatch is the resource whose changes no controller hears of, or empty.
	heldWatch string
	// endpointsExpire is set until a watch of endpoints has expired in place of its next events.
	endpointsExpire atomic.Bool
	// listedSetsAt is the API server's version when a controller last began a cache of StatefulSets.
	listedSetsAt atomic.Uint64
	// restores counts the restores of etcd, which lose the requests that are under way.
	restores atomic.Int64
	simRecord
}

// simLink is the way from the agents' clients to the API server. These clients outlive a run, so each request names its
// process by its context.
type simLink struct{}

// RoundTrip sends a request as the transport of its process does.
func (simLink) RoundTrip(r *http.Request) (*http.Response, error) {
	p := r.Context().Value(simProcessKey{}).(*simProcess)
	return p.history.WrapTransport(p).RoundTrip(r)
}

// simRequest is a request with what was true of its author when it was sent.
type simRequest struct {
	memapi.Request
	by           *simIdentity
	readSubnetAt uint64
	// key names the request in the history.
	key string
}

type simRequestKey struct{}

type simAnswer struct {
	response *http.Response
	err      error
}

// RoundTrip sends a request through the director. Who gives up does not take back what is on its way.
func (p *simProcess) RoundTrip(r *http.Request) (*http.Response, error) {
	ctx := r.Context()
	request, err := memapi.ReadRequest(r)
	if err = cmp.Or(err, ctx.Err()); err != nil || p.dead.Load() {
		return nil, cmp.Or(err, errGone)
	}
	if cost, ok := ctx.Value(simCost{}).(*atomic.Int64); ok {
		cost.Add(1)
	}
	if p.cut.Load() || p.world.away.Load() {
		return nil, &net.OpError{Op: "dial", Net: "tcp", Err: syscall.ECONNREFUSED}
	}
	switch {
	case request.Name == simForged:
		p.world.complain("the name of an owner has led a request into another namespace")
	case request.Resource == "spidersubnets" && request.Name != "" && request.Method == http.MethodGet:
		p.readSubnetAt.Store(p.world.api.Version())
	}
	q := &simRequest{request, p.identity.Load(), p.readSubnetAt.Load(), fmt.Sprintf("%s.%05d %s", p.name, p.calls.Add(1), describeRequest(request))}
	heard := make(chan simAnswer, 1)
	go p.travel(ctx, q, heard)
	select {
	case a := <-heard:
		if a.response != nil {
			a.response.Request = r
		}
		return a.response, a.err
	case <-ctx.Done():
		return nil, ctx.Err()
	case <-p.ctx.Done():
		return nil, errGone
	}
}

// isHeld reports whether a call cannot go on now.
func (c simCall) isHeld() bool {
	onItsWay := c.stage == stageLate || c.who.dead.Load()
	lags := c.stage == stageEvents && c.resource == c.who.world.heldWatch
	return !onItsWay && (c.who.paused || lags)
}

// isWorthALine reports whether the history shows a call that meets no fault. The controllers' reads and renewals
// would bury all else.
func (c simCall) isWorthALine() bool {
	if c.who.isController {
		return c.write && c.resource != "leases"
	}
	return c.stage != stageAnswer
}

// await returns when a call may go on.
func (w *simWorld) await(key string, c simCall) simVerdict {
	if !c.who.isController || !w.flowing.Load() || c.isHeld() {
		return w.director.Wait(key, c)
	}
	if c.isWorthALine() {
		w.logf("    %s", key)
	}
	return simVerdict{}
}

// travel is the way of a request and its answer.
func (p *simProcess) travel(ctx context.Context, q *simRequest, heard chan<- simAnswer) {
	deepStack(-1)
	if !q.IsWatch() {
		ctx = context.WithValue(context.Background(), simRequestKey{}, q)
	}
	w, call := p.world, simCall{who: p, stage: stageRequest, resource: q.Resource, write: q.Method != http.MethodGet}
	restores := w.restores.Load()
	if p.isController && call.write && !p.writes.Allow() {
		// Two leaders may undo each other's writes until one of them steps down, and for that time has to pass.
		if w.oneController.Load() {
			w.complain("the writes of %s do not come to an end", p.name)
		}
		time.Sleep(time.Second)
	}
	v := w.await(q.key, call)
	if p.isController && restores != w.restores.Load() {
		v.fault = faultLost
	}
	reset := simAnswer{err: &net.OpError{Op: "read", Net: "tcp", Err: syscall.ECONNRESET}}
	switch v.fault {
	case faultLost:
		heard <- reset
		return
	case fault429:
		heard <- simAnswer{response: memapi.Refusal(apierrors.NewTooManyRequests("busy", 0))}
		return
	case fault500:
		heard <- simAnswer{response: memapi.Refusal(apierrors.NewInternalError(syscall.EIO))}
		return
	case faultLate:
		heard <- reset
		call.stage = stageLate
		w.director.Wait(q.key+" late", call)
		w.api.Do(ctx, q.Request)
		return
	case faultConflict:
		w.api.Touch(q.Resource, q.Key())
	}
	if isList := q.Name == "" && q.IsWatch() == q.Query.Has("sendInitialEvents"); isList && q.Resource == "statefulsets" {
		w.listedSetsAt.Store(w.api.Version())
	}
	answer := simAnswer{response: w.api.Do(ctx, q.Request)}
	if events, ok := answer.response.Body.(*memapi.Watch); ok {
		events.Pace = func(due int) (int, error) { return p.paceEvents(q, due) }
	}
	if code := answer.response.StatusCode; call.write && code >= http.StatusBadRequest {
		w.logf("        is refused with %d", code)
	}
	switch v.fault {
	case fault504:
		answer = simAnswer{response: memapi.Refusal(apierrors.NewTimeoutError("the request took too long", 0))}
	case faultAnswerLost:
		answer = reset
	}
	w.await(q.key+" answer", simCall{who: p, stage: stageAnswer, resource: q.Resource})
	heard <- answer
}

// paceEvents returns how many of its due events a watch gets next, or the error with which it ends.
func (p *simProcess) paceEvents(q *simRequest, due int) (int, error) {
	switch v := p.world.await(q.key+" events", simCall{who: p, stage: stageEvents, resource: q.Resource}); {
	case v.fault == faultExpired, q.Resource == "spiderendpoints" && p.world.endpointsExpire.Swap(false):
		return 0, apierrors.NewResourceExpired("too old resource version")
	case v.fault == faultBroken || p.world.away.Load():
		return 0, io.EOF
	case v.oneEvent:
		return 1, nil
	}
	return due, nil
}

// describeRequest returns a request as the history shows it. The mark of each write is drawn at random, and would make
// two histories differ.
func describeRequest(q memapi.Request) string {
	text := q.Method + " " + q.Resource + " " + q.Key()
	switch {
	case q.IsWatch():
		return text + " watch"
	case q.Subresource != "" && q.Resource != "ipamclaims", !bytes.HasPrefix(bytes.TrimPrefix(q.Body, []byte("[")), []byte("{")):
		return text + " " + q.Subresource + q.Query.Encode()
	}
	body, _, _ := strings.Cut(string(q.Body), `,"summary"`)
	if before, after, ok := strings.Cut(body, cluster.WriteNonceAnnotation+`":"`); ok {
		_, after, _ = strings.Cut(after, `"`)
		body = before + after
	}
	return text + " " + strings.ReplaceAll(strings.TrimSpace(body), `"`, "")
}
