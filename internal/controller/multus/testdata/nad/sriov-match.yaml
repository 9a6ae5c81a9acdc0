apiVersion: spiderpool.spidernet.io/v2beta1
kind: SpiderMultusConfig
metadata:
  name: sriov-match
  namespace: kube-system
spec:
  cniType: sriov
  enableCoordinator: false
  sriov:
    resourceName: spidernet.io/sriov2
    minTxRateMbps: 10
    maxTxRateMbps: 1000
    ippools:
      ipv4: [p4a, "p4*"]
      matchMasterSubnet: true
