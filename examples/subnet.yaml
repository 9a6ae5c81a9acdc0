# A range from which each application gets a pool of its own, here in a VLAN.
apiVersion: spiderpool.spidernet.io/v2beta1
kind: SpiderSubnet
metadata: {name: servers}
spec:
  subnet: 10.78.0.0/24                 # replace: the VLAN's subnet,
  gateway: 10.78.0.1                   # its router,
  ips: [10.78.0.11-10.78.0.200]        # and addresses that nothing else uses
---
apiVersion: spiderpool.spidernet.io/v2beta1
kind: SpiderMultusConfig
metadata: {name: servers, namespace: kube-system}
spec:
  cniType: macvlan
  macvlan:
    master: [ens192]                   # replace: an interface of your nodes,
    vlanID: 78                         # and the VLAN on it, or 0 for none
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  replicas: 2
  selector: {matchLabels: {app: web}}
  template:
    metadata:
      labels: {app: web}
      annotations:
        v1.multus-cni.io/default-network: kube-system/servers
        ipam.spidernet.io/subnet: '{"ipv4": ["servers"]}'
    spec:
      containers: [{name: web, image: nginx, imagePullPolicy: IfNotPresent}]
