name: nad
annotations:
  multus.spidernet.io/cr-name: "nad"
  multus.spidernet.io/cni-version: "1.0.0"
  cni.spidernet.io/cniconfig-name: "net"
  team: "storage"
config: '{"cniVersion":"1.0.0","name":"net","plugins":[{"type":"macvlan","master":"ens192","mode":"bridge","mtu":0,"ipam":{"type":"spiderpool"}}]}'
