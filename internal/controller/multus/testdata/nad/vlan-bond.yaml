# The plugin vlan makes the VLAN itself.
apiVersion: spiderpool.spidernet.io/v2beta1
kind: SpiderMultusConfig
metadata:
  name: vlan-bond
  namespace: kube-system
spec:
  cniType: vlan
  enableCoordinator: false
  vlan:
    master: [e1, e2]
    vlanMode: manual
    vlanID: 7
    bond: {name: bond0, mode: 1, options: primary=e1}
