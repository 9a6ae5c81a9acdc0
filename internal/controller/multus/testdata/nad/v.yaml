apiVersion: spiderpool.spidernet.io/v2beta1
kind: SpiderMultusConfig
metadata:
  name: v
  namespace: kube-system
spec:
  cniType: vlan
  vlan:
    master: [ens192]
    vlanID: 100
