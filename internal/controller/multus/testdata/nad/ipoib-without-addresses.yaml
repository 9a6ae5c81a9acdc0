apiVersion: spiderpool.spidernet.io/v2beta1
kind: SpiderMultusConfig
metadata:
  name: ipoib-without-addresses
  namespace: kube-system
spec:
  cniType: ipoib
  disableIPAM: true
  enableCoordinator: false
  ipoib:
    master: ib0
