package host

import (
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
)

func files(settings map[string]string) fstest.MapFS {
	all := fstest.MapFS{}
	for path, text := range settings {
		all[path] = &fstest.MapFile{Data: []byte(text + "\n")}
	}
	return all
}

func on(name string, addrs ...string) Interface {
	i := Interface{Name: name}
	for _, a := range addrs {
		i.Addrs = append(i.Addrs, netip.MustParsePrefix(a))
	}
	return i
}

func TestStrictFilterIsFoundWhereItKeepsPodsFromTheNode(t *testing.T) {
	underlay := func(n netip.Prefix) bool { return n == netip.MustParsePrefix("10.6.0.0/16") }
	const all, eth0 = "sys/net/ipv4/conf/all/rp_filter", "sys/net/ipv4/conf/eth0/rp_filter"
	both := []Interface{on("lo", "127.0.0.1/8"), on("ens192", "10.6.0.11/16"), on("eth0", "172.18.0.3/16", "fd00::3/64")}
	for _, test := range []struct {
		claim      string
		settings   map[string]string
		interfaces []Interface
		want       bool
	}{
		{"strict for all", map[string]string{all: "1", eth0: "0"}, both, true},
		{"strict for the other interface", map[string]string{all: "0", eth0: "1"}, both, true},
		{"loose for all, which is the higher one", map[string]string{all: "2", eth0: "1"}, both, false},
		{"off", map[string]string{all: "0", eth0: "0"}, both, false},
		{"no such settings", nil, both, false},
		{"no address in the pods' network", map[string]string{all: "1"}, []Interface{on("ens192"), on("eth0", "172.18.0.3/16")}, false},
		{"no other interface", map[string]string{all: "1"}, []Interface{on("ens192", "10.6.0.11/16")}, false},
		{"flannel's bridge", map[string]string{all: "1"}, []Interface{on("ens192", "10.6.0.11/16"), on("cni0", "10.244.1.1/24")}, false},
		{"the node's ends of pods' links", map[string]string{all: "1"}, []Interface{on("ens192", "10.6.0.11/16"), on("veth1", "10.244.0.1/32")}, false},
	} {
		got := FindSysctlProblems(files(test.settings), test.interfaces, underlay)
		if (len(got) == 1) != test.want {
			t.Errorf("%s: found %v", test.claim, got)
		}
		for _, f := range got {
			for _, part := range []string{"10.6.0.0/16 on ens192", "rp_filter on eth0", "172.18.0.3", "net.ipv4.conf.all.rp_filter=2"} {
				if !strings.Contains(f.Message, part) {
					t.Errorf("%s: %q does not say %q", test.claim, f.Message, part)
				}
			}
		}
	}
}

func TestFullNeighbourTableIsFound(t *testing.T) {
	counts := func(entries, fulls string) string {
		return "entries  allocs   table_fulls\n" + entries + " 00000001 " + fulls + "\n" + entries + " 00000002 00000000"
	}
	const limit, arp = "sys/net/ipv4/neigh/default/gc_thresh3", "net/stat/arp_cache"
	for _, test := range []struct {
		claim    string
		settings map[string]string
		want     string
	}{
		{"room", map[string]string{limit: "1024", arp: counts("00000100", "00000000")}, ""},
		{"nearly full", map[string]string{limit: "1024", arp: counts("000003a0", "00000000")}, "928 IPv4 neighbours of 1024"},
		{"was full", map[string]string{limit: "1024", arp: counts("00000010", "00000007")}, "out of room 7 times"},
		{"was full, and is larger now", map[string]string{limit: "28160", arp: counts("00000010", "00000007")}, ""},
		{"a node that is a container", map[string]string{}, ""},
		{"IPv6", map[string]string{"sys/net/ipv6/neigh/default/gc_thresh3": "100", "net/stat/ndisc_cache": counts("00000064", "00000000")}, "net.ipv6.neigh.default.gc_thresh3=28160"},
	} {
		got := FindSysctlProblems(files(test.settings), nil, nil)
		if len(got) > 1 || (len(got) == 1) != (test.want != "") || len(got) == 1 && !strings.Contains(got[0].Message, test.want) {
			t.Errorf("%s: found %v, want %q", test.claim, got, test.want)
		}
	}
}

func TestNodeThatForwardsNothingIsFound(t *testing.T) {
	for value, want := range map[string]int{"0": 1, "1": 0} {
		if got := FindSysctlProblems(files(map[string]string{"sys/net/ipv4/ip_forward": value}), nil, nil); len(got) != want {
			t.Errorf("with ip_forward=%s, found %v", value, got)
		}
	}
}

func TestTuneChangesOnlyWhatLosesPackets(t *testing.T) {
	proc := t.TempDir()
	write := func(path, text string) {
		t.Helper()
		path = filepath.Join(proc, path)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write("sys/net/ipv4/conf/all/rp_filter", "0\n")
	write("sys/net/ipv4/conf/eth0/rp_filter", "1\n")
	write("sys/net/ipv4/neigh/default/gc_thresh3", "1024\n")
	write("sys/net/ipv6/neigh/default/gc_thresh3", "100000\n")
	for _, want := range [][]string{{"net.ipv4.conf.all.rp_filter=2", "net.ipv4.neigh.default.gc_thresh3=28160"}, nil} {
		if got, err := TuneSysctls(proc); err != nil || !slices.Equal(got, want) {
			t.Errorf("changed %v, %v; want %v", got, err, want)
		}
	}
	if got, err := TuneSysctls(t.TempDir()); err != nil || got != nil {
		t.Errorf("without settings, changed %v, %v", got, err)
	}
}
