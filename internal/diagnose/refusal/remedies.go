package refusal

import (
	"cmp"
	"regexp"

	"github.com/holdfast-ipam/holdfast/internal/ipam/forecast"
)

const busyCure = "The node or the API server is busy, and the kubelet tries again"

// remedy explains an error of Multus or of another project's plugin.
type remedy struct {
	says *regexp.Regexp
	// cause replaces the error's text, and may quote its groups as ${1}. If it is empty, the text stays.
	cause, cure              string
	lacksMaster, isTransient bool
}

// remedies returns the remedies in the order in which they are tried. The transient ones are last, because Multus wraps
// a permanent error in the same words as a timeout.
func remedies() []remedy {
	const renewCredentials = "Restart the pod that installs the plugin on this node. For Multus, `kubectl holdfast status` says whether there is one"
	says, missing, misnamed := regexp.MustCompile, forecast.MissingNetwork("${2}", "${1}"), forecast.MisnamedIPAM("${1}")
	return []remedy{{
		says: says(`^(?:failed to lookup master "[^"]*": )?Link not found$`), lacksMaster: true,
		cause: "the node has no interface with the name of the network's master",
		cure:  "Make an interface that `ip link` shows there the master, or keep the pod off this node",
	}, {
		says:  says(`^failed to find plugin "((?i)holdfast)" in path`),
		cause: misnamed.Cause, cure: misnamed.Cure,
	}, {
		says:  says(`^failed to find plugin "([^"]*)" in path \[([^] ]*).*`),
		cause: "the node has no CNI plugin ${1} in ${2}",
		cure:  "Install it there, or correct the type in the network",
	}, {
		says:  says(`^cannot find a network-attachment-definition \((.*?)\) in namespace \((.*?)\): .* not found$`),
		cause: missing.Cause, cure: missing.Cure,
	}, {
		says:  says(`(?:^|.*: )namespace isolation enabled, .* pod is in namespace (\S+) but refers to target namespace (\S+)$`),
		cause: "the networks of namespace ${2} are closed to namespace ${1}",
		cure:  "Name a network of the pod's namespace, or add the other one to the chart's value multus.sharedNamespaces",
	}, {
		says:  says(`(?:parsePodNetwork\w+: )+(.*)|(more than one default network .*)`),
		cause: "Multus cannot read the pod's annotation of networks (${1}${2})",
		cure:  "Write each network as NAMESPACE/NAME, and only one as the default network",
	}, {
		says:  says(`^invalid MTU (\d+), must be \[0, master MTU\((\d+)\)\]$`),
		cause: "the network has the MTU ${1}, and its master only ${2} on this node",
		cure:  "Lower the network's mtu, or raise the MTU of the node's NIC",
	}, {
		says: says(`^failed to create (?:mac|ip)vlan.*device or resource busy$`),
		cure: "The master belongs to a bond or a bridge: make that the master. Or it carries macvlan and ipvlan: give its networks one type",
	}, {
		says: says(`^failed to create vlan.*file exists$`),
		cure: "A NIC has one interface for each VLAN: use macvlan with a vlanID",
	}, {
		says: says(`^failed to create (?:mac|ip)?vlan.*operation not supported$`),
		cure: "The node's kernel lacks this kind of interface: load its module, or use another type of network",
	}, {
		says: says(`executable file not found`),
		cure: "Install the program on the node. For the thick Multus, add its directory to the chart's value multus.multusCNI.daemon.programHostPaths",
	}, {
		says: says(`^failed to send CNI request|Daemon not reachable`),
		cure: "Multus does not work on this node: `kubectl holdfast status` says why",
	}, {
		says: says(`Unauthorized$|asked for the client to provide credentials`),
		cure: "The API server rejects its token. " + renewCredentials,
	}, {
		says: says(`\bx509: `),
		cure: "It does not trust the certificate of the API server. " + renewCredentials,
	}, {
		says: says(` is forbidden: `),
		cure: "The API server denies it the request: correct the role or the policy that the error names",
	}, {
		says: says(`^DelegateCheck: `),
		cure: "The runtime has Multus check the cluster's network, also for a pod whose eth0 is in another. " +
			"Make Multus' configuration a list with \"disableCheck\": true, or use the network as net1",
	}, {
		says: says(`context deadline|no answer from the API server|Client\.Timeout|^error waiting for pod: .*(?:timeout|timed out|connection re(?:fused|set)|too many requests|unable to handle|EOF$|not found$)`),
		cure: busyCure, isTransient: true,
	}}
}

// advise sets the cause and the cure for the error of a plugin that is not Holdfast's.
func (x *Explainer) advise(r *Refusal, plugin, text string) {
	r.quote = ": " + text
	r.Cause = "plugin " + cmp.Or(plugin, "of the network") + " has failed" + r.quote
	r.Cure = "Correct what it names, in the network or on the node. The kubelet tries again"
	for _, known := range x.remedies {
		if match := known.says.FindStringSubmatchIndex(text); match != nil {
			if known.cause != "" {
				r.Cause, r.quote = string(known.says.ExpandString(nil, known.cause, text, match)), ""
			}
			r.Cure, r.LacksMaster, r.IsTransient = known.cure, known.lacksMaster, known.isTransient
			return
		}
	}
}
