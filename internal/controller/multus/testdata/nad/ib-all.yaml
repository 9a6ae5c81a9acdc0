apiVersion: spiderpool.spidernet.io/v2beta1
kind: SpiderMultusConfig
metadata:
  name: ib-all
  namespace: kube-system
spec:
  cniType: ib-sriov
  enableCoordinator: false
  ibsriov:
    resourceName: spidernet.io/ib2
    pkey: "0x8001"
    linkState: auto
    rdmaIsolation: false
    enableIbKubernetes: true
    ippools: {ipv6: [p6]}
