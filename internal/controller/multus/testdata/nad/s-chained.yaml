# The order of all that can be chained.
apiVersion: spiderpool.spidernet.io/v2beta1
kind: SpiderMultusConfig
metadata:
  name: s-chained
  namespace: kube-system
spec:
  cniType: sriov
  chainCNIJsonData: ['{"type":"sbr"}']
  sriov:
    resourceName: spidernet.io/sriov1
    rdmaIsolation: true
    mtu: 1400
