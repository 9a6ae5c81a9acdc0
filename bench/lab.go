package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/client-go/rest"
	"sigs.k8s.io/yaml"

	"github.com/holdfast-ipam/holdfast/bench/driver"
	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
)

const (
	// nodeCount is how many nodes there are.
	nodeCount = 10
	ifname    = "eth0"
	// readyLimit is how long something may take to become ready.
	readyLimit = time.Minute
)

// lab is the environment for one measurement of one system: directories, network namespaces and, if the
// system needs it, a cluster without kubelets.
type lab struct {
	options   *options
	dir       string
	sandboxes []sandbox
	// mounted is set while a tmpfs is mounted at the directory that memory returns.
	mounted bool
	// Cluster and its server are nil until serve is called. The audit log is nil unless serveAudited is.
	*driver.Cluster
	server *apitest.Server
	audit  *auditLog
}

// newLab makes a lab in dir, which must be short: a socket's path has at most
// 107 bytes.
func newLab(o *options, dir string, sandboxes int) (*lab, error) {
	l := &lab{options: o, dir: dir}
	err := os.MkdirAll(l.memory(), 0o700)
	if err == nil {
		l.sandboxes, err = newSandboxes(sandboxes)
	}
	if err == nil {
		// A real API server has its own disk, so the writes of etcd and the audit log must not slow down the
		// syncs of a journal. The tmpfs favours the systems that wait for more requests.
		err = unix.Mount("tmpfs", l.memory(), "tmpfs", 0, "")
	}
	if l.mounted = err == nil; l.mounted {
		err = os.Mkdir(l.netnsDir(), 0o700)
	}
	if err != nil {
		return nil, errors.Join(err, l.close())
	}
	return l, nil
}

// memory is the directory of the API server's files.
func (l *lab) memory() string { return filepath.Join(l.dir, "server") }

// netnsDir returns the directory that stands for a runtime's /var/run/netns. It has an entry for each sandbox
// from before the ADD until after the DEL.
func (l *lab) netnsDir() string { return filepath.Join(l.memory(), "netns") }

func (l *lab) netns(p *pod) string { return filepath.Join(l.netnsDir(), p.container) }

// serveAudited is serve with an audit log.
func (l *lab) serveAudited(ctx context.Context) error {
	policy := filepath.Join(l.memory(), "audit.yaml")
	if err := os.WriteFile(policy, []byte(auditPolicy), 0o600); err != nil {
		return err
	}
	l.audit = &auditLog{path: filepath.Join(l.memory(), "audit.log"), users: map[string]tally{}}
	return l.serve(ctx, "--audit-policy-file="+policy, "--audit-log-path="+l.audit.path, "--audit-log-maxsize=10000")
}

// serve starts the API server with additional arguments, and creates the nodes.
func (l *lab) serve(ctx context.Context, arguments ...string) (err error) {
	// Without an address to advertise, the server needs a default route, which a new network namespace lacks.
	arguments = append(arguments, "--advertise-address="+nodeAddress)
	l.server, err = apitest.OpenWith(ctx, l.memory(), apitest.Options{Arguments: arguments})
	if err != nil {
		return err
	}
	if l.Cluster, err = driver.Open(l.server); err != nil {
		return err
	}
	for i := range nodeCount {
		if _, err := l.CreateNode(ctx, nodeName(i)); err != nil {
			return err
		}
	}
	return nil
}

func nodeName(i int) string { return fmt.Sprintf("node-%d", i) }

// close ends the lab's processes and removes its mounts.
func (l *lab) close() error {
	if l.server != nil {
		l.server.Close()
	}
	err := removeSandboxes(l.sandboxes)
	if l.mounted {
		err = errors.Join(err, unix.Unmount(l.memory(), unix.MNT_DETACH))
	}
	return err
}

func (l *lab) program(name string) string { return l.options.program(name) }

// kubeconfig writes a kubeconfig for a separate user, so that the audit log can attribute a program's
// requests. The user has all permissions, so authorization costs every system the same.
func (l *lab) kubeconfig(user string) (path string, err error) {
	path = filepath.Join(l.dir, user+".kubeconfig")
	return path, apitest.WriteKubeconfig(l.server.Config(), path, driver.SystemNamespace,
		rest.ImpersonationConfig{UserName: userPrefix + user, Groups: []string{"system:masters"}})
}

// install creates a CustomResourceDefinition, given as YAML, and waits until
// its objects can be listed at path.
func (l *lab) install(ctx context.Context, manifest []byte, path string) error {
	err := l.post(ctx, "/apis/apiextensions.k8s.io/v1/customresourcedefinitions", manifest)
	if err != nil && !apierrors.IsAlreadyExists(err) {
		return fmt.Errorf("install the definition of %s: %w", path, err)
	}
	return apitest.Await(ctx, readyLimit, "it serves "+path, func(ctx context.Context) error {
		return l.Kube.CoreV1().RESTClient().Get().AbsPath(path).Do(ctx).Error()
	})
}

// post creates an object, given as YAML or JSON, in the collection at path.
func (l *lab) post(ctx context.Context, path string, manifest []byte) error {
	body, err := yaml.YAMLToJSON(manifest)
	if err == nil {
		err = l.Kube.CoreV1().RESTClient().Post().AbsPath(path).SetHeader("Content-Type", "application/json").Body(body).Do(ctx).Error()
	}
	if err != nil {
		return fmt.Errorf("create an object in %s: %w", path, err)
	}
	return nil
}

// createNetwork creates a NetworkAttachmentDefinition.
func (l *lab) createNetwork(ctx context.Context, name string, config []byte) error {
	return l.post(ctx, networksAPI, fmt.Appendf(nil,
		`{"apiVersion": "k8s.cni.cncf.io/v1", "kind": "NetworkAttachmentDefinition", "metadata": {"name": %q}, "spec": {"config": %q}}`, name, config))
}
