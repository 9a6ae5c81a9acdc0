apiVersion: spiderpool.spidernet.io/v2beta1
kind: SpiderMultusConfig
metadata:
  name: coordinator-defaults
  namespace: kube-system
spec:
  cniType: macvlan
  macvlan:
    master: [ens192]
  coordinator: {podCIDRType: none}
