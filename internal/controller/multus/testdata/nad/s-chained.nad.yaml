name: s-chained
annotations:
  k8s.v1.cni.cncf.io/resourceName: "spidernet.io/sriov1"
config: '{"cniVersion":"0.3.1","name":"s-chained","plugins":[{"vlan":0,"min_tx_rate":0,"max_tx_rate":0,"type":"sriov","ipam":{"type":"spiderpool","announce":false}},{"type":"rdma"},{"type":"sbr"},{"txQueueLen":0,"tunePodRoutes":true,"mode":"auto","type":"coordinator","capabilities":{"portMappings":true}},{"type":"tuning","mtu":1400}]}'
