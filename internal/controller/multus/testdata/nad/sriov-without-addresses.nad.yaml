name: sriov-without-addresses
annotations:
  k8s.v1.cni.cncf.io/resourceName: "spidernet.io/sriov2"
config: '{"cniVersion":"0.3.1","name":"sriov-without-addresses","plugins":[{"vlan":0,"min_tx_rate":0,"max_tx_rate":0,"type":"sriov"},{"type":"ifacer","mainPlugin":{"vlan":0,"min_tx_rate":0,"max_tx_rate":0,"type":"sriov"}},{"type":"rdma"},{"txQueueLen":0,"tunePodRoutes":true,"mode":"auto","type":"coordinator","capabilities":{"portMappings":true}}]}'
