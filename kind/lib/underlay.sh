# shellcheck shell=bash
# These functions give every node a second network: 10.6.0.0/16 on an interface named ens192.

ensure_underlay() {
  create_underlay_network
  local node
  for node in $(nodes); do
    connect_node "$node"
  done
  connect_networks
}

# connect_networks makes this host route between the two networks, because the host is the pools' gateway.
# Docker isolates its networks, except for traffic that the chain DOCKER-USER accepts. Within the underlay,
# docker also drops packets from other subnets, such as replies of pods on the default network. The last rule
# keeps packets for a nonexistent Service from leaving the host.
connect_networks() {
  local subnet bridge
  subnet=$(docker network inspect kind | jq -r '.[].IPAM.Config[].Subnet | select(contains(":") | not)')
  bridge=br-$(docker network inspect "$UNDERLAY_NETWORK" | jq -r '.[].Id[:12]')
  forward --source "$UNDERLAY_SUBNET" --destination "$subnet" --jump ACCEPT
  forward --source "$subnet" --destination "$UNDERLAY_SUBNET" --jump ACCEPT
  forward --in-interface "$bridge" --out-interface "$bridge" --jump ACCEPT
  forward --destination "$SERVICE_SUBNET" --jump REJECT
}

forward() {
  iptables --check DOCKER-USER "$@" 2>/dev/null || iptables --insert DOCKER-USER "$@"
}

# The network is internal: docker then gives nodes no default route over it, so
# a node's own traffic stays on eth0 whatever the networks are called.
create_underlay_network() {
  docker network inspect "$UNDERLAY_NETWORK" >/dev/null 2>&1 && return
  docker network create --internal --subnet "$UNDERLAY_SUBNET" --gateway "$UNDERLAY_GATEWAY" \
    --ip-range "$UNDERLAY_NODE_RANGE" "$UNDERLAY_NETWORK"
}

# connect_node NODE connects NODE to the underlay and names the interface ens192. After a restart of the node,
# the interface has docker's default name again.
connect_node() {
  local node=$1 address interface
  address=$(underlay_address "$node")
  if [[ -z $address ]]; then
    docker network connect "$UNDERLAY_NETWORK" "$node"
    address=$(underlay_address "$node")
  fi
  interface=$(interface_with "$node" "$address")
  [[ $interface == "$UNDERLAY_INTERFACE" ]] && return
  docker exec "$node" sh -euc "
    ip link set $interface down
    ip link set $interface name $UNDERLAY_INTERFACE
    ip link set $UNDERLAY_INTERFACE up"
}

underlay_address() {
  docker inspect --format "{{with index .NetworkSettings.Networks \"$UNDERLAY_NETWORK\"}}{{.IPAddress}}{{end}}" "$1"
}

interface_with() {
  docker exec "$1" ip -json address show |
    jq -er --arg address "$2" '.[] | select(any(.addr_info[]; .local == $address)) | .ifname'
}

# A stopped node leaves the network before it starts again: kind's entrypoint
# looks up the node's own name to find its address, and with two networks it
# may find the wrong one.
disconnect_node() {
  docker network disconnect --force "$UNDERLAY_NETWORK" "$1" 2>/dev/null || true
}

remove_underlay_network() {
  docker network rm "$UNDERLAY_NETWORK" >/dev/null 2>&1 || true
}
