package main

import (
	"bytes"
	"net/netip"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
)

// program is the agent or the controller of a node.
type program struct {
	node *node
	// role is "agent" or "controller".
	role string
	path string
	// args are the arguments that only this role has.
	args []string
	// process is the running process, or nil. The node's mu guards it.
	process *apitest.Process
	// isEarlierNext is set if the next process is of the earlier release. The node's mu guards it.
	isEarlierNext bool
}

// String returns the name of the program's pod.
func (p *program) String() string { return p.role + "-" + p.node.name }

// log is the file that every process of the program writes to.
func (p *program) log() string { return filepath.Join(p.node.dir, filepath.Base(p.path)+".log") }

// start starts the program, unless it is running or the node is lost.
func (p *program) start() error {
	n := p.node
	n.mu.Lock()
	defer n.mu.Unlock()
	if p.process != nil || n.life.Err() != nil {
		return nil
	}
	path, started := p.path, p.role+"s started"
	if dir := n.world.options.earlier; dir != "" && p.isEarlierNext {
		path, started = filepath.Join(dir, filepath.Base(p.path)), p.role+"s of the earlier release started"
	}
	p.isEarlierNext = !p.isEarlierNext
	process, err := apitest.Run(n.dir, path, append([]string{
		"--node-name=" + n.name, "--namespace=" + systemNamespace, "--pod-name=" + p.String(),
		"--config=" + n.world.path("conf.yml"), "--kubeconfig=" + n.kubeconfig(), "--http-address=127.0.0.1:0",
	}, p.args...)...)
	if err != nil {
		return err
	}
	p.process = process
	n.world.tally.add(started)
	n.world.going.Go(func() { p.watch(process) })
	return nil
}

// restart starts the program in the middle of a run.
func (p *program) restart() {
	if err := p.start(); err != nil {
		p.node.world.ledger.violate(playable, netip.Addr{}, p.node.name, "cannot start %s: %v", p, err)
	}
}

// watch restarts a process that exits by itself, as the kubelet does. Only an agent may exit, and only if its
// Node object was replaced.
func (p *program) watch(process *apitest.Process) {
	<-process.Done()
	n := p.node
	n.mu.Lock()
	byItself := p.process == process
	if byItself {
		p.process = nil
	}
	n.mu.Unlock()
	if !byItself {
		return
	}
	last := lastLine(process.Tail())
	n.world.tally.add("agents that ended because their Node is another")
	n.world.ledger.remark(n.name, "%s ended by itself: %s", p, last)
	if p != n.agent || !strings.Contains(last, "was replaced") {
		n.world.ledger.violate(healthy, netip.Addr{}, n.name, "%s ended by itself: %s", p, last)
	}
	if apitest.Pause(n.world.ctx, time.Second) {
		p.restart()
	}
}

func lastLine(text string) string {
	lines := bytes.Split(bytes.TrimSpace([]byte(text)), []byte("\n"))
	return string(lines[len(lines)-1])
}

// stop ends the program with a signal, if it runs, and returns when it is gone.
func (p *program) stop(s syscall.Signal) {
	n := p.node
	n.mu.Lock()
	process := p.process
	p.process = nil
	n.mu.Unlock()
	if process == nil {
		return
	}
	if s == syscall.SIGTERM && process.Signal(s) == nil {
		select {
		case <-process.Done():
			return
		case <-time.After(readyLimit):
			n.world.ledger.violate(healthy, netip.Addr{}, n.name, "%s did not end within %s of SIGTERM", p, readyLimit)
		}
	}
	process.Kill()
}

// freeze pauses the process (SIGSTOP), and reports whether a process was running.
func (p *program) freeze() bool {
	p.node.mu.Lock()
	defer p.node.mu.Unlock()
	return p.process != nil && p.process.Stop() == nil
}

// thaw continues the process (SIGCONT), unless it was killed meanwhile.
func (p *program) thaw() {
	p.node.mu.Lock()
	defer p.node.mu.Unlock()
	if p.process != nil {
		_ = p.process.Signal(syscall.SIGCONT) // The process may be exiting.
	}
}
