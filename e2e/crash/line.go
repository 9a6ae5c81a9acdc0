package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"time"

	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
)

// line is a node's connection to the API server: a TCP proxy that can be broken
// without an effect on the other nodes.
type line struct {
	listener net.Listener
	target   string
	// fault is locked while a fault is active on the line, so that faults do not overlap.
	fault sync.Mutex

	mu    sync.Mutex
	state lineState
	// delay is how long the line holds back requests while its state is late.
	delay time.Duration
	// changed is closed when state changes.
	changed chan struct{}
	conns   map[net.Conn]bool
}

const (
	// lateGather is how long the line reads a delayed request before it breaks the connection, because
	// headers and body arrive separately.
	lateGather = 20 * time.Millisecond
	// lateLinger is how long the API server has to process a late request.
	lateLinger = 2 * time.Second
)

type lineState int

const (
	// A whole line forwards everything.
	whole lineState = iota
	// A cut line closes all connections, including new ones.
	cut
	// A silent line holds back all data, in both directions.
	silent
	// A lossy line forwards requests, and breaks each connection before the response passes.
	lossy
	// A late line breaks a connection when the client sends a request. It forwards the request long after the
	// client has retried on another connection.
	late
)

// newLine listens on the loopback interface.
func newLine(target string) (*line, error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, fmt.Errorf("listen for an agent's requests: %w", err)
	}
	return &line{listener: l, target: target, changed: make(chan struct{}), conns: map[net.Conn]bool{}}, nil
}

// address returns the address on which the line listens.
func (l *line) address() string { return l.listener.Addr().String() }

// serve forwards connections until ctx ends, and returns when all have ended.
func (l *line) serve(ctx context.Context) {
	stop := context.AfterFunc(ctx, func() {
		_ = l.listener.Close()
		l.become(cut)
	})
	defer stop()
	var carried sync.WaitGroup
	defer carried.Wait()
	for {
		conn, err := l.listener.Accept()
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err == nil {
			carried.Go(func() { l.carry(ctx, conn) })
		}
	}
}

// become changes the line's state. Cutting the line drops the requests in flight.
func (l *line) become(s lineState) { l.becomeFor(s, 0) }

// becomeFor changes the line's state, and sets the delay for the state late.
func (l *line) becomeFor(s lineState, delay time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.state, l.delay = s, delay
	close(l.changed)
	l.changed = make(chan struct{})
	if s == cut {
		for conn := range l.conns {
			_ = conn.Close()
		}
	}
}

// keep registers a connection, or closes it if the line is cut.
func (l *line) keep(conn net.Conn) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.state == cut {
		_ = conn.Close()
		return false
	}
	l.conns[conn] = true
	return true
}

func (l *line) drop(conns ...net.Conn) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, conn := range conns {
		delete(l.conns, conn)
		_ = conn.Close()
	}
}

// carry forwards an agent's connection to the API server until either side ends
// it.
func (l *line) carry(ctx context.Context, agent net.Conn) {
	if !l.keep(agent) {
		return
	}
	server, err := net.Dial("tcp", l.target)
	if err != nil || !l.keep(server) {
		l.drop(agent)
		return
	}
	var both sync.WaitGroup
	both.Go(func() {
		defer l.drop(server)
		defer l.drop(agent)
		if sent, delay := l.pump(server, agent, false); delay > 0 {
			l.deliver(ctx, server, agent, sent, delay)
		}
	})
	both.Go(func() {
		defer l.drop(agent) // Closing the connection ends the other direction too.
		l.pump(agent, server, true)
	})
	both.Wait()
}

// pump copies in one direction until the connection breaks. On a late line it
// returns the request that it has read, and the delay.
func (l *line) pump(to io.Writer, from io.Reader, answers bool) (sent []byte, delay time.Duration) {
	buffer := make([]byte, 32<<10)
	for {
		n, err := from.Read(buffer)
		if n > 0 {
			passes, delay := l.passes(answers)
			if delay > 0 {
				return buffer[:n], delay
			}
			if !passes {
				return nil, 0
			}
			_, err = to.Write(buffer[:n])
		}
		if err != nil {
			return nil, 0
		}
	}
}

// passes blocks while the line is silent. It then reports whether the line forwards data in this direction,
// and the delay if the line is late.
func (l *line) passes(answer bool) (passes bool, delay time.Duration) {
	for {
		l.mu.Lock()
		state, delay, changed := l.state, l.delay, l.changed
		l.mu.Unlock()
		switch {
		case state == silent:
			<-changed
		case state == late && !answer:
			return false, delay
		case state == whole, state == lossy && !answer:
			return true, 0
		default:
			return false, 0
		}
	}
}

// deliver breaks an agent's connection, and forwards the agent's request to the
// API server after the delay.
func (l *line) deliver(ctx context.Context, server, agent net.Conn, sent []byte, delay time.Duration) {
	if agent.SetReadDeadline(time.Now().Add(lateGather)) == nil {
		rest, _ := io.ReadAll(agent) // The read ends at the deadline, or when the connection closes.
		sent = append(sent, rest...)
	}
	l.drop(agent)
	if !apitest.Pause(ctx, delay) {
		return
	}
	if _, err := server.Write(sent); err == nil {
		apitest.Pause(ctx, lateLinger)
	}
}
