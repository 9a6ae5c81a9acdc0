name: coordinator-some
config: '{"cniVersion":"0.3.1","name":"coordinator-some","plugins":[{"type":"macvlan","master":"ens192","mode":"bridge","mtu":0,"ipam":{"type":"spiderpool"}},{"txQueueLen":0,"tunePodRoutes":true,"podRPFilter":1,"mode":"disabled","type":"coordinator","capabilities":{"portMappings":true}}]}'
