// Command ocicni calls a node's network plugins as CRI-O does, through CRI-O's own library.
//
//	ocicni start|collect|stop NAMESPACE POD UID SANDBOX NETNS
//
// start prints the sandbox's result. collect is the garbage collection at a start of CRI-O, which knows only
// this sandbox.
package main

import (
	"context"
	"errors"
	"fmt"
	"os"

	"github.com/cri-o/ocicni/pkg/ocicni"
)

func main() {
	if err := run(context.Background(), os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func run(ctx context.Context, args []string) error {
	if len(args) != 6 {
		return errors.New("usage: ocicni start|collect|stop NAMESPACE POD UID SANDBOX NETNS")
	}
	// The separate cache keeps the sandboxes of the node's containerd out of the garbage collection.
	plugins, err := ocicni.InitCNINoInotify("", "/etc/cni/net.d", "/run/ocicni", "/opt/cni/bin")
	if err != nil {
		return err
	}
	if err := plugins.StatusWithContext(ctx); err != nil {
		return fmt.Errorf("the node's network is not ready: %w", err)
	}
	pod := ocicni.PodNetwork{
		Namespace: args[1], Name: args[2], UID: args[3], ID: args[4], NetNS: args[5],
		RuntimeConfig: map[string]ocicni.RuntimeConfig{
			plugins.GetDefaultNetworkName(): {CgroupPath: "/kubelet.slice/kubelet-kubepods.slice", PodAnnotations: &map[string]string{}},
		},
	}
	switch args[0] {
	case "start":
		return start(ctx, plugins, pod)
	case "collect":
		return plugins.GC(ctx, []*ocicni.PodNetwork{&pod})
	case "stop":
		return plugins.TearDownPodWithContext(ctx, pod)
	}
	return fmt.Errorf("there is no command %q", args[0])
}

// start asks for the status after the ADD, as CRI-O does. From CNI 0.4.0 on, that is a CHECK.
func start(ctx context.Context, plugins ocicni.CNIPlugin, pod ocicni.PodNetwork) error {
	if _, err := plugins.SetUpPodWithContext(ctx, pod); err != nil {
		return err
	}
	results, err := plugins.GetPodNetworkStatusWithContext(ctx, pod)
	if err != nil {
		return err
	}
	return results[0].Result.Print()
}
