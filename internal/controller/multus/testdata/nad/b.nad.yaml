name: b
config: '{"cniVersion":"0.3.1","name":"b","plugins":[{"vlanID":100,"type":"ifacer","interfaces":["e1","e2"],"bond":{"name":"bond0","mode":1,"options":""}},{"type":"macvlan","master":"bond0.100","mode":"bridge","mtu":0,"ipam":{"type":"spiderpool"}},{"txQueueLen":0,"tunePodRoutes":true,"mode":"auto","type":"coordinator","capabilities":{"portMappings":true}}]}'
