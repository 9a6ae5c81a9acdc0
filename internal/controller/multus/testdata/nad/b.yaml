apiVersion: spiderpool.spidernet.io/v2beta1
kind: SpiderMultusConfig
metadata:
  name: b
  namespace: kube-system
spec:
  cniType: macvlan
  macvlan:
    master: [e1, e2]
    vlanID: 100
    bond: {name: bond0, mode: 1}
