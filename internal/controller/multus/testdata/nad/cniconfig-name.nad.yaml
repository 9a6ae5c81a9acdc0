name: cniconfig-name
annotations:
  cni.spidernet.io/cniconfig-name: "net"
config: '{"cniVersion":"0.3.1","name":"net","plugins":[{"type":"ipoib","master":"ib0","ipam":{"type":"spiderpool"}}]}'
