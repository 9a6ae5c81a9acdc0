# VLAN 0 is none, and one interface needs no bond.
apiVersion: spiderpool.spidernet.io/v2beta1
kind: SpiderMultusConfig
metadata:
  name: macvlan-vlan-0
  namespace: kube-system
spec:
  cniType: macvlan
  enableCoordinator: false
  macvlan:
    master: [ens192]
    vlanID: 0
    mtu: 9000
    bond: {name: bond0, mode: 1}
