name: ib-all
annotations:
  k8s.v1.cni.cncf.io/resourceName: "spidernet.io/ib2"
config: '{"cniVersion":"0.3.1","name":"ib-all","plugins":[{"type":"ib-sriov","pkey":"0x8001","link_state":"auto","rdmaIsolation":false,"ibKubernetesEnabled":true,"ipam":{"type":"spiderpool","default_ipv6_ippool":["p6"]}}]}'
