apiVersion: spiderpool.spidernet.io/v2beta1
kind: SpiderMultusConfig
metadata:
  name: bridge
  namespace: kube-system
spec:
  cniType: bridge
  allowPersistentIPs: true
  bridge: {name: br0, vlanID: 120, mtu: 9000, ippools: {ipv4: [machines]}}
