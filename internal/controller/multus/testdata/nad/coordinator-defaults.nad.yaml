name: coordinator-defaults
config: '{"cniVersion":"0.3.1","name":"coordinator-defaults","plugins":[{"type":"macvlan","master":"ens192","mode":"bridge","mtu":0,"ipam":{"type":"spiderpool","announce":false,"coordinator_is_next":true}},{"txQueueLen":0,"tunePodRoutes":true,"podRPFilter":0,"mode":"auto","type":"coordinator","capabilities":{"portMappings":true}}]}'
