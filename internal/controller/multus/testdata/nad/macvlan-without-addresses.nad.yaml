name: macvlan-without-addresses
config: '{"cniVersion":"0.3.1","name":"macvlan-without-addresses","plugins":[{"type":"macvlan","master":"ens192","mode":"bridge","mtu":0},{"type":"ifacer","mainPlugin":{"type":"macvlan","master":"ens192","mode":"bridge","mtu":0}},{"txQueueLen":0,"tunePodRoutes":true,"mode":"auto","type":"coordinator","capabilities":{"portMappings":true}}]}'
