apiVersion: spiderpool.spidernet.io/v2beta1
kind: SpiderMultusConfig
metadata:
  name: i
  namespace: kube-system
spec:
  cniType: ipvlan
  ipvlan:
    master: [ens192]
