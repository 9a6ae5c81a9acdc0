# shellcheck shell=bash
# The host's firewall: it routes between the cluster's two networks, and lets no packet of a test leave.

FIREWALL_CHAIN=HOLDFAST-KIND

# ensure_firewall fills a chain of our own. Docker keeps its networks apart, except for what DOCKER-USER
# accepts. Pods know this host as their pools' gateway, so it has to route between the two networks.
ensure_firewall() {
  local subnet nodes_bridge underlay_bridge
  subnet=$(docker network inspect kind | jq -r '.[].IPAM.Config[].Subnet | select(contains(":") | not)')
  nodes_bridge=$(bridge_of kind)
  underlay_bridge=$(bridge_of "$UNDERLAY_NETWORK")
  {
    echo "--source $UNDERLAY_SUBNET --destination $subnet --out-interface $nodes_bridge --jump ACCEPT"
    echo "--source $subnet --destination $UNDERLAY_SUBNET --out-interface $underlay_bridge --jump ACCEPT"
    confining_rules "$nodes_bridge" "$underlay_bridge" icmp-net-unreachable "${TEST_NETWORKS[@]}"
  } | fill_chain iptables DOCKER-USER
  # A host without IPv6 forwards none of it.
  ip6tables --list-rules FORWARD >/dev/null 2>&1 || return 0
  confining_rules "$nodes_bridge" "$underlay_bridge" icmp6-no-route "${TEST_NETWORKS_V6[@]}" | fill_chain ip6tables FORWARD
}

bridge_of() { echo "br-$(docker network inspect "$1" | jq -r '.[].Id[:12]')"; }

# confining_rules NODES_BRIDGE UNDERLAY_BRIDGE ANSWER NETWORK... prints the rules that keep the underlay and
# the test networks on this host. A pod with a wrong route sends to its node, and the node to this host.
confining_rules() {
  local nodes=$1 underlay=$2 reject="--jump REJECT --reject-with $3" network
  shift 3
  echo "--in-interface $underlay --out-interface $underlay --jump ACCEPT"
  echo "--out-interface $underlay --jump RETURN"
  echo "--out-interface $nodes --jump RETURN"
  echo "--in-interface $underlay $reject"
  for network in "$@"; do
    echo "--in-interface $nodes --destination $network $reject"
    echo "--in-interface $nodes --source $network $reject"
  done
}

# fill_chain PROGRAM PARENT replaces the rules of our chain in one step, and has PARENT jump to it.
fill_chain() {
  { echo '*filter' && echo ":$FIREWALL_CHAIN - [0:0]" && sed "s/^/-A $FIREWALL_CHAIN /" && echo COMMIT; } | "$1-restore" --noflush
  "$1" --check "$2" --jump "$FIREWALL_CHAIN" 2>/dev/null || "$1" --insert "$2" --jump "$FIREWALL_CHAIN"
}

remove_firewall() {
  remove_chain iptables DOCKER-USER
  remove_chain ip6tables FORWARD
}

remove_chain() {
  "$1" --delete "$2" --jump "$FIREWALL_CHAIN" 2>/dev/null || return 0
  "$1" --flush "$FIREWALL_CHAIN"
  "$1" --delete-chain "$FIREWALL_CHAIN"
}
