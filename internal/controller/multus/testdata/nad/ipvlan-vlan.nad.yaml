name: ipvlan-vlan
config: '{"cniVersion":"0.3.1","name":"ipvlan-vlan","plugins":[{"vlanID":4094,"type":"ifacer","interfaces":["ens192"],"mainPlugin":{"type":"ipvlan","master":"ens192.4094","mtu":0}},{"type":"ipvlan","master":"ens192.4094","mtu":0},{"txQueueLen":0,"tunePodRoutes":true,"mode":"auto","type":"coordinator","capabilities":{"portMappings":true}}]}'
