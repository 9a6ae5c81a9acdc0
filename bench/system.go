package main

import (
	"context"
	"fmt"
	"net/netip"

	"go4.org/netipx"
)

// system is an IPAM under measurement. A system is opened once, in its own lab.
type system interface {
	// open starts the system's agents or controllers.
	open(ctx context.Context, l *lab) error
	// offer makes addresses available under a name.
	offer(ctx context.Context, name string, r addresses) error
	// plugin returns how the runtime of a node calls the plugin for addresses
	// that were offered.
	plugin(node int, name string) (call, error)
	// traffic returns the requests to the API server so far.
	traffic(ctx context.Context) (tally, error)
	// held returns how many of the pods still occupy an address.
	held(ctx context.Context, pods []*pod) (int, error)
	// processes returns the pids of the system's agents and controllers.
	processes() []int
	close()
}

// These constants name the systems.
const (
	holdfastName    = "holdfast"
	hostLocalName   = "host-local"
	whereaboutsName = "whereabouts"
	slicesName      = "whereabouts-slices"
	// previousName is another build of Holdfast. The flag --previous adds it to the systems.
	previousName = "previous"
)

func names() []string {
	return []string{holdfastName, hostLocalName, whereaboutsName, slicesName}
}

// newSystem returns the system of that name.
func (o *options) newSystem(name string) (system, error) {
	switch name {
	case holdfastName:
		return &holdfast{programs: o.holdfast}, nil
	case previousName:
		return &holdfast{programs: o.previous}, nil
	case hostLocalName:
		return &hostLocal{}, nil
	case whereaboutsName:
		return &whereabouts{}, nil
	case slicesName:
		return &whereabouts{sliced: true}, nil
	}
	return nil, fmt.Errorf("there is no system %q", name)
}

// programsOf lists the programs of a system.
func programsOf(name string) []string {
	switch name {
	case holdfastName, previousName:
		return []string{"holdfast-agent", "holdfast-cni", "holdfast-controller"}
	case hostLocalName:
		return []string{"host-local"}
	}
	return []string{"whereabouts", "whereabouts-crds"}
}

// lacks returns why a scenario does not apply to a system, or an empty string. The report prints the reason.
func lacks(name, scenario string) string {
	switch {
	case scenario == wholeChain && name == slicesName:
		return "the scenario has one node, whose pods would share one slice and its lock"
	case scenario == wholeChain && name == previousName:
		return "the scenario has one node, and so one agent"
	case scenario == unasked && name == hostLocalName:
		return "nothing of it runs while no pod starts"
	case scenario == unasked && name == whereaboutsName:
		return "the benchmark does not start its DaemonSet, which only cleans up"
	case scenario == inScarcity && name == slicesName:
		return "a slice belongs to its node: the last addresses do not serve every node"
	case scenario == withIdentity && name == hostLocalName:
		return "its addresses are those of one node, and belong to no pod by name"
	case scenario == ofSizes && name == slicesName:
		return "the size of a slice is the same for all, and more than a /28"
	case scenario == inCrowd && !isHoldfast(name):
		return "it has no pools that wait for pods: a range is written where it is used"
	}
	return ""
}

// once returns why one round of a scenario is enough for a system, or an empty string. The report prints the
// reason.
func once(name, scenario string) string {
	switch {
	case scenario == unasked:
		return "it is compared with nothing"
	case scenario == withIdentity && isHoldfast(name):
		return "it alone keeps their addresses, so what a pod costs is the question, and each round costs the same"
	case scenario == withIdentity:
		return "to it these pods are like any others"
	case scenario == ofSizes && name != holdfastName:
		return "whether Holdfast's pods wait longer for a large pool is the question"
	case scenario == inCrowd:
		return "its pools take minutes to make"
	}
	return ""
}

// needsCluster reports whether a system runs a scenario beside an API server. host-local needs none. It gets
// one where pods are replaced while calls are timed, because writing these objects loads the same cores.
func needsCluster(name, scenario string) bool { return name != hostLocalName || scenario == inScarcity }

func isHoldfast(name string) bool    { return name == holdfastName || name == previousName }
func isWhereabouts(name string) bool { return name == whereaboutsName || name == slicesName }

// warms reports whether the system runs the stage "again". Holdfast does, because its nodes keep leases from
// earlier pods, and host-local is its baseline. For the other systems, a second start equals the first.
func warms(name string) bool { return !isWhereabouts(name) }

// call holds a plugin's binary, its additional environment and its network configuration. The CNI
// specification defines the other inputs.
type call struct {
	program string
	env     []string
	network []byte
}

// addresses is an address range in its own subnet.
type addresses struct {
	subnet      netip.Prefix
	first, last netip.Addr
}

// maxPods is the greatest number of pods that a scenario has addresses for.
const maxPods = 4000

// plenty is the number of addresses per pod in the scenario "plenty".
const plenty = 8

// newAddresses returns the n-th range, sized for the number of pods. Each range is in its own /16 and begins
// at a block's first address. An exact range has one address per pod.
func newAddresses(n, pods int, exact bool) addresses {
	r := addresses{
		subnet: netip.PrefixFrom(netip.AddrFrom4([4]byte{10, byte(64 + n%128), 0, 0}), 16),
		first:  netip.AddrFrom4([4]byte{10, byte(64 + n%128), 0, 16}),
	}
	count := pods
	if !exact {
		count = plenty * pods
	}
	b := r.first.As4()
	last := int(b[2])<<8 + int(b[3]) + count - 1
	b[2], b[3] = byte(last>>8), byte(last)
	r.last = netip.AddrFrom4(b)
	return r
}

// allOf returns all addresses of a subnet but the first and the last one.
func allOf(subnet netip.Prefix) addresses {
	return addresses{subnet: subnet, first: subnet.Addr().Next(), last: netipx.PrefixLastIP(subnet).Prev()}
}

// partOf returns the n-th of up to thirteen disjoint ranges in a subnet. Each is a sixteenth of the subnet, and
// none has the subnet's first two addresses or its last one.
func partOf(subnet netip.Prefix, n int) addresses {
	part := netip.PrefixFrom(subnet.Addr(), subnet.Bits()+4)
	for range n + 2 {
		part = netip.PrefixFrom(netipx.PrefixLastIP(part).Next(), part.Bits())
	}
	return addresses{subnet: subnet, first: part.Addr(), last: netipx.PrefixLastIP(part)}
}
