name: ipoib
config: '{"cniVersion":"0.3.1","name":"ipoib","plugins":[{"type":"ipoib","master":"ib0","ipam":{"type":"spiderpool","default_ipv4_ippool":["p4"],"announce":false}},{"txQueueLen":0,"tunePodRoutes":true,"mode":"auto","type":"coordinator","capabilities":{"portMappings":true}}]}'
