name: renamed
annotations:
  multus.spidernet.io/cr-name: "renamed"
config: '{"cniVersion":"0.3.1","name":"renamed","plugins":[{"type":"ipvlan","master":"ens192","mtu":0,"ipam":{"type":"spiderpool"}}]}'
