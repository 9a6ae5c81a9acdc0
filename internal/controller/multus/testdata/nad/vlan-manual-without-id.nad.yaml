name: vlan-manual-without-id
config: '{"cniVersion":"0.3.1","name":"vlan-manual-without-id","plugins":[{"type":"ifacer","mainPlugin":{"type":"vlan","master":"ens192","vlanMode":"manual","vlanId":0,"mtu":0}},{"type":"vlan","master":"ens192","vlanMode":"manual","vlanId":0,"mtu":0}]}'
