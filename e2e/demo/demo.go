package main

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/netip"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/holdfast-ipam/holdfast/e2e/cluster"
)

// These constants are the namespace and labels of the pods in statefulset.md, and the time in which the pods
// must start.
const (
	namespace = "default"
	selector  = "app=test-sts"
	patience  = 90 * time.Second
)

type demo struct {
	cluster *cluster.Cluster
	out     io.Writer
	// held maps each pod's name to the address with which the pod must come back.
	held map[string]netip.Addr
	// pods are the ready pods of the last awaitPods.
	pods []corev1.Pod
	// shown lists the statements that the demo has proved so far.
	shown []string
}

func newDemo(out io.Writer) (*demo, error) {
	c, err := cluster.Open()
	if err != nil {
		return nil, err
	}
	return &demo{cluster: c, out: out, held: map[string]netip.Addr{}}, nil
}

func (d *demo) run(ctx context.Context, installed bool) error {
	started := time.Now()
	steps := []func(context.Context) error{
		d.createNetwork, d.createPool, d.createStatefulSet, d.restartTwo,
		d.scaleUp, d.restartThree, d.scaleDown, d.swapNodes, d.ping,
	}
	if !installed {
		steps = slices.Insert(steps, 0, d.install, d.clean)
	}
	for _, step := range steps {
		if err := step(ctx); err != nil {
			return err
		}
	}
	fmt.Fprintf(d.out, "\n==> All of it came true, in %d s:\n", int(time.Since(started).Seconds()))
	for _, s := range d.shown {
		fmt.Fprintf(d.out, "    - %s\n", s)
	}
	fmt.Fprintf(d.out, "\n==> The cluster stays until `make demo-down`. To work with it, and to try examples/lan.yaml:\n%s\n", d.cluster.ExportLine())
	return nil
}

func (d *demo) chapter(title string) { fmt.Fprintf(d.out, "\n==> %s\n\n", title) }

func (d *demo) proved(format string, args ...any) {
	d.shown = append(d.shown, fmt.Sprintf(format, args...))
}

// typed prints a command as statefulset.md shows it, runs the command, and prints its output.
func (d *demo) typed(ctx context.Context, command string) (string, error) {
	fmt.Fprintf(d.out, "~# %s\n", command)
	var printed bytes.Buffer
	cmd := d.cluster.Command(ctx, "bash", "-c", "set -o pipefail; "+command)
	cmd.Stdout = io.MultiWriter(d.out, &printed)
	cmd.Stderr = cmd.Stdout
	err := cmd.Run()
	fmt.Fprintln(d.out)
	if err != nil {
		return "", fmt.Errorf("%s: %w", firstLine(command), err)
	}
	return printed.String(), nil
}

func firstLine(s string) string {
	line, _, _ := strings.Cut(s, "\n")
	return line
}

// await repeats a command silently until the function is accepts the output. It then runs the command once
// more, and prints the command and its output.
func (d *demo) await(ctx context.Context, within time.Duration, command string, is func(table) error) error {
	err := cluster.Await(ctx, within, func(ctx context.Context) error {
		printed, err := d.cluster.Command(ctx, "bash", "-c", command).Output()
		if err != nil {
			return err
		}
		return is(parseTable(string(printed)))
	})
	if err != nil {
		return fmt.Errorf("%s: %w", command, err)
	}
	_, err = d.typed(ctx, command)
	return err
}

// awaitPods waits for exactly n ready pods that are not among old. It prints them, and compares each address
// with the address in d.held.
func (d *demo) awaitPods(ctx context.Context, n int, old ...corev1.Pod) error {
	pods, err := d.cluster.AwaitPods(ctx, patience, namespace, selector, n, old...)
	if err != nil {
		return err
	}
	if _, err := d.typed(ctx, getPods); err != nil {
		return err
	}
	d.pods = pods
	return hold(d.held, pods)
}
