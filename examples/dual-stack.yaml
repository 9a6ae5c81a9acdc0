# A StatefulSet whose pods keep an IPv4 and an IPv6 address.
apiVersion: spiderpool.spidernet.io/v2beta1
kind: SpiderIPPool
metadata: {name: dual-v4}
spec:
  subnet: 10.6.0.0/16                  # replace: your LAN's subnet,
  gateway: 10.6.0.1                    # its router,
  ips: [10.6.173.1-10.6.173.10]        # and addresses that nothing else uses
---
apiVersion: spiderpool.spidernet.io/v2beta1
kind: SpiderIPPool
metadata: {name: dual-v6}
spec:
  subnet: fd00:173::/64                # replace: the same for IPv6
  gateway: fd00:173::1
  ips: ["fd00:173::10-fd00:173::1f"]
---
apiVersion: spiderpool.spidernet.io/v2beta1
kind: SpiderMultusConfig
metadata: {name: dual, namespace: kube-system}
spec:
  cniType: macvlan
  macvlan:
    master: [ens192]                   # replace: the nodes' interface in that LAN
    ippools: {ipv4: [dual-v4], ipv6: [dual-v6]}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: mail}
spec:
  replicas: 2
  serviceName: mail
  selector: {matchLabels: {app: mail}}
  template:
    metadata:
      labels: {app: mail}
      annotations:
        v1.multus-cni.io/default-network: kube-system/dual
    spec:
      containers: [{name: mail, image: nginx, imagePullPolicy: IfNotPresent}]
