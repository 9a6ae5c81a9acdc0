apiVersion: spiderpool.spidernet.io/v2beta1
kind: SpiderMultusConfig
metadata:
  name: vlan-auto
  namespace: kube-system
spec:
  cniType: vlan
  enableCoordinator: false
  vlan:
    master: [ens192]
    vlanMode: auto
    mtu: 1400
