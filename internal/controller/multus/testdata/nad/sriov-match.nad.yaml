name: sriov-match
annotations:
  k8s.v1.cni.cncf.io/resourceName: "spidernet.io/sriov2"
config: '{"cniVersion":"0.3.1","name":"sriov-match","plugins":[{"vlan":0,"min_tx_rate":10,"max_tx_rate":1000,"type":"sriov","ipam":{"type":"spiderpool","default_ipv4_ippool":["p4a","p4*"],"match_master_subnet":true}}]}'
