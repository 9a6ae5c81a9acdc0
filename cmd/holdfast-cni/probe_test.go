package main

import (
	"fmt"
	"io"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-ipam/holdfast/cni"
	"github.com/holdfast-ipam/holdfast/cni/nettest"
)

// probedPod returns a pod with an unconfigured macvlan interface. Its agent answers each ADD with 10.6.0.101 and the
// further keys, and keeps that address after a conflict.
func probedPod(t *testing.T, lan *nettest.Switch, keys string) *pod {
	t.Helper()
	node := newMachine(t, lan, "", at(lan4, 11))
	node.agent = newAgentFunc(t, func(w http.ResponseWriter, r *http.Request) {
		io.WriteString(w, map[string]string{
			cni.PathAdd:          `{"addresses":[{"prefix":"10.6.0.101/16","pool":"p","probe":"quick"` + keys + `}]}`,
			cni.PathConflict:     `{"reason":"it is kept"}`,
			cni.PathCoordination: `{"mode":"auto"}`,
		}[r.URL.Path])
	})
	p := node.pod(t, "a1")
	p.attach(t, "eth0", "eth0", nic{})
	p.nics["eth0"].addrs = []netip.Prefix{at(lan4, 101)}
	return p
}

func (p *pod) runIPAM(t *testing.T, keys string) outcome {
	t.Helper()
	const conf = `{"cniVersion":"1.0.0","name":"lan","type":"macvlan","master":"eth0","ipam":{"type":"spiderpool","ipam_unix_socket_path":%q%s}}`
	return p.node.run(t, "spiderpool", fmt.Sprintf(conf, p.node.agent.socket, keys), environment("ADD", "CNI_CONTAINERID="+p.id, "CNI_NETNS="+p.Path)...)
}

const beforeCoordinator = `,"announce":false,"coordinator_is_next":true`

func TestCoordinatorEndsTheProbeBeforeAnyNeighbourLearnsOfThePod(t *testing.T) {
	t.Parallel()
	for name, top := range map[string]string{"plain": "", "with a MAC prefix": `,"podMACPrefix":"0a:1b"`} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			lan, addr := nettest.NewSwitch(t), at(lan4, 101).Addr()
			ipamHasEnded := make(chan struct{})
			host, printer := lan.Host(t)
			host.Respond(t, func(wanted netip.Addr) (bool, time.Duration) { <-ipamHasEnded; return wanted == addr, 0 })
			client, _ := lan.Host(t, at(lan4, 1))
			client.Run(t, "ip", "neigh", "add", addr.String(), "lladdr", printer.String(), "nud", "stale", "dev", "eth0")
			p := probedPod(t, lan, "")
			first := p.runIPAM(t, beforeCoordinator)
			close(ipamHasEnded)
			mustSucceed(t, first)
			host.Up(t, "eth0", at(lan4, 101)) // Only its kernel is sure to answer the coordinator's questions in time.
			p.Up(t, "eth0", at(lan4, 101))
			for deadline := time.Now().Add(time.Minute); !strings.Contains(p.Run(t, "ip", "neigh"), printer.String()) && time.Now().Before(deadline); {
			}

			says(t, cniError(t, p.run(t, "ADD", "eth0", top)), "10.6.0.101 is used by "+printer.String(), "it is kept")
			for what, shown := range map[string]string{
				"the pod":  p.Run(t, "ip", "address"),
				"the node": p.node.Run(t, "ip", "route", "show", "table", "all"),
			} {
				if strings.Contains(shown, addr.String()) {
					t.Errorf("%s still has the address:\n%s", what, shown)
				}
			}
			if cache := client.Run(t, "ip", "neigh"); !strings.Contains(cache, printer.String()) {
				t.Errorf("a client has lost the printer: %s", cache)
			}
		})
	}
}

func TestPodStartsBehindARouterThatAnswersForEveryAddress(t *testing.T) {
	t.Parallel()
	for name, keys := range map[string]string{"the IPAM probes": `,"announce":false`, "the coordinator ends the probe": beforeCoordinator} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			lan := nettest.NewSwitch(t)
			lan.Responder(t, func(netip.Addr) (bool, time.Duration) { return true, 0 })
			p := probedPod(t, lan, "")
			mustSucceed(t, p.runIPAM(t, keys))
			p.Up(t, "eth0", at(lan4, 101))
			p.add(t, "eth0", "")
			if entries := p.Run(t, "ip", "neigh", "show", "10.6.0.101", "nud", "all"); entries != "" {
				t.Errorf("the probe goes on: %s", entries)
			}
		})
	}
}

// Its node takes the address from it meanwhile.
func TestPredecessorThatFallsSilentInTimeIsNoConflict(t *testing.T) {
	t.Parallel()
	lan := nettest.NewSwitch(t)
	predecessor, _ := lan.Host(t, at(lan4, 101))
	answers := 0
	lan.Responder(t, func(wanted netip.Addr) (bool, time.Duration) {
		if wanted != at(lan4, 101).Addr() {
			return false, 0
		}
		if answers++; answers == 2 { // Only broadcasts get here, so this is the second probe.
			predecessor.Run(t, "ip", "address", "flush", "dev", "eth0")
		}
		return false, 0
	})
	p := probedPod(t, lan, `,"needed":true`)
	mustSucceed(t, p.runIPAM(t, ""))
	if slices.ContainsFunc(p.node.agent.asked(), func(c call) bool { return c.Path == cni.PathConflict }) {
		t.Error("a conflict was reported")
	}
	if own := predecessor.Run(t, "ip", "address"); strings.Contains(own, "10.6.0.101") {
		t.Errorf("the ADD has ended while the predecessor has the address: %s", own)
	}
}
