apiVersion: spiderpool.spidernet.io/v2beta1
kind: SpiderMultusConfig
metadata:
  name: ipvlan-bond
  namespace: kube-system
spec:
  cniType: ipvlan
  enableCoordinator: false
  ipvlan:
    master: [e1, e2]
    mtu: 9000
    bond: {name: bond0, mode: 4, options: "miimon=100;xmit_hash_policy=layer3+4"}
