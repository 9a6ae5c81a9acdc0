apiVersion: spiderpool.spidernet.io/v2beta1
kind: SpiderMultusConfig
metadata:
  name: cr-name
  namespace: kube-system
  annotations:
    multus.spidernet.io/cr-name: "renamed"
spec:
  cniType: ipvlan
  enableCoordinator: false
  ipvlan:
    master: [ens192]
