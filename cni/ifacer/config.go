package ifacer

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"unicode"

	"github.com/containernetworking/cni/pkg/types"
	"github.com/containernetworking/cni/pkg/version"
	"github.com/vishvananda/netlink"
)

const (
	// defaultBondName is used if bond.name is missing, as in Spiderpool.
	defaultBondName = "sp_bond0"
	// maxVLANID is the last VLAN ID (IEEE 802.1Q, section 9.6: 4095 is reserved).
	maxVLANID = 4094
	// maxIfNameLen is the maximum length of an interface name in bytes (IFNAMSIZ - 1).
	maxIfNameLen = 15
)

type networkConfig struct {
	types.PluginConf
	// Interfaces is one interface of the node, or the members of a bond.
	Interfaces []string `json:"interfaces"`
	// VlanID is the VLAN ID, or 0 for no VLAN.
	VlanID int `json:"vlanID"`
	// Bond is required if Interfaces has more than one element.
	Bond *bondConfig `json:"bond"`
	// MainPlugin is a copy of the configuration of the network's main plugin, whose link is checked.
	// With MainPlugin, Interfaces may be empty.
	MainPlugin map[string]json.RawMessage `json:"mainPlugin"`
	// Socket is the path of the agent's socket. Empty means cni.DefaultSocket.
	Socket string `json:"ipam_unix_socket_path"`

	// podInterface is what MainPlugin creates on its master, or the zero value without MainPlugin.
	podInterface podInterface
}

type bondConfig struct {
	// Name is "sp_bond0" by default.
	Name string `json:"name"`
	// Mode is the number of a bonding mode, by default 0 (balance-rr).
	Mode int `json:"mode"`
	// Options are options of the bonding driver, see options.go.
	Options string `json:"options"`

	// desired is the netlink bond that Mode and Options describe.
	desired *netlink.Bond
	// optionKeys are the keys in Options, in order.
	optionKeys []string
	// primary names the bond's preferred member, as the bonding option "primary" sets it.
	primary string
}

// podInterface holds the keys of a main plugin's configuration that say what it creates on its master.
type podInterface struct {
	Type            string `json:"type"`
	Master          string `json:"master"`
	MTU             int    `json:"mtu"`
	VlanID          int    `json:"vlanId"`
	LinkInContainer bool   `json:"linkInContainer"`
}

// Validate returns an error for a configuration that is invalid on every node.
// Errors are *types.Error.
func Validate(conf []byte) error {
	_, err := parseConfig(conf)
	return err
}

// parseConfig decodes and checks a network configuration. Errors are
// *types.Error with ErrDecodingFailure or ErrInvalidNetworkConfig.
func parseConfig(stdin []byte) (*networkConfig, error) {
	var conf networkConfig
	if err := json.Unmarshal(stdin, &conf); err != nil {
		return nil, types.NewError(types.ErrDecodingFailure, "invalid network configuration", err.Error())
	}
	if conf.RawPrevResult != nil {
		if err := version.ParsePrevResult(&conf.PluginConf); err != nil {
			return nil, types.NewError(types.ErrDecodingFailure, "invalid prevResult", err.Error())
		}
	}
	var keys struct{ MainPlugin podInterface }
	// Other plugins may give these keys other types. The decoder skips such values and continues.
	_ = json.Unmarshal(stdin, &keys)
	conf.podInterface = keys.MainPlugin
	if conf.onlyChecksLink() {
		return &conf, nil
	}
	if err := conf.validateInterfaceNames(); err != nil {
		return nil, err
	}
	if err := conf.validateBond(); err != nil {
		return nil, err
	}
	return &conf, conf.validateVLAN()
}

// onlyChecksLink reports whether the configuration has a link to check, and no interface to create or set up. The
// loopback interface stands for none: stored networks, and the runtime's records of running pods, can have it.
func (c *networkConfig) onlyChecksLink() bool {
	namesNoInterface := len(c.Interfaces) == 0 || slices.Equal(c.Interfaces, []string{"lo"})
	return c.MainPlugin != nil && namesNoInterface && c.VlanID == 0 && c.Bond == nil
}

