package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"syscall"

	"github.com/vishvananda/netlink"
)

// isolatedVariable is set in the environment of the process that runIsolated starts.
const isolatedVariable = "HOLDFAST_BENCH_ISOLATED"

func isIsolated() bool { return os.Getenv(isolatedVariable) != "" }

// runIsolated runs this program again, in a new network namespace and a new mount namespace. These are the
// node of the scenario "chain", so its links, routes and mounts end with the process and never reach the host.
func runIsolated(ctx context.Context, args []string) error {
	program, err := os.Executable()
	if err != nil {
		return err
	}
	// The kernel sends Pdeathsig when the thread ends that started the process.
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	command := exec.CommandContext(ctx, program, args...)
	command.Env = append(os.Environ(), isolatedVariable+"=yes")
	command.Stdout, command.Stderr = os.Stdout, os.Stderr
	command.Cancel = func() error { return command.Process.Signal(syscall.SIGTERM) }
	// With CLONE_NEWNS in Unshareflags, Go also makes all mounts private.
	command.SysProcAttr = &syscall.SysProcAttr{Unshareflags: syscall.CLONE_NEWNET | syscall.CLONE_NEWNS, Pdeathsig: syscall.SIGTERM}
	return command.Run()
}

// setUpLoopback brings up the only link of the namespace that runIsolated has made. It refuses a namespace
// with other links, which belongs to someone else.
func setUpLoopback() error {
	links, err := netlink.LinkList()
	if err != nil {
		return fmt.Errorf("list links: %w", err)
	}
	for _, link := range links {
		// Some kernels put a tunnel device into every new namespace, which is down.
		if link.Attrs().RawFlags&syscall.IFF_UP != 0 {
			return errors.New("this network namespace is in use: unset " + isolatedVariable)
		}
	}
	return netlink.LinkSetUp(&netlink.Device{Name: "lo"})
}
