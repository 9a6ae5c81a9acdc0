package main

import (
	"context"
	"fmt"
	"net/rpc"
	"os"
	"path/filepath"
	"time"

	"k8s.io/client-go/rest"

	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
)

// carryCommand is the argument that makes this program a [Carrier].
const carryCommand = "carry"

// remote is the process of a [Carrier], with the connection to it.
type remote struct {
	*apitest.Process
	client *rpc.Client
}

// open starts the process in a directory, with the credentials of a service account.
func (r *remote) open(ctx context.Context, server *apitest.Server, dir, account, flag string) error {
	kubeconfig := filepath.Join(dir, "kubeconfig")
	err := apitest.WriteKubeconfig(server.Config(), kubeconfig, "", rest.ImpersonationConfig{
		UserName: "system:serviceaccount:" + systemNamespace + ":" + account,
		Groups:   []string{"system:serviceaccounts", "system:serviceaccounts:" + systemNamespace, "system:authenticated"},
	})
	if err != nil {
		return err
	}
	self, err := os.Executable()
	if err != nil {
		return err
	}
	if r.Process, err = apitest.Run(dir, self, carryCommand, "--dir="+dir, "--kubeconfig="+kubeconfig, flag); err != nil {
		return err
	}
	return apitest.Await(ctx, time.Minute, "the process of "+account+" answers", func(context.Context) (err error) {
		if r.client, err = rpc.Dial("unix", carrierSocket(dir)); err != nil {
			return fmt.Errorf("%w: %s", err, r.Tail())
		}
		return nil
	})
}

// call calls a method of the [Carrier].
func (r *remote) call(ctx context.Context, method string, args, reply any) error {
	call := r.client.Go("Carrier."+method, args, reply, make(chan *rpc.Call, 1))
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-call.Done:
	}
	if call.Error != nil {
		return fmt.Errorf("call %s: %w: %s", method, call.Error, r.Tail())
	}
	return nil
}

func (r *remote) close() {
	if r.client != nil {
		_ = r.client.Close() // the process ends next
	}
	if r.Process != nil {
		r.Kill()
	}
}
