// Command elected measures the memory of the elected controller, for programs of several versions. In the
// first releases, the controller was part of the agent:
//
//	go run ./bench/elected build/bin/holdfast-controller /tmp/earlier/holdfast-agent
//
// One API server stores 200 pools and 1000 pods on 20 nodes. Each program runs alone on a node without pods,
// and is measured a minute after it was elected.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/rest"

	"github.com/holdfast-ipam/holdfast/bench/driver"
	"github.com/holdfast-ipam/holdfast/bench/process"
	"github.com/holdfast-ipam/holdfast/internal/kube/apitest"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/lease"
)

const (
	pools, pods, nodes = 200, 1000, 20
	// settled is how long a program works before it is measured.
	settled = time.Minute
	address = "127.0.0.1:5799"
)

func main() {
	ctx, stop := driver.Signals()
	defer stop()
	if err := run(ctx, os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "elected:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, programs []string) (err error) {
	if len(programs) == 0 {
		return errors.New("name the programs to measure")
	}
	dir, err := os.MkdirTemp("", "elected")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	server, err := apitest.Open(ctx, dir)
	if err != nil {
		return err
	}
	defer server.Close()
	api, err := fill(ctx, server.Config())
	if err != nil {
		return err
	}
	if err := apitest.WriteKubeconfig(server.Config(), filepath.Join(dir, "kubeconfig"), "", rest.ImpersonationConfig{}); err != nil {
		return err
	}
	for _, program := range programs {
		if err := measure(ctx, api, dir, program); err != nil {
			return fmt.Errorf("%s: %w", program, err)
		}
	}
	return nil
}

// fill creates the nodes, pools and pods.
func fill(ctx context.Context, config *rest.Config) (*cluster.Client, error) {
	api, err := cluster.New(cluster.NewRESTConfig(config, "elected"), nil)
	if err != nil {
		return nil, err
	}
	crowd := apitest.Crowd{Namespace: metav1.NamespaceDefault, Pools: pools, Pods: pods}
	for i := range nodes + 1 {
		made, err := api.Kube().Nodes().Create(ctx, &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: fmt.Sprintf("node-%d", i)}}, metav1.CreateOptions{})
		if err != nil {
			return nil, err
		}
		if i > 0 { // The agent runs on the first node.
			crowd.Nodes = append(crowd.Nodes, lease.Node{Name: made.Name, UID: string(made.UID)})
		}
	}
	return api, crowd.Create(ctx, api)
}

// measure runs a program and prints its memory.
func measure(ctx context.Context, api *cluster.Client, dir, program string) error {
	program, err := filepath.Abs(program)
	if err != nil {
		return err
	}
	name := filepath.Base(program)
	args := []string{"--node-name=node-0", "--namespace=kube-system", "--pod-name=" + name, "--kubeconfig=kubeconfig", "--http-address=" + address}
	if name == "holdfast-agent" {
		args = append(args, "--socket="+filepath.Join(dir, "s"), "--journal="+filepath.Join(dir, "journal.db"))
	} else {
		args = append(args, "--history="+filepath.Join(dir, name+".history"))
	}
	p, err := apitest.Run(dir, program, args...)
	if err != nil {
		return err
	}
	defer p.Kill()
	err = apitest.Await(ctx, 2*time.Minute, "the program is elected", func(ctx context.Context) error {
		l, err := api.Kube().Leases("kube-system").Get(ctx, "holdfast", metav1.GetOptions{})
		if err == nil && (l.Spec.HolderIdentity == nil || *l.Spec.HolderIdentity != name) {
			err = fmt.Errorf("it says %s", p.Tail())
		}
		return err
	})
	if err != nil || !apitest.Pause(ctx, settled) {
		return errors.Join(err, ctx.Err())
	}
	memory, err := process.MemoryOf([]int{p.PID()})
	if err != nil {
		return err
	}
	heap, err := heapInUse(ctx)
	fmt.Printf("%s: %.1f MiB resident at most, %.1f MiB without files, %.1f MiB of heap in use\n",
		program, float64(memory.Peak)/1024, float64(memory.Own)/1024, heap/(1<<20))
	return err
}

// heapInUse reads the metric of Go's heap.
func heapInUse(ctx context.Context) (bytes float64, err error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+address+"/metrics", nil)
	if err != nil {
		return 0, err
	}
	answer, err := http.DefaultClient.Do(request)
	if err != nil {
		return 0, err
	}
	defer answer.Body.Close()
	text, err := io.ReadAll(answer.Body)
	if err != nil {
		return 0, err
	}
	_, rest, _ := strings.Cut(string(text), "\ngo_memstats_heap_inuse_bytes ")
	_, err = fmt.Sscan(rest, &bytes)
	return bytes, err
}
