apiVersion: spiderpool.spidernet.io/v2beta1
kind: SpiderMultusConfig
metadata:
  name: single
  namespace: kube-system
spec:
  cniType: macvlan
  singlePlugin: true
  macvlan: {master: [e1]}
