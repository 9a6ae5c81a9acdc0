# A StatefulSet and a bare pod with addresses that you choose.
apiVersion: spiderpool.spidernet.io/v2beta1
kind: SpiderIPPool
metadata: {name: static}
spec:
  subnet: 10.6.0.0/16                  # replace: your LAN's subnet,
  gateway: 10.6.0.1                    # its router,
  ips: [10.6.172.1-10.6.172.10]        # and addresses that nothing else uses
---
apiVersion: spiderpool.spidernet.io/v2beta1
kind: SpiderMultusConfig
metadata: {name: static, namespace: kube-system}
spec:
  cniType: macvlan
  macvlan:
    master: [ens192]                   # replace: the nodes' interface in that LAN
    ippools: {ipv4: [static]}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: broker}
spec:
  replicas: 2
  serviceName: broker
  selector: {matchLabels: {app: broker}}
  template:
    metadata:
      labels: {app: broker}
      annotations:
        v1.multus-cni.io/default-network: kube-system/static
        holdfast.dev/addresses: '{"eth0": ["10.6.172.1", "10.6.172.2"]}'   # replace: those of broker-0 and broker-1
    spec:
      containers: [{name: broker, image: nginx, imagePullPolicy: IfNotPresent}]
---
apiVersion: v1
kind: Pod
metadata:
  name: licence
  labels: {app: licence}
  annotations:
    v1.multus-cni.io/default-network: kube-system/static
    holdfast.dev/addresses: '{"eth0": ["10.6.172.9"]}'   # replace: another address of the pool
spec:
  containers: [{name: licence, image: nginx, imagePullPolicy: IfNotPresent}]
