name: macvlan-ens192
config: '{"cniVersion":"0.3.1","name":"macvlan-ens192","plugins":[{"type":"macvlan","master":"ens192","mode":"bridge","mtu":0,"ipam":{"type":"spiderpool","announce":false,"coordinator_is_next":true}},{"txQueueLen":0,"tunePodRoutes":true,"mode":"auto","type":"coordinator","capabilities":{"portMappings":true}}]}'
