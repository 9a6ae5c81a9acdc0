# Each rack has its own subnet. A pod gets an address of its node's rack, and then stays in that rack.
# Label the nodes first: kubectl label node NODE rack=a
apiVersion: spiderpool.spidernet.io/v2beta1
kind: SpiderIPPool
metadata: {name: rack-a}
spec:
  subnet: 10.7.1.0/24                  # replace: the rack's subnet,
  gateway: 10.7.1.1                    # its router,
  ips: [10.7.1.16-10.7.1.31]           # and addresses that nothing else uses
  nodeAffinity: {matchLabels: {rack: a}}
---
apiVersion: spiderpool.spidernet.io/v2beta1
kind: SpiderIPPool
metadata: {name: rack-b}
spec:
  subnet: 10.7.2.0/24                  # replace: the same for the second rack
  gateway: 10.7.2.1
  ips: [10.7.2.16-10.7.2.31]
  nodeAffinity: {matchLabels: {rack: b}}
---
apiVersion: spiderpool.spidernet.io/v2beta1
kind: SpiderMultusConfig
metadata: {name: racks, namespace: kube-system}
spec:
  cniType: macvlan
  macvlan:
    master: [ens192]                   # replace: the nodes' interface to their rack
    ippools: {ipv4: [rack-a, rack-b]}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: store}
spec:
  replicas: 2
  serviceName: store
  selector: {matchLabels: {app: store}}
  template:
    metadata:
      labels: {app: store}
      annotations:
        v1.multus-cni.io/default-network: kube-system/racks
        holdfast.dev/node-affinity: required   # without it, a pod may move to another rack, and gets another address there
    spec:
      containers: [{name: store, image: nginx, imagePullPolicy: IfNotPresent}]
