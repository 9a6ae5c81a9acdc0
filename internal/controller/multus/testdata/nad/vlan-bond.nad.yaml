name: vlan-bond
config: '{"cniVersion":"0.3.1","name":"vlan-bond","plugins":[{"type":"ifacer","interfaces":["e1","e2"],"bond":{"name":"bond0","mode":1,"options":"primary=e1"},"mainPlugin":{"type":"vlan","master":"bond0","vlanMode":"manual","vlanId":7,"mtu":0,"ipam":{"type":"spiderpool"}}},{"type":"vlan","master":"bond0","vlanMode":"manual","vlanId":7,"mtu":0,"ipam":{"type":"spiderpool"}}]}'
