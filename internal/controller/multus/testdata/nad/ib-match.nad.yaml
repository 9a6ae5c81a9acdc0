name: ib-match
annotations:
  k8s.v1.cni.cncf.io/resourceName: "spidernet.io/ib1"
config: '{"cniVersion":"0.3.1","name":"ib-match","plugins":[{"type":"ib-sriov","pkey":"","link_state":"enable","rdmaIsolation":true,"ibKubernetesEnabled":false,"ipam":{"type":"spiderpool","default_ipv4_ippool":["rail-*"],"match_master_subnet":true}}]}'
