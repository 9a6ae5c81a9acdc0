apiVersion: spiderpool.spidernet.io/v2beta1
kind: SpiderMultusConfig
metadata:
  name: macvlan-without-addresses
  namespace: kube-system
spec:
  cniType: macvlan
  disableIPAM: true
  macvlan:
    master: [ens192]
    ippools: {ipv4: [p4]}
