apiVersion: spiderpool.spidernet.io/v2beta1
kind: SpiderMultusConfig
metadata:
  name: m100
  namespace: kube-system
spec:
  cniType: macvlan
  enableCoordinator: false
  macvlan:
    master: [ens192]
    vlanID: 100
    ippools:
      ipv4: [p4]
      ipv6: [p6]
