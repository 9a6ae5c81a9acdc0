package main

import (
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/holdfast-ipam/holdfast/cni/nettest"
	"github.com/holdfast-ipam/holdfast/internal/network/nodenet"
)

func TestRoutesOfTheNodeOutliveTheirContainer(t *testing.T) {
	t.Parallel()
	node, _ := nettest.NewSwitch(t).Host(t, netip.MustParsePrefix("172.18.0.1/16"))
	dir, err := os.MkdirTemp("", "hf")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	socket := filepath.Join(dir, "socket")
	command := exec.Command(filepath.Join(bin, "holdfast-cni"), "node-network", "--socket", socket, "--netns-dir", dir)
	command.Stderr = t.Output()
	node.Do(t, command.Start)

	client, err := nodenet.Dial(t.Context(), socket)
	for end := time.Now().Add(soon); err != nil && time.Now().Before(end); {
		client, err = nodenet.Dial(t.Context(), socket)
	}
	if err == nil {
		route := nodenet.Route{Destination: netip.MustParsePrefix("10.6.1.0/28"), Via: netip.MustParseAddr("172.18.0.2")}
		_, err = client.Send(t.Context(), nodenet.DesiredStateChange{Whole: true, Put: []nodenet.Route{route}})
		client.Close()
	}
	if err != nil {
		t.Error(err)
	}
	if err := command.Process.Signal(syscall.SIGTERM); err != nil {
		t.Error(err)
	}
	if err := command.Wait(); err != nil {
		t.Error(err)
	}
	if got := node.Run(t, "ip", "route", "show", "proto", "73"); !strings.HasPrefix(got, "10.6.1.0/28 via 172.18.0.2 dev eth0") {
		t.Errorf("the routes are %q", got)
	}
}
