name: vlan-auto
config: '{"cniVersion":"0.3.1","name":"vlan-auto","plugins":[{"type":"vlan","master":"ens192","vlanMode":"auto","mtu":1400,"ipam":{"type":"spiderpool"}}]}'
