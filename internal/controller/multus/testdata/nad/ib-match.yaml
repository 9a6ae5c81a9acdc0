apiVersion: spiderpool.spidernet.io/v2beta1
kind: SpiderMultusConfig
metadata:
  name: ib-match
  namespace: kube-system
spec:
  cniType: ib-sriov
  enableCoordinator: false
  ibsriov:
    resourceName: spidernet.io/ib1
    ippools: {ipv4: ["rail-*"], matchMasterSubnet: true}
