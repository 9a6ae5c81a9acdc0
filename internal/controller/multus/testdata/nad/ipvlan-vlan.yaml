apiVersion: spiderpool.spidernet.io/v2beta1
kind: SpiderMultusConfig
metadata:
  name: ipvlan-vlan
  namespace: kube-system
spec:
  cniType: ipvlan
  ipvlan:
    master: [ens192]
    vlanID: 4094
