name: o
config: '{"cniVersion":"0.3.1","name":"o","plugins":[{"vlan":0,"type":"ovs","bridge":"br1","ipam":{"type":"spiderpool","announce":false},"trunk":[{"minID":42,"maxID":50}]},{"txQueueLen":0,"tunePodRoutes":true,"mode":"auto","type":"coordinator","capabilities":{"portMappings":true}}]}'
