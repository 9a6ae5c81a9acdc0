apiVersion: spiderpool.spidernet.io/v2beta1
kind: SpiderMultusConfig
metadata:
  name: annotated
  namespace: kube-system
  annotations:
    multus.spidernet.io/cr-name: "nad"
    multus.spidernet.io/cni-version: "1.0.0"
    cni.spidernet.io/cniconfig-name: "net"
    team: "storage"
spec:
  cniType: macvlan
  enableCoordinator: false
  macvlan:
    master: [ens192]
