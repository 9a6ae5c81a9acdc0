# hostRuleTable is one for the node, and never that of a network.
apiVersion: spiderpool.spidernet.io/v2beta1
kind: SpiderMultusConfig
metadata:
  name: coordinator
  namespace: kube-system
spec:
  cniType: macvlan
  macvlan:
    master: [ens192]
  coordinator:
    mode: underlay
    podCIDRType: cluster
    tunePodRoutes: false
    txQueueLen: 10
    hostRuleTable: 600
    podRPFilter: 2
    hijackCIDR: [169.254.0.0/16, 10.9.0.1, "fd00::1"]
    policyRoutes: [{dst: 10.7.0.0/16, gw: 10.6.0.2}]
    podDefaultRouteNIC: eth0
    podMACPrefix: "0a:1b"
    vethLinkAddress: 169.254.100.1
    vethMTU: 1400