func (c *networkConfig) validateInterfaceNames() error {
	if len(c.Interfaces) == 0 {
		return configError(`"interfaces" is empty`, `add an interface of the node, like {"type":"ifacer","interfaces":["ens192"],"vlanID":100}`)
	}
	seen := make(map[string]bool)
	for i, name := range c.Interfaces {
		if err := validateInterfaceName(fmt.Sprintf("interfaces[%d]", i), name); err != nil {
			return err
		}
		if seen[name] {
			return configError(fmt.Sprintf("interfaces[%d] repeats %s", i, name), "list each interface once")
		}
		seen[name] = true
	}
	return nil
}

func (c *networkConfig) validateBond() error {
	switch {
	case c.Bond == nil && len(c.Interfaces) > 1:
		return configError(`"interfaces" has several interfaces, and "bond" is missing`,
			`add a bond, like "bond":{"name":"bond0","mode":1}, or keep one interface`)
	case c.Bond == nil:
		return nil
	case len(c.Interfaces) == 1:
		return configError(`"bond" needs two interfaces or more, and "interfaces" has one`, `add interfaces, or remove "bond"`)
	}
	c.Bond.Name = cmp.Or(c.Bond.Name, defaultBondName)
	if err := validateInterfaceName("bond.name", c.Bond.Name); err != nil {
		return err
	}
	if i := slices.Index(c.Interfaces, c.Bond.Name); i >= 0 {
		return configError(fmt.Sprintf("bond.name is %s, as is interfaces[%d]", c.Bond.Name, i), "choose another name for the bond")
	}
	if c.Bond.Mode < 0 || c.Bond.Mode >= int(netlink.BOND_MODE_UNKNOWN) {
		return configError(fmt.Sprintf("bond.mode is %d", c.Bond.Mode), "use a mode of the Linux bonding driver: "+describeBondModes())
	}
	return c.Bond.parseOptions(c.Interfaces)
}

func describeBondModes() string {
	var texts []string
	for mode := range netlink.BOND_MODE_UNKNOWN {
		texts = append(texts, fmt.Sprintf("%d (%s)", int(mode), mode))
	}
	return strings.Join(texts, ", ")
}

func (c *networkConfig) validateVLAN() error {
	if c.VlanID < 0 || c.VlanID > maxVLANID {
		return configError(fmt.Sprintf("vlanID is %d", c.VlanID), fmt.Sprintf("use a VLAN from 1 to %d, or 0 for none", maxVLANID))
	}
	if c.VlanID == 0 {
		return nil
	}
	parent := c.vlanParentName()
	name := vlanName(parent, c.VlanID)
	if len(name) <= maxIfNameLen {
		return nil
	}
	return configError(fmt.Sprintf("the VLAN interface would be %s, a name of %d characters, and the kernel allows %d", name, len(name), maxIfNameLen),
		fmt.Sprintf("give %s a name of %d characters at most on the nodes (by a systemd .link file or `ip link property add altname`), or create the VLAN interface on the nodes yourself and make it the network's master, without a VLAN", parent, maxIfNameLen-len(name)+len(parent)))
}

// vlanParentName returns the name of the VLAN interface's parent: the bond, or the single interface.
func (c *networkConfig) vlanParentName() string {
	if c.Bond != nil {
		return c.Bond.Name
	}
	return c.Interfaces[0]
}

func vlanName(parent string, id int) string { return fmt.Sprintf("%s.%d", parent, id) }

// validateInterfaceName returns an error if the kernel would refuse the name (dev_valid_name) or treat it as
// a pattern, as in "bond%d", which stands for the first free name of bond0, bond1 and so on.
func validateInterfaceName(key, name string) error {
	bad := name == "" || name == "." || name == ".." || len(name) > maxIfNameLen ||
		strings.ContainsAny(name, "/:%") || strings.ContainsFunc(name, func(r rune) bool { return unicode.IsSpace(r) || unicode.IsControl(r) })
	if !bad {
		return nil
	}
	return configError(fmt.Sprintf("%s is %q, which cannot be the name of an interface", key, name),
		fmt.Sprintf("use 1 to %d characters, without blank, slash, colon or percent sign", maxIfNameLen))
}

func configError(message, advice string) error {
	return types.NewError(types.ErrInvalidNetworkConfig, message, advice)
}
