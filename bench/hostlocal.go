package main

import (
	"context"
	"encoding/json"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
)

// hostLocal runs the host-local plugin of containernetworking, which keeps one node's addresses in files,
// under a lock and without syncing. The plugin uses no cluster: an ADD costs one process start and one file
// write. As in a cluster, each node has its own directory, lock and range. The range is a sixteenth of the
// subnet, however few addresses were offered, because host-local cannot move an address between nodes.
type hostLocal struct {
	lab     *lab
	offered map[string]addresses
}

func (h *hostLocal) open(_ context.Context, l *lab) error {
	h.lab, h.offered = l, map[string]addresses{}
	return nil
}

func (h *hostLocal) offer(_ context.Context, name string, r addresses) error {
	h.offered[name] = r
	return nil
}

func (h *hostLocal) plugin(node int, name string) (call, error) {
	network, err := json.Marshal(map[string]any{
		"cniVersion": "1.0.0", "name": name, "type": "macvlan", "ipam": h.ipam(node, partOf(h.offered[name].subnet, node)),
	})
	return call{program: h.lab.program("host-local"), network: network}, err
}

// ipam returns the section "ipam" of a node's network configuration.
func (h *hostLocal) ipam(node int, r addresses) map[string]any {
	return map[string]any{
		"type": "host-local", "dataDir": filepath.Join(h.data(), nodeName(node)),
		"ranges": [][]map[string]string{{{
			"subnet": r.subnet.String(), "rangeStart": r.first.String(), "rangeEnd": r.last.String(),
		}}},
	}
}

func (h *hostLocal) data() string { return filepath.Join(h.lab.dir, "host-local") }

func (h *hostLocal) traffic(context.Context) (tally, error) { return tally{}, nil }

// held counts the address files that begin with the container ID of one of the pods.
func (h *hostLocal) held(_ context.Context, pods []*pod) (int, error) {
	containers := map[string]bool{}
	for _, p := range pods {
		containers[p.container] = true
	}
	n := 0
	files, err := filepath.Glob(filepath.Join(h.data(), "*", "*", "*"))
	if err != nil {
		return 0, err
	}
	for _, file := range files {
		if _, err := netip.ParseAddr(filepath.Base(file)); err != nil {
			continue // The file is the plugin's lock, or its record of the last address.
		}
		text, err := os.ReadFile(file)
		if err != nil {
			return 0, err
		}
		container, _, _ := strings.Cut(string(text), "\n")
		if containers[strings.TrimSpace(container)] {
			n++
		}
	}
	return n, nil
}

func (h *hostLocal) processes() []int { return nil }

func (h *hostLocal) close() {}
