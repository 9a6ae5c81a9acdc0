# Subnets and automatic pools with the fields that Spiderpool 1.2's package subnetmanager writes. They are
# made up, and not taken from a cluster. The Deployment "left" is deleted, and Proxy is an operator's kind.
apiVersion: spiderpool.spidernet.io/v2beta1
kind: SpiderSubnet
metadata:
  name: v4
  uid: 11111111-0000-4000-8000-000000000004
  finalizers: [spiderpool.spidernet.io]
  labels: {ipam.spidernet.io/subnet-cidr: 10-6-0-0-16}
spec:
  ipVersion: 4
  subnet: 10.6.0.0/16
  ips: ["10.6.1.1-10.6.1.20"]
  gateway: 10.6.0.1
  routes: [{dst: 10.7.0.0/16, gw: 10.6.0.2}]
status:
  allocatedIPCount: 8
  controlledIPPools: '{"auto4-edge-eth0-0a1b2":{"ips":["10.6.1.7-10.6.1.8"],"application":"example.com_v1_Proxy_default_edge"},"auto4-left-eth0-7e8f9":{"ips":["10.6.1.6"],"application":"apps_v1_Deployment_default_left"},"auto4-queue-eth0-4c5d6":{"ips":["10.6.1.3-10.6.1.5"],"application":"apps_v1_StatefulSet_default_queue"},"auto4-shop-eth0-9a2b3":{"ips":["10.6.1.1-10.6.1.2"],"application":"apps_v1_Deployment_default_shop"}}'
  totalIPCount: 20
---
apiVersion: spiderpool.spidernet.io/v2beta1
kind: SpiderSubnet
metadata:
  name: v6
  uid: 11111111-0000-4000-8000-000000000006
  finalizers: [spiderpool.spidernet.io]
  labels: {ipam.spidernet.io/subnet-cidr: fd00-6---112}
spec:
  ipVersion: 6
  subnet: fd00:6::/112
  ips: ["fd00:6::1-fd00:6::14"]
status:
  allocatedIPCount: 2
  controlledIPPools: '{"auto6-shop-eth0-9a2b3":{"ips":["fd00:6::1-fd00:6::2"],"application":"apps_v1_Deployment_default_shop"}}'
  totalIPCount: 20
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: shop, namespace: default, uid: 22222222-0000-4000-8000-9a2b30000001}
spec:
  replicas: 2
  selector: {matchLabels: {app: shop}}
  template:
    metadata:
      annotations: {ipam.spidernet.io/subnet: '{"ipv4":["v4"],"ipv6":["v6"]}'}
      labels: {app: shop}
    spec: {containers: [{name: c, image: nginx}]}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: queue, namespace: default, uid: 22222222-0000-4000-8000-4c5d60000002}
spec:
  replicas: 2
  selector: {matchLabels: {app: queue}}
  template:
    metadata:
      annotations: {ipam.spidernet.io/subnet: '{"ipv4":["v4"]}', ipam.spidernet.io/ippool-ip-number: "3"}
      labels: {app: queue}
    spec: {containers: [{name: c, image: nginx}]}
---
apiVersion: example.com/v1
kind: Proxy
metadata: {name: edge, namespace: default, uid: 22222222-0000-4000-8000-0a1b20000004}
spec:
  pods:
    annotations: {ipam.spidernet.io/subnet: '{"ipv4":["v4"]}', ipam.spidernet.io/ippool-ip-number: "2"}
---
apiVersion: v1
kind: Pod
metadata:
  name: shop-85b6988c4f-gxz55
  namespace: default
  annotations: {ipam.spidernet.io/subnet: '{"ipv4":["v4"],"ipv6":["v6"]}'}
  labels: {app: shop, pod-template-hash: 85b6988c4f}
  ownerReferences: [{apiVersion: apps/v1, kind: ReplicaSet, name: shop-85b6988c4f, uid: replicaset, controller: true}]
spec: {nodeName: spider-worker, containers: [{name: c, image: nginx}]}
status: {phase: Running, podIP: 10.6.1.2, podIPs: [{ip: "10.6.1.2"}, {ip: "fd00:6::2"}]}
---
apiVersion: v1
kind: Pod
metadata:
  name: queue-0
  namespace: default
  annotations: {ipam.spidernet.io/subnet: '{"ipv4":["v4"]}', ipam.spidernet.io/ippool-ip-number: "3"}
  labels: {app: queue}
  ownerReferences: [{apiVersion: apps/v1, kind: StatefulSet, name: queue, uid: 22222222-0000-4000-8000-4c5d60000002, controller: true}]
