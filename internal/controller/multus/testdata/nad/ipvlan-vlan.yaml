apiVersion: spiderpool.spidernet.io/v2beta1
kind: SpiderMultusConfig
metadata:
  name: ipvlan-vlan
  namespace: kube-system
spec:
  cniType: ipvlan
  disableIPAM: true
  ipvlan:
    master: [ens192]
    vlanID: 4094
