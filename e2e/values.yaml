# Holdfast as demo and scenarios install it on the kind cluster, see kind/.

image:
  repository: holdfast
  tag: dev

# Nobody works on this cluster while an upgrade goes on, and with all agents
# away at once it is a harder test.
spiderpoolAgent:
  maxUnavailable: 100%
  # The nodes have an address on the underlay, and a strict rp_filter.
  tuneSysctlConfig: true

# Pods that name no network, CoreDNS among them, get a point-to-point link to
# their node and an address of the default pool. Multus delegates to it.
cni:
  install: true
  type: ptp

clusterDefaultPool:
  installIPv4IPPool: true
  ipv4IPPoolName: default-v4-ippool
  ipv4Subnet: 10.244.0.0/16
  ipv4IPRanges:
    - 10.244.0.16-10.244.255.239
  ipv4Gateway: 10.244.0.1

multus:
  multusCNI:
    install: true
  # kind/up loads it into the nodes under this name.
  image:
    repository: holdfast-multus
    tag: v4.3.0
