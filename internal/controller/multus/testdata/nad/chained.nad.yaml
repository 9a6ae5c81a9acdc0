name: chained
config: '{"cniVersion":"0.3.1","name":"chained","plugins":[{"type":"macvlan","master":"ens192","mode":"bridge","mtu":0,"ipam":{"type":"spiderpool","announce":false}},{"type":"tuning","sysctl":{"net.core.somaxconn":"500"},"note":"<&>"},{"type":"sbr"},{"txQueueLen":0,"tunePodRoutes":true,"mode":"auto","type":"coordinator","capabilities":{"portMappings":true}}]}'
