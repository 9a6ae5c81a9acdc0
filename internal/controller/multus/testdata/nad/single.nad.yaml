name: single
config: '{"cniVersion":"0.3.1","name":"single","type":"macvlan","master":"e1","mode":"bridge","mtu":0,"ipam":{"type":"spiderpool"}}'
