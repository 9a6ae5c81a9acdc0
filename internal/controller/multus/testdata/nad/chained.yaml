apiVersion: spiderpool.spidernet.io/v2beta1
kind: SpiderMultusConfig
metadata:
  name: chained
  namespace: kube-system
spec:
  cniType: macvlan
  chainCNIJsonData:
    - '{ "type": "tuning", "sysctl": {"net.core.somaxconn": "500"}, "note": "<&>" }'
    - '{"type":"sbr"}'
  macvlan:
    master: [ens192]
