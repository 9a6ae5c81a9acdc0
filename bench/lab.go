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
	"github.com/holdfast-ipam/holdfast/internal/kube/apitest"
)

const (
	// nodeCount is how many nodes there are.
	nodeCount = 10
	// systemNamespace is the namespace in which the measured systems run.
	systemNamespace = "kube-system"
	ifname          = "eth0"
	// readyLimit is how long something may take to become ready.
	readyLimit = time.Minute
)

// lab is the environment for one measurement of one system: directories, network namespaces and, if the
// system needs it, a cluster without kubelets.
type lab struct {
	bin, dir  string
	sandboxes []sandbox
	// mounted is set while a tmpfs is mounted at the directory that memory returns.
	mounted bool
	// Cluster, its server and the server's audit log are nil for a system of one
	// node.
	*driver.Cluster
	server *apitest.Server
	audit  *auditLog
}

// newLab makes a lab in dir, which must be short: a socket's path has at most
// 107 bytes.
func newLab(ctx context.Context, o *options, dir string, sandboxes int, clustered bool) (*lab, error) {
	l := &lab{bin: o.bin, dir: dir}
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
	if err == nil && clustered {
		err = l.serve(ctx)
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

// serve starts the API server and creates the nodes.
func (l *lab) serve(ctx context.Context) error {
	policy := filepath.Join(l.memory(), "audit.yaml")
	if err := os.WriteFile(policy, []byte(auditPolicy), 0o600); err != nil {
		return err
	}
	l.audit = &auditLog{path: filepath.Join(l.memory(), "audit.log"), users: map[string]tally{}}
	var err error
	l.server, err = apitest.OpenWith(ctx, l.memory(), apitest.Options{Arguments: []string{
		"--audit-policy-file=" + policy, "--audit-log-path=" + l.audit.path, "--audit-log-maxsize=10000",
	}})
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

func (l *lab) program(name string) string { return filepath.Join(l.bin, name) }

// kubeconfig writes a kubeconfig for a separate user, so that the audit log can attribute a program's
// requests. The user has all permissions, so authorization costs every system the same.
func (l *lab) kubeconfig(user string) (path string, err error) {
	path = filepath.Join(l.dir, user+".kubeconfig")
	return path, apitest.WriteKubeconfig(l.server.Config(), path, systemNamespace,
		rest.ImpersonationConfig{UserName: userPrefix + user, Groups: []string{"system:masters"}})
}

// install creates a CustomResourceDefinition, given as YAML, and waits until
// its objects can be listed at path.
func (l *lab) install(ctx context.Context, manifest []byte, path string) error {
	body, err := yaml.YAMLToJSON(manifest)
	if err != nil {
		return err
	}
	client := l.Kube.CoreV1().RESTClient()
	err = client.Post().AbsPath("/apis/apiextensions.k8s.io/v1/customresourcedefinitions").
		SetHeader("Content-Type", "application/json").Body(body).Do(ctx).Error()
	if err != nil && !apierrors.IsAlreadyExists(err) {
		return fmt.Errorf("install the definition of %s: %w", path, err)
	}
	return apitest.Await(ctx, readyLimit, "it serves "+path, func(ctx context.Context) error {
		return client.Get().AbsPath(path).Do(ctx).Error()
	})
}
