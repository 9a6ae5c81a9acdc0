apiVersion: spiderpool.spidernet.io/v2beta1
kind: SpiderMultusConfig
metadata:
  name: sriov-without-addresses
  namespace: kube-system
spec:
  cniType: sriov
  disableIPAM: true
  sriov:
    resourceName: spidernet.io/sriov2
    rdmaIsolation: true
    ippools: {matchMasterSubnet: true}
