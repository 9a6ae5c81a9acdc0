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
// write.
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

func (h *hostLocal) plugin(_ int, name string) (call, error) {
	r := h.offered[name]
	network, err := json.Marshal(map[string]any{
		"cniVersion": "1.0.0", "name": name, "type": "macvlan",
		"ipam": map[string]any{
			"type": "host-local", "dataDir": h.data(),
			"ranges": [][]map[string]string{{{
				"subnet": r.subnet.String(), "rangeStart": r.first.String(), "rangeEnd": r.last.String(),
			}}},
		},
	})
	return call{program: h.lab.program("host-local"), network: network}, err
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
	files, err := filepath.Glob(filepath.Join(h.data(), "*", "*"))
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
