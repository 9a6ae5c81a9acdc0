# A StatefulSet with an SR-IOV virtual function as net1.
# The nodes need virtual functions, the SR-IOV device plugin, and the CNI plugin sriov. Holdfast installs none of these.
apiVersion: spiderpool.spidernet.io/v2beta1
kind: SpiderIPPool
metadata: {name: sriov}
spec:
  subnet: 10.9.0.0/24                  # replace: the subnet of the NICs,
  ips: [10.9.0.10-10.9.0.99]           # and addresses that nothing else uses
---
apiVersion: spiderpool.spidernet.io/v2beta1
kind: SpiderMultusConfig
metadata: {name: sriov}
spec:
  cniType: sriov
  sriov:
    resourceName: example.org/sriov    # replace, here and below: the device plugin's resource in `kubectl describe node`
    ippools: {ipv4: [sriov]}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: feed}
spec:
  replicas: 2
  serviceName: feed
  selector: {matchLabels: {app: feed}}
  template:
    metadata:
      labels: {app: feed}
      annotations:
        k8s.v1.cni.cncf.io/networks: sriov
    spec:
      containers:
        - name: feed
          image: nginx
          imagePullPolicy: IfNotPresent
          resources: {limits: {example.org/sriov: 1}}   # one virtual function for each interface
