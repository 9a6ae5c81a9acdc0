apiVersion: spiderpool.spidernet.io/v2beta1
kind: SpiderMultusConfig
metadata:
  name: ovs-device
  namespace: kube-system
spec:
  cniType: ovs
  enableCoordinator: false
  ovs:
    bridge: br1
    vlan: 7
    deviceID: "0000:03:00.0"
    trunk: [{id: 19}, {minID: 42, maxID: 50}]
