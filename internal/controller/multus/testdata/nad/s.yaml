apiVersion: spiderpool.spidernet.io/v2beta1
kind: SpiderMultusConfig
metadata:
  name: s
  namespace: kube-system
spec:
  cniType: sriov
  sriov:
    resourceName: spidernet.io/sriov1
    vlanID: 100
    rdmaIsolation: true
    mtu: 8000
