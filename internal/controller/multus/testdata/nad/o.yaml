apiVersion: spiderpool.spidernet.io/v2beta1
kind: SpiderMultusConfig
metadata:
  name: o
  namespace: kube-system
spec:
  cniType: ovs
  ovs:
    bridge: br1
    trunk: [{minID: 42, maxID: 50}]
