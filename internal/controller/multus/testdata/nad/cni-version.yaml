apiVersion: spiderpool.spidernet.io/v2beta1
kind: SpiderMultusConfig
metadata:
  name: cni-version
  namespace: kube-system
  annotations:
    multus.spidernet.io/cni-version: "0.4.0"
spec:
  cniType: ovs
  enableCoordinator: false
  ovs: {bridge: br1}
