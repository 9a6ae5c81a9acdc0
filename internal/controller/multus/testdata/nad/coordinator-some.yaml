# podRPFilter counts without podCIDRType, unless it is 0.
apiVersion: spiderpool.spidernet.io/v2beta1
kind: SpiderMultusConfig
metadata:
  name: coordinator-some
  namespace: kube-system
spec:
  cniType: macvlan
  macvlan:
    master: [ens192]
  coordinator:
    mode: disabled
    podRPFilter: 1
    hijackCIDR: []
