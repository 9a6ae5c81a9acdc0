name: ib
annotations:
  k8s.v1.cni.cncf.io/resourceName: "spidernet.io/ib1"
config: '{"cniVersion":"0.3.1","name":"ib","plugins":[{"type":"ib-sriov","pkey":"","link_state":"enable","rdmaIsolation":true,"ibKubernetesEnabled":false,"ipam":{"type":"spiderpool","announce":false}},{"txQueueLen":0,"tunePodRoutes":true,"mode":"auto","type":"coordinator","capabilities":{"portMappings":true}}]}'
