//go:build e2e

package e2e

import (
	"bytes"
	"fmt"
	"net/netip"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// shell runs a script in the root of the repository, and returns the script's output.
func (s *scenario) shell(script string, args ...string) string {
	s.Helper()
	var complaint bytes.Buffer
	cmd := s.cluster.Command(s.ctx, "bash", append([]string{"-euo", "pipefail", "-c", script, "bash"}, args...)...)
	cmd.Stderr = &complaint
	out, err := cmd.Output()
	if err != nil {
		s.Fatalf("%s %q: %v: %s%s", script, args, err, out, &complaint)
	}
	return strings.TrimSpace(string(out))
}

// lan is a container with a bridge that plays a switch. It is also a host of the network.
type lan struct {
	*scenario
	container string
}

// newLAN connects a new bridge of each worker to a switch that has the addresses.
func (s *scenario) newLAN(bridge string, addrs ...string) lan {
	s.Helper()
	l := lan{s, "holdfast-switch-" + bridge}
	remove := func() {
		s.shell(`docker rm --force "$1"; for node in "${@:3}"; do for link in "$2" "$2-up"; do docker exec "$node" ip link del "$link" || true; done; done`,
			append([]string{l.container, bridge}, s.workers()...)...)
	}
	remove() // of an interrupted run
	s.Cleanup(remove)
	s.shell(`docker run --detach --name "$1" --network none --cap-add NET_ADMIN --sysctl net.ipv6.conf.all.disable_ipv6=0 holdfast-nginx sleep infinity
		docker exec "$1" ip link add switch address 02:00:00:00:00:01 up type bridge
		for addr in "${@:2}"; do docker exec "$1" ip address add "$addr" dev switch; done`, append([]string{l.container}, addrs...)...)
	for i, node := range s.workers() {
		s.shell(`pid() { docker inspect --format '{{.State.Pid}}' "$1"; }
			ip link add "$4" netns "$(pid "$1")" type veth peer "$3-up" netns "$(pid "$2")"
			docker exec "$1" ip link set "$4" master switch up
			docker exec "$2" ip link add "$3" up type bridge
			docker exec "$2" ip link set "$3-up" master "$3" up`, l.container, node, bridge, fmt.Sprint("port", i))
	}
	return l
}

func (l lan) reaches(addr netip.Addr) {
	l.Helper()
	l.shell(`docker exec "$1" ping -q -c 1 -i 0.2 -w 20 "$2"`, l.container, addr.String())
}

// outage is the effect of an event on a host that pings a machine 50 times a second.
type outage struct{ sent, lost, moves int }

func (o outage) String() string {
	return fmt.Sprintf("%d of %d pings lost, the switch saw the machine move %d times", o.lost, o.sent, o.moves)
}

// isQuiet reports whether a migration was one move without a pause. A frame that is sent too early costs
// pings until the guest sends one of its own, which may be at once: then only the moves show it.
func (o outage) isQuiet() bool { return o.moves == 1 && o.lost <= 5 }

// observe pings a machine while an event takes place, and for one second more.
func (l lan) observe(addr netip.Addr, mac string, event func()) (o outage) {
	l.Helper()
	cmd := l.cluster.Command(l.ctx, "docker", "exec", "-i", l.container, "bash", "-c",
		`bridge fdb show br switch; bridge monitor fdb & ping -q -i 0.02 "$0" & read -r; ping -c 2 "$0" >/dev/null; kill %1; kill -INT %2; wait`, addr.String())
	var out bytes.Buffer
	cmd.Stdout = &out
	end, err := cmd.StdinPipe()
	l.must(err)
	defer end.Close()
	l.must(cmd.Start())
	event()
	l.must(end.Close())
	l.must(cmd.Wait())
	counts := regexp.MustCompile(`(\d+) packets transmitted, (\d+) received`).FindStringSubmatch(out.String())
	if counts == nil {
		l.Fatalf("ping says: %s", &out)
	}
	o.sent, _ = strconv.Atoi(counts[1])
	received, _ := strconv.Atoi(counts[2])
	o.lost = o.sent - received
	o.moves = len(slices.Compact(regexp.MustCompile(`(?m)^`+mac+` dev \w+`).FindAllString(out.String(), -1))) - 1
	return o
}
