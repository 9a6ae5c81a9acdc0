apiVersion: spiderpool.spidernet.io/v2beta1
kind: SpiderMultusConfig
metadata:
  name: cniconfig-name
  namespace: kube-system
  annotations:
    cni.spidernet.io/cniconfig-name: "net"
spec:
  cniType: ipoib
  enableCoordinator: false
  ipoib: {master: ib0}
