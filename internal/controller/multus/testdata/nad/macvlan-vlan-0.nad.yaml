name: macvlan-vlan-0
config: '{"cniVersion":"0.3.1","name":"macvlan-vlan-0","plugins":[{"type":"macvlan","master":"ens192","mode":"bridge","mtu":9000,"ipam":{"type":"spiderpool"}}]}'
