name: cni-version
annotations:
  multus.spidernet.io/cni-version: "0.4.0"
config: '{"cniVersion":"0.4.0","name":"cni-version","plugins":[{"vlan":0,"type":"ovs","bridge":"br1","ipam":{"type":"spiderpool"}}]}'
