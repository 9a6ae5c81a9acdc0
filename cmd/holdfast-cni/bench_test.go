package main

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/containernetworking/cni/libcni"

	"github.com/holdfast-ipam/holdfast/cni"
	"github.com/holdfast-ipam/holdfast/cni/nettest"
)

// These are parts of the benchmarks' networks, and of the played agent's answers.
const (
	benchIPv4        = `{"prefix":"10.6.1.HOST/16","gateway":"10.6.0.1","pool":"p","probe":"PROBE"}`
	benchIPv6        = `{"prefix":"fd00:6::1:HOST/64","gateway":"fd00:6::1","pool":"q","probe":"PROBE"}`
	benchIPAM        = `"ipam":{"type":"spiderpool","ipam_unix_socket_path":"SOCKET"`
	benchMacvlan     = `{"type":"macvlan","master":"eth0",` + benchIPAM
	benchCoordinator = `}},{"type":"coordinator","ipam_unix_socket_path":"SOCKET"}`
	benchOfREADME    = benchMacvlan + beforeCoordinator + benchCoordinator
	benchBridge      = `{"type":"bridge","bridge":"br0","disableContainerInterface":true},{"type":"holdfast-quiet","mainPlugin":{"type":"bridge","bridge":"br0"},` + benchIPAM + `}}`
)

// timedNetwork is a network's real plugins on a node of their own. The agent is played, and there is no Multus.
type timedNetwork struct {
	*testing.B
	node      *nettest.Namespace
	list      *libcni.NetworkConfigList
	runtime   *libcni.CNIConfig
	addresses string
	answer    atomic.Value
	sandboxes int
}

func newTimedNetwork(b *testing.B, plugins, addresses string) *timedNetwork {
	n := &timedNetwork{B: b, addresses: addresses, runtime: libcni.NewCNIConfigWithCacheDir([]string{bin, referencePlugins()}, b.TempDir(), nil)}
	n.node, _ = nettest.NewSwitch(b).Host(b, at(lan4, 11), at(lan6, 11))
	agent := newAgentFunc(b, func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == cni.PathAdd {
			fmt.Fprint(w, n.answer.Load())
		} else {
			io.WriteString(w, `{"mode":"auto"}`)
		}
	})
	var err error
	n.list, err = libcni.ConfListFromBytes([]byte(`{"cniVersion":"1.0.0","name":"lan","plugins":[` + strings.ReplaceAll(plugins, "SOCKET", agent.socket) + `]}`))
	if err := errors.Join(err, buildReferencePlugins()); err != nil {
		b.Fatal(err)
	}
	return n
}

// add starts a pod whose addresses end in host. It returns the time of the ADD, and the function that times its DEL.
func (n *timedNetwork) add(host int, probe cni.Probe) (ms float64, del func() float64) {
	n.answer.Store(`{"addresses":[` + strings.NewReplacer("PROBE", string(probe), "HOST", fmt.Sprint(host)).Replace(n.addresses) + `]}`)
	n.sandboxes++
	sandbox := &libcni.RuntimeConf{
		ContainerID: fmt.Sprintf("%d%060d", 1000+n.sandboxes, 0), NetNS: nettest.New(n.B).Path, IfName: "eth0",
		Args: [][2]string{{"IgnoreUnknown", "1"}, {"K8S_POD_NAMESPACE", "default"}, {"K8S_POD_NAME", "db-0"}},
	}
	timed := func(call func() error) (ms float64) {
		n.node.Do(n.B, func() error {
			began := time.Now()
			defer func() { ms = time.Since(began).Seconds() * 1000 }()
			return call()
		})
		return ms
	}
	ms = timed(func() error { _, err := n.runtime.AddNetworkList(n.Context(), n.list, sandbox); return err })
	return ms, func() float64 {
		return timed(func() error { return n.runtime.DelNetworkList(n.Context(), n.list, sandbox) })
	}
}

func (n *timedNetwork) reportMedians(byUnit map[string][]float64) {
	for unit, all := range byUnit {
		n.ReportMetric(slices.Sorted(slices.Values(all))[len(all)/2], unit)
	}
	n.ReportMetric(0, "ns/op")
}

// BenchmarkProbe times an ADD with and without the probe, in turns. It reports both medians, and the median of the
// differences.
func BenchmarkProbe(b *testing.B) {
	for _, c := range []struct {
		name, plugins, addresses string
		probe                    cni.Probe
	}{
		{"beside", benchOfREADME, benchIPv4, cni.ProbeQuick},
		{"dual-stack", benchOfREADME, benchIPv4 + "," + benchIPv6, cni.ProbeQuick},
		{"chained", benchMacvlan + `,"announce":false` + benchCoordinator, benchIPv4, cni.ProbeQuick},
		{"no-coordinator", benchMacvlan + `}}`, benchIPv4, cni.ProbeQuick},
		{"bridge", benchBridge, benchIPv4, cni.ProbeQuick},
		{"long", benchOfREADME, benchIPv4, cni.ProbeLong},
		{"long-dual-stack", benchOfREADME, benchIPv4 + "," + benchIPv6, cni.ProbeLong},
	} {
		b.Run(c.name, func(b *testing.B) {
			n := newTimedNetwork(b, c.plugins, c.addresses)
			cycle := func(probe cni.Probe) float64 {
				ms, del := n.add(1, probe)
				del()
				return ms
			}
			cycle("") // A node's first pod sets the node up.
			var without, with, added []float64
			for b.Loop() {
				off, on := cycle(""), cycle(c.probe)
				without, with, added = append(without, off), append(with, on), append(added, on-off)
			}
			n.reportMedians(map[string][]float64{"ms-without": without, "ms-with": with, "ms-added": added})
		})
	}
}

// BenchmarkKindsOfNetworks times ADD and DEL with the default probe, on a node that has 20 and 200 pods in the network.
func BenchmarkKindsOfNetworks(b *testing.B) {
	for _, c := range []struct{ name, plugins, addresses string }{
		{"macvlan", benchOfREADME, benchIPv4},
		{"dual-stack", benchOfREADME, benchIPv4 + "," + benchIPv6},
		{"only-ipv6", benchOfREADME, benchIPv6},
		{"no-coordinator", benchMacvlan + `}}`, benchIPv4},
		{"bridge", benchBridge, benchIPv4},
		{"ptp", `{"type":"ptp",` + benchIPAM + `}}`, benchIPv4},
	} {
		for _, running := range []int{20, 200} {
			b.Run(fmt.Sprintf("%s/pods=%d", c.name, running), func(b *testing.B) {
				n := newTimedNetwork(b, c.plugins, c.addresses)
				for host := range running {
					n.add(2+host, "")
				}
				var adds, dels []float64
				for b.Loop() {
					ms, del := n.add(1, cni.ProbeQuick)
					adds, dels = append(adds, ms), append(dels, del())
				}
				n.ReportMetric(slices.Sorted(slices.Values(adds))[len(adds)*9/10], "add-p90-ms")
				n.reportMedians(map[string][]float64{"add-ms": adds, "del-ms": dels})
			})
		}
	}
}