spec: {nodeName: spider-worker, containers: [{name: c, image: nginx}]}
status: {phase: Running, podIP: 10.6.1.3, podIPs: [{ip: "10.6.1.3"}]}
---
apiVersion: v1
kind: Pod
metadata:
  name: edge-x7k2p
  namespace: default
  annotations: {ipam.spidernet.io/subnet: '{"ipv4":["v4"]}', ipam.spidernet.io/ippool-ip-number: "2"}
  labels: {app: edge}
  ownerReferences: [{apiVersion: example.com/v1, kind: Proxy, name: edge, uid: 22222222-0000-4000-8000-0a1b20000004, controller: true}]
spec: {nodeName: spider-worker, containers: [{name: c, image: nginx}]}
status: {phase: Running, podIP: 10.6.1.8, podIPs: [{ip: "10.6.1.8"}]}
---
apiVersion: spiderpool.spidernet.io/v2beta1
kind: SpiderIPPool
metadata:
  name: auto4-shop-eth0-9a2b3
  annotations: {ipam.spidernet.io/ippool-ip-number: "+0"}
  finalizers: [spiderpool.spidernet.io]
  labels:
    ipam.spidernet.io/interface: eth0
    ipam.spidernet.io/ip-version: IPv4
    ipam.spidernet.io/ippool-cidr: 10-6-0-0-16
    ipam.spidernet.io/ippool-reclaim: "true"
    ipam.spidernet.io/owner-application-gv: apps_v1
    ipam.spidernet.io/owner-application-kind: Deployment
    ipam.spidernet.io/owner-application-name: shop
    ipam.spidernet.io/owner-application-namespace: default
    ipam.spidernet.io/owner-application-uid: 22222222-0000-4000-8000-9a2b30000001
    ipam.spidernet.io/owner-spider-subnet: v4
  ownerReferences:
  - {apiVersion: spiderpool.spidernet.io/v2beta1, kind: SpiderSubnet, name: v4, uid: 11111111-0000-4000-8000-000000000004, controller: true, blockOwnerDeletion: true}
spec:
  ipVersion: 4
  subnet: 10.6.0.0/16
  ips: ["10.6.1.1-10.6.1.2"]
  gateway: 10.6.0.1
  routes: [{dst: 10.7.0.0/16, gw: 10.6.0.2}]
  podAffinity:
    matchLabels:
      ipam.spidernet.io/app-api-group: apps
      ipam.spidernet.io/app-api-version: v1
      ipam.spidernet.io/app-kind: Deployment
      ipam.spidernet.io/app-name: shop
      ipam.spidernet.io/app-namespace: default
---
apiVersion: spiderpool.spidernet.io/v2beta1
kind: SpiderIPPool
metadata:
  name: auto6-shop-eth0-9a2b3
  annotations: {ipam.spidernet.io/ippool-ip-number: "+0"}
  finalizers: [spiderpool.spidernet.io]
  labels:
    ipam.spidernet.io/interface: eth0
    ipam.spidernet.io/ip-version: IPv6
    ipam.spidernet.io/ippool-cidr: fd00-6---112
    ipam.spidernet.io/ippool-reclaim: "true"
    ipam.spidernet.io/owner-application-gv: apps_v1
    ipam.spidernet.io/owner-application-kind: Deployment
    ipam.spidernet.io/owner-application-name: shop
    ipam.spidernet.io/owner-application-namespace: default
    ipam.spidernet.io/owner-application-uid: 22222222-0000-4000-8000-9a2b30000001
    ipam.spidernet.io/owner-spider-subnet: v6
  ownerReferences:
  - {apiVersion: spiderpool.spidernet.io/v2beta1, kind: SpiderSubnet, name: v6, uid: 11111111-0000-4000-8000-000000000006, controller: true, blockOwnerDeletion: true}
spec:
  ipVersion: 6
  subnet: fd00:6::/112
  ips: ["fd00:6::1-fd00:6::2"]
  podAffinity:
    matchLabels:
      ipam.spidernet.io/app-api-group: apps
      ipam.spidernet.io/app-api-version: v1
      ipam.spidernet.io/app-kind: Deployment
      ipam.spidernet.io/app-name: shop
      ipam.spidernet.io/app-namespace: default
