name: i
config: '{"cniVersion":"0.3.1","name":"i","plugins":[{"type":"ipvlan","master":"ens192","mtu":0,"ipam":{"type":"spiderpool","announce":false}},{"txQueueLen":0,"tunePodRoutes":true,"mode":"auto","type":"coordinator","capabilities":{"portMappings":true}}]}'
