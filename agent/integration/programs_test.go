package integration

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"sync"
	"syscall"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/agent"
	"github.com/holdfast-ipam/holdfast/agent/journal"
	"github.com/holdfast-ipam/holdfast/cni"
	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/base/metrics"
	"github.com/holdfast-ipam/holdfast/internal/kube/daemon"
	"github.com/holdfast-ipam/holdfast/internal/manager"
	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

// program is an agent or a controller that runs until the test ends.
type program struct {
	log *apitest.Log
	// result ends the program, and returns what has ended it. The test then has to judge that.
	result func() error
	// hasEnded reports whether it has ended by itself.
	hasEnded func() bool
	// end ends the program, and fails the test if it had ended by itself.
	end func()
}

// run starts a program. A test that fails shows the log.
func (r *scene) run(name string, run func(context.Context, *slog.Logger) error) program {
	ctx, cancel := context.WithCancel(r.Context())
	p, ended := program{log: &apitest.Log{}}, make(chan error, 1)
	go func() {
		defer close(ended)
		if err := run(ctx, slog.New(slog.NewTextHandler(p.log, nil))); ctx.Err() == nil {
			ended <- err
		}
	}()
	p.hasEnded = func() bool { return len(ended) > 0 }
	p.result = func() error { cancel(); return <-ended }
	p.end = func() {
		if err := p.result(); err != nil {
			r.Errorf("%s ended: %v", name, err)
		}
	}
	r.Cleanup(func() {
		if p.end(); r.Failed() {
			r.Logf("log of %s:\n%s", name, p.log)
		}
	})
	return p
}

// controllerOptions returns the options of a controller without a webhook.
func (r *scene) controllerOptions() manager.Options {
	return manager.Options{Namespace: "kube-system", PodName: "controller", History: filepath.Join(r.TempDir(), "history")}
}

// startController starts a controller with the chart's rights.
func (r *scene) startController(o manager.Options, settings daemon.Config) program {
	config := apitest.As(r.T, r.config, apitest.ControllerAccount)
	return r.run("the controller", func(ctx context.Context, log *slog.Logger) error { return manager.Run(ctx, config, o, settings, log) })
}

// sceneNode is a Node with its agent.
type sceneNode struct {
	cni.Client
	program
	object  *corev1.Node
	options agent.Options
	line    line
}

// node creates a Node, with a number if one is given, and starts its agent.
func (r *scene) node(name string, number ...int) *sceneNode {
	r.Helper()
	n := r.nodeWithoutAgent(name, number...)
	r.start(n)
	return n
}

func (r *scene) nodeWithoutAgent(name string, number ...int) *sceneNode {
	r.Helper()
	dir, err := os.MkdirTemp("", "scene") // The name is short, because the path of a socket has 108 bytes.
	r.must(err)
	r.Cleanup(func() { os.RemoveAll(dir) })
	socket := filepath.Join(dir, "s")
	return &sceneNode{Client: cni.Client{Socket: socket}, object: r.createNode(name, number...), options: agent.Options{
		NodeName: name, Namespace: "kube-system", PodName: "holdfast-" + name,
		Socket: socket, Journal: filepath.Join(dir, "journal.db"), DRANET: filepath.Join(dir, "d"),
	}}
}

func (r *scene) createNode(name string, number ...int) *corev1.Node {
	r.Helper()
	object := &corev1.Node{Name: name, Labels: map[string]string{"role": "worker"}}
	for _, n := range number {
		object.Labels[v2beta1.LabelNodeNumber] = fmt.Sprint(n)
	}
	return apitest.Must[*corev1.Node](r.T)(r.kube.CoreV1().Nodes().Create(r.Context(), object, metav1.CreateOptions{}))
}

// start starts the agent of a node, with the journal that it has, and waits until it assigns addresses.
func (r *scene) start(n *sceneNode) {
	r.Helper()
	r.launch(n)
	r.awaitReady(n)
}

// launch is start without the wait.
func (r *scene) launch(n *sceneNode) {
	config, options, settings := apitest.As(r.witness, r.config, apitest.NodeAccount), n.options, r.settings
	apitest.OnNode(config, n.object)
	config.Dial = n.line.dial
	config.Wrap(func(next http.RoundTripper) http.RoundTripper { return &rightsUsed{next: next, used: r.used} })
	n.program = r.run("the agent of "+n.object.Name, func(ctx context.Context, log *slog.Logger) error {
		return agent.Run(ctx, config, options, settings, log)
	})
}

func (r *scene) awaitReady(n *sceneNode) {
	r.Helper()
	r.await("the agent of "+n.object.Name+" is ready", func() bool { s, err := n.Status(r.Context()); return err == nil && s.Ready })
}

// rewriteJournal changes each entry in the journal of an agent that has ended.
func (r *scene) rewriteJournal(n *sceneNode, change func(*lessee.Entry)) {
	r.Helper()
	j, _, err := journal.Open(n.options.Journal, string(n.object.UID))
	r.must(err)
	defer func() { r.must(j.Close()) }()
	entries, err := j.Load()
	r.must(err)
	for i := range entries {
		change(&entries[i])
	}
	r.must(j.Write(entries, nil))
}

// dies ends the agent of a node and deletes the Node.
func (r *scene) dies(n *sceneNode) {
	r.Helper()
	n.end()
	r.must(r.kube.CoreV1().Nodes().Delete(r.Context(), n.object.Name, metav1.DeleteOptions{}))
}

// rightsUsed notes the rights that requests need.
type rightsUsed struct {
	next http.RoundTripper
	used *sync.Map
}

// RoundTrip notes and sends a request.
func (u *rightsUsed) RoundTrip(r *http.Request) (*http.Response, error) {
	verb, resource := metrics.RequestVerbAndResource(r)
	u.used.Store(verb+" "+resource, true)
	return u.next.RoundTrip(r)
}

// line is an agent's connection to the API server, which can be cut.
type line struct {
	mu    sync.Mutex
	down  bool
	conns []net.Conn
}

func (l *line) dial(ctx context.Context, network, address string) (net.Conn, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.down {
		return nil, fmt.Errorf("dial %s: %w", address, syscall.ECONNREFUSED)
	}
	conn, err := new(net.Dialer).DialContext(ctx, network, address)
	if err == nil {
		l.conns = append(l.conns, conn)
	}
	return conn, err
}

// cut takes the API server away from the agent, watches included.
func (l *line) cut() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, conn := range l.conns {
		conn.Close() // The agent may have closed it already.
	}
	l.down, l.conns = true, nil
}

func (l *line) mend() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.down = false
}