---
apiVersion: spiderpool.spidernet.io/v2beta1
kind: SpiderIPPool
metadata:
  name: auto4-queue-eth0-4c5d6
  annotations: {ipam.spidernet.io/ippool-ip-number: "3"}
  finalizers: [spiderpool.spidernet.io]
  labels:
    ipam.spidernet.io/interface: eth0
    ipam.spidernet.io/ip-version: IPv4
    ipam.spidernet.io/ippool-cidr: 10-6-0-0-16
    ipam.spidernet.io/ippool-reclaim: "true"
    ipam.spidernet.io/owner-application-gv: apps_v1
    ipam.spidernet.io/owner-application-kind: StatefulSet
    ipam.spidernet.io/owner-application-name: queue
    ipam.spidernet.io/owner-application-namespace: default
    ipam.spidernet.io/owner-application-uid: 22222222-0000-4000-8000-4c5d60000002
    ipam.spidernet.io/owner-spider-subnet: v4
  ownerReferences:
  - {apiVersion: spiderpool.spidernet.io/v2beta1, kind: SpiderSubnet, name: v4, uid: 11111111-0000-4000-8000-000000000004, controller: true, blockOwnerDeletion: true}
spec:
  ipVersion: 4
  subnet: 10.6.0.0/16
  ips: ["10.6.1.3-10.6.1.5"]
  gateway: 10.6.0.1
  routes: [{dst: 10.7.0.0/16, gw: 10.6.0.2}]
  podAffinity:
    matchLabels:
      ipam.spidernet.io/app-api-group: apps
      ipam.spidernet.io/app-api-version: v1
      ipam.spidernet.io/app-kind: StatefulSet
      ipam.spidernet.io/app-name: queue
      ipam.spidernet.io/app-namespace: default
---
apiVersion: spiderpool.spidernet.io/v2beta1
kind: SpiderIPPool
metadata:
  name: auto4-left-eth0-7e8f9
  annotations: {ipam.spidernet.io/ippool-ip-number: "1"}
  finalizers: [spiderpool.spidernet.io]
  labels:
    ipam.spidernet.io/interface: eth0
    ipam.spidernet.io/ip-version: IPv4
    ipam.spidernet.io/ippool-cidr: 10-6-0-0-16
    ipam.spidernet.io/ippool-reclaim: "false"
    ipam.spidernet.io/owner-application-gv: apps_v1
    ipam.spidernet.io/owner-application-kind: Deployment
    ipam.spidernet.io/owner-application-name: left
    ipam.spidernet.io/owner-application-namespace: default
    ipam.spidernet.io/owner-application-uid: 22222222-0000-4000-8000-7e8f90000003
    ipam.spidernet.io/owner-spider-subnet: v4
  ownerReferences:
  - {apiVersion: spiderpool.spidernet.io/v2beta1, kind: SpiderSubnet, name: v4, uid: 11111111-0000-4000-8000-000000000004, controller: true, blockOwnerDeletion: true}
spec:
  ipVersion: 4
  subnet: 10.6.0.0/16
  ips: ["10.6.1.6"]
  gateway: 10.6.0.1
  routes: [{dst: 10.7.0.0/16, gw: 10.6.0.2}]
  podAffinity:
    matchLabels:
      ipam.spidernet.io/app-api-group: apps
      ipam.spidernet.io/app-api-version: v1
      ipam.spidernet.io/app-kind: Deployment
      ipam.spidernet.io/app-name: left
      ipam.spidernet.io/app-namespace: default
---
apiVersion: spiderpool.spidernet.io/v2beta1
kind: SpiderIPPool
metadata:
  name: auto4-edge-eth0-0a1b2
  annotations: {ipam.spidernet.io/ippool-ip-number: "2"}
  finalizers: [spiderpool.spidernet.io]
  labels:
    ipam.spidernet.io/interface: eth0
    ipam.spidernet.io/ip-version: IPv4
    ipam.spidernet.io/ippool-cidr: 10-6-0-0-16
    ipam.spidernet.io/ippool-reclaim: "true"
    ipam.spidernet.io/owner-application-gv: example.com_v1
    ipam.spidernet.io/owner-application-kind: Proxy
    ipam.spidernet.io/owner-application-name: edge
    ipam.spidernet.io/owner-application-namespace: default
    ipam.spidernet.io/owner-application-uid: 22222222-0000-4000-8000-0a1b20000004
    ipam.spidernet.io/owner-spider-subnet: v4
  ownerReferences:
  - {apiVersion: spiderpool.spidernet.io/v2beta1, kind: SpiderSubnet, name: v4, uid: 11111111-0000-4000-8000-000000000004, controller: true, blockOwnerDeletion: true}
spec:
  ipVersion: 4
  subnet: 10.6.0.0/16
  ips: ["10.6.1.7-10.6.1.8"]
  gateway: 10.6.0.1
  routes: [{dst: 10.7.0.0/16, gw: 10.6.0.2}]
  podAffinity:
    matchLabels:
      ipam.spidernet.io/app-api-group: example.com
      ipam.spidernet.io/app-api-version: v1
      ipam.spidernet.io/app-kind: Proxy
      ipam.spidernet.io/app-name: edge
      ipam.spidernet.io/app-namespace: default
