package nodeinfo

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
)

// Removed stands in a description for a value that is not known to be safe.
const Removed = "(removed)"

// safeKeys lists the keys of Holdfast's plugins, the reference plugins, Multus and its annotations that cannot have a
// credential.
const safeKeys = `cniVersion cniVersions name type plugins disableCheck disableGC capabilities
	ipam routes dst gw gateway subnet ranges range rangeStart rangeEnd range_start range_end ipRanges exclude addresses address
	dns nameservers domain search scope table priority advmss node_slice_size dataDir resolvConf
	default_ipv4_ippool default_ipv6_ippool mac_prefix ipam_unix_socket_path
	master mode mtu bridge vlan vlanID vlanId vlanMode vlanTrunk trunk id minID maxID mac deviceID pkey link_state min_tx_rate max_tx_rate
	interfaces bond mainPlugin hijackCIDR overlayPodCIDR serviceCIDR policyRoutes hostRuleTable podDefaultRouteNic podDefaultRouteNIC
	podDefaultCniNic podMACPrefix podRPFilter txQueueLen vethLinkAddress vethMTU
	delegate delegates clusterNetwork defaultNetworks multusNamespace globalNamespaces binDir confDir cniConf cniDir logLevel readinessindicatorfile
	namespace interface ips default-route ipam-claim-reference`

// WithoutSecrets decodes a CNI configuration, and keeps only booleans and the values of keys that are known to be safe.
// Any other may be a credential, such as a password in the URL of Calico's etcd_endpoints. Of a text that is not a JSON
// object or list, it returns only the length.
func WithoutSecrets(configuration []byte) any {
	var decoded any
	_ = json.Unmarshal(configuration, &decoded) // An error leaves decoded nil.
	switch decoded.(type) {
	case map[string]any, []any:
		removeUnknownValues(decoded, strings.Fields(safeKeys))
		return decoded
	}
	return fmt.Sprintf("(%d bytes that are not JSON)", len(configuration))
}

// RemoveSecrets applies the rule of [WithoutSecrets] to a description that a node has sent.
func (n *Node) RemoveSecrets() {
	for _, configuration := range n.Configurations {
		removeUnknownValues(configuration, strings.Fields(safeKeys))
	}
}

func removeUnknownValues(value any, known []string) {
	switch value := value.(type) {
	case []any:
		for _, element := range value {
			removeUnknownValues(element, known)
		}
	case map[string]any:
		for key, member := range value {
			if _, isBool := member.(bool); isBool || slices.Contains(known, key) {
				removeUnknownValues(member, known)
			} else {
				value[key] = Removed
			}
		}
	}
}
