package keeper

import (
	"context"
	"errors"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"k8s.io/apimachinery/pkg/util/wait"

	"github.com/holdfast-ipam/holdfast/cni/nettest"
	"github.com/holdfast-ipam/holdfast/internal/network/nodenet"
)

func TestAddressesAreFoundInSandboxesWhileTheAgentIsConnected(t *testing.T) {
	k := newMachine(t).keeper
	v4, v6 := netip.MustParsePrefix("10.6.0.7/16"), netip.MustParsePrefix("fd06::7/64")
	pod, _ := nettest.NewSwitch(t).Host(t, v4, v6)
	var agent *nodenet.Client
	err := wait.PollUntilContextTimeout(t.Context(), 10*time.Millisecond, time.Minute, true, func(ctx context.Context) (bool, error) {
		agent, _ = nodenet.Dial(ctx, k.Socket)
		return agent != nil, nil
	})
	if err = errors.Join(err, os.Symlink(pod.Path, filepath.Join(k.NetnsDir, "pod"))); err != nil {
		t.Fatal(err)
	}
	defer agent.Close()
	for _, want := range [][]netip.Addr{{v4.Addr(), v6.Addr()}, {}} {
		if got, err := nodenet.FindAddresses(t.Context(), k.Socket, append(want, v4.Addr().Next())); err != nil || !slices.Equal(got, want) {
			t.Errorf("found %v, %v, want %v", got, err, want)
		}
	}
	if report := findAddresses(filepath.Join(k.NetnsDir, "missing"), []netip.Addr{v4.Addr()}); report.Found != nil {
		t.Errorf("a missing directory counts as searched: %+v", report)
	}
}
