package affinity

import (
	"github.com/holdfast-ipam/holdfast/internal/diagnose/why"
)

// holdfastIPAMType is the name of Holdfast's IPAM plugin.
const holdfastIPAMType = "spiderpool"

// Network holds what a network's CNI configuration makes the plugin send to the agent. The zero value is a
// network about which nothing is known.
type Network struct{ why.NetworkIPAMSettings }

// ParseNetwork parses the CNI configuration or configuration list of the network namespace/name. An invalid
// configuration counts as unknown.
func ParseNetwork(name, config string) Network {
	settings, _ := why.ParseNetwork(name, config)
	return Network{settings}
}

func (n *Network) usesHoldfast() bool { return n.IPAM == holdfastIPAMType }

func (n *Network) usesOtherIPAM() bool { return n.IPAM != "" && !n.usesHoldfast() }
