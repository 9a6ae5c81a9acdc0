package uplink

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/vishvananda/netlink"
)

const (
	// defaultOVSSocket is where the plugin ovs finds the database if its configuration names no socket.
	defaultOVSSocket = "/var/run/openvswitch/db.sock"
	ovsTimeout       = 2 * time.Second
)

// ovsRow is a row of the table Bridge, Port or Interface (ovs-vswitchd.conf.db(5)).
type ovsRow struct {
	UUID ovsUUID `json:"_uuid"`
	Name string  `json:"name"`
	// Ports is a column of Bridge.
	Ports ovsSet[ovsUUID] `json:"ports"`
	// Interfaces, Tag, Trunks and VLANMode are columns of Port.
	Interfaces ovsSet[ovsUUID] `json:"interfaces"`
	Tag        ovsSet[int]     `json:"tag"`
	Trunks     ovsSet[int]     `json:"trunks"`
	VLANMode   ovsSet[string]  `json:"vlan_mode"`
	// ExternalIDs is a column of Port too. It holds the word "map", and a list of keys with their values.
	ExternalIDs [2]json.RawMessage `json:"external_ids"`
	// Type and LinkState are columns of Interface.
	Type      string         `json:"type"`
	LinkState ovsSet[string] `json:"link_state"`
}

// ovsUUID is the word "uuid" and the identifier of a row.
type ovsUUID [2]string

// ovsSet is the value of a column: a single element, or ["set", [elements]] (RFC 7047, section 5.1).
type ovsSet[T any] []T

// UnmarshalJSON implements [json.Unmarshaler].
func (s *ovsSet[T]) UnmarshalJSON(text []byte) error {
	var pair [2]json.RawMessage
	if json.Unmarshal(text, &pair) == nil && string(pair[0]) == `"set"` {
		return json.Unmarshal(pair[1], (*[]T)(s))
	}
	*s = make([]T, 1)
	return json.Unmarshal(text, &(*s)[0])
}

// ovsInterface is an interface of an Open vSwitch bridge, with its port. The port of a bond has several.
type ovsInterface struct {
	ovsRow
	port ovsRow
}

// findOVSFault checks the network's Open vSwitch bridge. A missing bridge is left for the plugin ovs to report.
func (n *Network) findOVSFault(ctx context.Context, isGateway func(netip.Addr) bool) *Fault {
	if n.isLocal() {
		return nil
	}
	interfaces, err := n.listOVSInterfaces(ctx)
	if err != nil {
		return n.findPhysicalFunctionFault() // The NIC of an offloaded port is known without the database.
	}
	var uplinks []uplinkPort
	var nodeInterfaces []netlink.Link
	for _, i := range interfaces {
		port := uplinkPort{name: i.Name, carriesVLAN: n.VLAN == 0 || i.port.carriesVLAN(n.VLAN)}
		link, err := netlink.LinkByName(i.Name)
		switch {
		case i.Type == "internal":
			if err == nil && port.carriesVLAN {
				nodeInterfaces = append(nodeInterfaces, link)
			}
			continue
		case !i.isKernelInterface():
			// Tunnels, patch ports and NICs of DPDK have no interface in the kernel.
			if slices.Contains(i.LinkState, "down") {
				port.deadState = "has no carrier"
			}
		case err != nil:
			port.deadState = "does not exist"
		case isGuestPort(link):
			continue
		default:
			port.deadState = describeDeadLink(link)
		}
		uplinks = append(uplinks, port)
	}
	return n.judgeUplinks(uplinks, func() bool { return hasAddress(nodeInterfaces, isGateway) })
}

func (i ovsInterface) isKernelInterface() bool { return i.Type == "" || i.Type == "system" }

// carriesVLAN reports whether a row of Port is in a VLAN. An empty list of trunks stands for all VLANs.
func (port ovsRow) carriesVLAN(id int) bool {
	isTrunk := len(port.Tag) == 0
	if len(port.VLANMode) > 0 {
		isTrunk = port.VLANMode[0] == "trunk" || strings.HasPrefix(port.VLANMode[0], "native-")
	}
	isListed := len(port.Trunks) == 0 || slices.Contains(port.Trunks, id)
	isTagged := isTrunk && isListed
	return isTagged || slices.Contains(port.Tag, id)
}

// listOVSInterfaces returns the interfaces of the network's bridge, without the ports that the plugin
// ovs has added for pods. Only the database knows them: in the kernel, all bridges share one datapath.
func (n *Network) listOVSInterfaces(ctx context.Context) ([]ovsInterface, error) {
	tables, err := n.selectOVSRows(ctx,
		ovsSelect("Bridge", []any{[]any{"name", "==", n.Bridge}}, "ports"),
		ovsSelect("Port", []any{}, "_uuid", "interfaces", "tag", "trunks", "vlan_mode", "external_ids"),
		ovsSelect("Interface", []any{}, "_uuid", "name", "type", "link_state"))
	if err != nil {
		return nil, err
	}
	if len(tables) != 3 || len(tables[0].Rows) != 1 {
		return nil, errors.New("the database of Open vSwitch has no such bridge")
	}
	var all []ovsInterface
	for _, port := range tables[1].Rows {
		if !slices.Contains(tables[0].Rows[0].Ports, port.UUID) || port.isPodPort() {
			continue
		}
		for _, row := range tables[2].Rows {
			if slices.Contains(port.Interfaces, row.UUID) {
				all = append(all, ovsInterface{ovsRow: row, port: port})
			}
		}
	}
	slices.SortFunc(all, func(a, b ovsInterface) int { return cmp.Compare(a.Name, b.Name) })
	return all, nil
}

// isPodPort reports whether the plugin ovs has added a row of Port for a pod.
func (row ovsRow) isPodPort() bool {
	var pairs [][2]string
	_ = json.Unmarshal(row.ExternalIDs[1], &pairs) // A value of another form has no keys.
	return slices.ContainsFunc(pairs, func(pair [2]string) bool { return pair[0] == "contNetns" })
}

// ovsSelect returns the operation that reads columns of a table (RFC 7047, section 5.2.2).
func ovsSelect(table string, conditions []any, columns ...string) any {
	return map[string]any{"op": "select", "table": table, "where": conditions, "columns": columns}
}

// selectOVSRows sends one transaction to the database's unix socket, and returns the rows of each operation.
func (n *Network) selectOVSRows(ctx context.Context, operations ...any) ([]struct{ Rows []ovsRow }, error) {
	conn, err := new(net.Dialer).DialContext(ctx, "unix", cmp.Or(strings.TrimPrefix(n.OVSSocket, "unix:"), defaultOVSSocket))
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	if err := conn.SetDeadline(time.Now().Add(ovsTimeout)); err != nil {
		return nil, err
	}
	request := map[string]any{"id": 0, "method": "transact", "params": append([]any{"Open_vSwitch"}, operations...)}
	if err := json.NewEncoder(conn).Encode(request); err != nil {
		return nil, err
	}
	var reply struct{ Result []struct{ Rows []ovsRow } }
	err = json.NewDecoder(conn).Decode(&reply)
	return reply.Result, err
}
