name: ipvlan-bond
config: '{"cniVersion":"0.3.1","name":"ipvlan-bond","plugins":[{"type":"ifacer","interfaces":["e1","e2"],"bond":{"name":"bond0","mode":4,"options":"miimon=100;xmit_hash_policy=layer3+4"},"mainPlugin":{"type":"ipvlan","master":"bond0","mtu":9000,"ipam":{"type":"spiderpool"}}},{"type":"ipvlan","master":"bond0","mtu":9000,"ipam":{"type":"spiderpool"}}]}'
