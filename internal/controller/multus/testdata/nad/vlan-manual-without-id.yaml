apiVersion: spiderpool.spidernet.io/v2beta1
kind: SpiderMultusConfig
metadata:
  name: vlan-manual-without-id
  namespace: kube-system
spec:
  cniType: vlan
  disableIPAM: true
  enableCoordinator: false
  vlan:
    master: [ens192]
