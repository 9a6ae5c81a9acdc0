# Objects of a cluster with Spiderpool 1.2.1 (github.com/spidernet-io/spiderpool, Apache-2.0)
# and running pods, without the fields that no test reads.
apiVersion: spiderpool.spidernet.io/v2beta1
kind: SpiderSubnet
metadata:
  finalizers:
  - spiderpool.spidernet.io
  labels:
    ipam.spidernet.io/subnet-cidr: 172-30-0-0-16
  name: default-v4-subnet
  uid: dae62ed9-ff51-4942-92e7-4ee7ac14c9fb
spec:
  gateway: 172.30.0.1
  ipVersion: 4
  ips:
  - 172.30.100.10-172.30.100.60
  - 172.30.200.10-172.30.200.29
  subnet: 172.30.0.0/16
status:
  allocatedIPCount: 71
  controlledIPPools: '{"default-v4-ippool":{"ips":["172.30.100.10-172.30.100.60"]},"sts-pool":{"ips":["172.30.200.10-172.30.200.29"]}}'
  totalIPCount: 71
---
apiVersion: spiderpool.spidernet.io/v2beta1
kind: SpiderSubnet
metadata:
  finalizers:
  - spiderpool.spidernet.io
  labels:
    ipam.spidernet.io/subnet-cidr: fd00-30---64
  name: default-v6-subnet
  uid: 85fdc495-21c9-4363-96ef-3df061062717
spec:
  gateway: fd00:30::1
  ipVersion: 6
  ips:
  - fd00:30::100:10-fd00:30::100:60
  subnet: fd00:30::/64
status:
  allocatedIPCount: 81
  controlledIPPools: '{"default-v6-ippool":{"ips":["fd00:30::100:10-fd00:30::100:60"]}}'
  totalIPCount: 81
---
apiVersion: spiderpool.spidernet.io/v2beta1
kind: SpiderIPPool
metadata:
  finalizers:
  - spiderpool.spidernet.io
  labels:
    ipam.spidernet.io/ippool-cidr: 172-30-0-0-16
    ipam.spidernet.io/owner-spider-subnet: default-v4-subnet
  name: default-v4-ippool
  ownerReferences:
  - apiVersion: spiderpool.spidernet.io/v2beta1
    blockOwnerDeletion: true
    controller: true
    kind: SpiderSubnet
    name: default-v4-subnet
    uid: dae62ed9-ff51-4942-92e7-4ee7ac14c9fb
  uid: 9e39ae4e-2bcb-40d7-8632-55ca0a4484df
spec:
  default: true
  disable: false
  gateway: 172.30.0.1
  ipVersion: 4
  ips:
  - 172.30.100.10-172.30.100.60
  subnet: 172.30.0.0/16
status:
  allocatedIPCount: 8
  allocatedIPs: '{"172.30.100.10":{"pod":"default/web-85b6988c4f-gxz55","podUid":"de69beb9-ff25-4a02-b890-6d73229cc612"},"172.30.100.11":{"pod":"default/web-85b6988c4f-n8686","podUid":"adc1d585-8917-4838-87ea-be1f0f5ea2f8"},"172.30.100.13":{"pod":"kube-system/coredns-559f6c778d-sqlhm","podUid":"5264d7b9-49d2-4294-9892-60400ba39bbc"},"172.30.100.14":{"pod":"kube-system/coredns-559f6c778d-cvszq","podUid":"4aeca773-8c6c-401e-94a2-88d641a2c170"},"172.30.100.15":{"pod":"default/web-85b6988c4f-swhfs","podUid":"9f24fc99-e2c7-493c-adf0-87be0bb5b344"},"172.30.100.17":{"pod":"default/two-7c7dd5f46-4lbmt","podUid":"a5b74b93-ecfc-4af6-b49e-f13c92b67b02"},"172.30.100.18":{"pod":"default/web-85b6988c4f-lwsrv","podUid":"536c9dc6-427e-4a7f-ba1c-be51be262fca"},"172.30.100.19":{"pod":"default/two-7c7dd5f46-zg4dn","podUid":"8d9e7651-b4ee-4b35-9f77-05b16f7fda1a"}}'
  totalIPCount: 51
---
apiVersion: spiderpool.spidernet.io/v2beta1
kind: SpiderIPPool
metadata:
  finalizers:
  - spiderpool.spidernet.io
  labels:
    ipam.spidernet.io/ippool-cidr: fd00-30---64
    ipam.spidernet.io/owner-spider-subnet: default-v6-subnet
  name: default-v6-ippool
  ownerReferences:
  - apiVersion: spiderpool.spidernet.io/v2beta1
    blockOwnerDeletion: true
    controller: true
    kind: SpiderSubnet
    name: default-v6-subnet
    uid: 85fdc495-21c9-4363-96ef-3df061062717
  uid: 5f071a1d-50ac-4b7a-8eb3-0dd8b180f63e
spec:
  default: true
  disable: false
  gateway: fd00:30::1
  ipVersion: 6
  ips:
  - fd00:30::100:10-fd00:30::100:60
  subnet: fd00:30::/64
status:
  allocatedIPCount: 8
  allocatedIPs: '{"fd00:30::100:10":{"pod":"default/web-85b6988c4f-gxz55","podUid":"de69beb9-ff25-4a02-b890-6d73229cc612"},"fd00:30::100:11":{"pod":"default/web-85b6988c4f-n8686","podUid":"adc1d585-8917-4838-87ea-be1f0f5ea2f8"},"fd00:30::100:12":{"pod":"kube-system/coredns-559f6c778d-sqlhm","podUid":"5264d7b9-49d2-4294-9892-60400ba39bbc"},"fd00:30::100:13":{"pod":"kube-system/coredns-559f6c778d-cvszq","podUid":"4aeca773-8c6c-401e-94a2-88d641a2c170"},"fd00:30::100:14":{"pod":"default/web-85b6988c4f-swhfs","podUid":"9f24fc99-e2c7-493c-adf0-87be0bb5b344"},"fd00:30::100:16":{"pod":"default/two-7c7dd5f46-4lbmt","podUid":"a5b74b93-ecfc-4af6-b49e-f13c92b67b02"},"fd00:30::100:17":{"pod":"default/web-85b6988c4f-lwsrv","podUid":"536c9dc6-427e-4a7f-ba1c-be51be262fca"},"fd00:30::100:18":{"pod":"default/two-7c7dd5f46-zg4dn","podUid":"8d9e7651-b4ee-4b35-9f77-05b16f7fda1a"}}'
  totalIPCount: 81
---
apiVersion: spiderpool.spidernet.io/v2beta1
kind: SpiderIPPool
metadata:
  finalizers:
  - spiderpool.spidernet.io
  labels:
    ipam.spidernet.io/ippool-cidr: 172-31-0-0-24
  name: second-pool
  uid: ebb1819e-a5fa-4975-810c-c8b9582055e4
spec:
  default: false
  disable: false
  ipVersion: 4
  ips:
  - 172.31.0.10-172.31.0.40
  subnet: 172.31.0.0/24
status:
  allocatedIPCount: 2
  allocatedIPs: '{"172.31.0.10":{"pod":"default/two-7c7dd5f46-4lbmt","podUid":"a5b74b93-ecfc-4af6-b49e-f13c92b67b02"},"172.31.0.11":{"pod":"default/two-7c7dd5f46-zg4dn","podUid":"8d9e7651-b4ee-4b35-9f77-05b16f7fda1a"}}'
  totalIPCount: 31
---
apiVersion: spiderpool.spidernet.io/v2beta1
kind: SpiderIPPool
metadata:
  finalizers:
  - spiderpool.spidernet.io
  labels:
    ipam.spidernet.io/ippool-cidr: 172-30-0-0-16
    ipam.spidernet.io/owner-spider-subnet: default-v4-subnet
  name: sts-pool
  ownerReferences:
  - apiVersion: spiderpool.spidernet.io/v2beta1
    blockOwnerDeletion: true
    controller: true
    kind: SpiderSubnet
    name: default-v4-subnet
    uid: dae62ed9-ff51-4942-92e7-4ee7ac14c9fb
  uid: e70ad087-01ea-407d-aaf4-28e641f70d45
spec:
  default: false
  disable: false
  gateway: 172.30.0.1
  ipVersion: 4
  ips:
  - 172.30.200.10-172.30.200.29
  subnet: 172.30.0.0/16
status:
  allocatedIPCount: 5
  allocatedIPs: '{"172.30.200.14":{"pod":"default/cache-0","podUid":"750f69e7-8fcd-4f99-934d-95d391a09940"},"172.30.200.15":{"pod":"default/cache-1","podUid":"e40db73d-bd9f-4b54-868b-ba88328653b4"},"172.30.200.16":{"pod":"default/db-0","podUid":"39bb03c7-7552-4781-a6be-25beda224d96"},"172.30.200.17":{"pod":"default/db-1","podUid":"f0d3bf3c-6cc1-4f71-b3b0-83e7e5c49710"},"172.30.200.18":{"pod":"default/db-2","podUid":"aa838c13-79c4-4dff-a04b-a9a309fa27c4"}}'
  totalIPCount: 20
---
apiVersion: spiderpool.spidernet.io/v2beta1
kind: SpiderReservedIP
metadata:
  name: reserved
  uid: 7578e6f2-ed7c-4c7d-bd10-a3f21267dabf
spec:
  ipVersion: 4
  ips:
  - 172.30.100.12
  - 172.30.200.11-172.30.200.12
---
apiVersion: spiderpool.spidernet.io/v2beta1
kind: SpiderCoordinator
metadata:
  finalizers:
  - spiderpool.spidernet.io
  name: default
  uid: 3e6575be-be71-4475-b49d-6c23ae2426ce
spec:
  hijackCIDR:
  - 169.254.0.0/16
  hostRuleTable: 500
  mode: auto
  podCIDRType: auto
  podDefaultRouteNIC: ''
  podMACPrefix: ''
  podRPFilter: 0
  tunePodRoutes: true
  txQueueLen: 0
  vethLinkAddress: ''
  vethMTU: 1500
status:
  overlayPodCIDR: []
  phase: Synced
  serviceCIDR:
  - 10.96.0.0/16
  - fd00:10:96::/112
---
apiVersion: spiderpool.spidernet.io/v2beta1
kind: SpiderMultusConfig
metadata:
  name: macvlan-eth0
  namespace: kube-system
  uid: 10661f30-d733-4b5c-9451-075abea5d2fd
spec:
  chainCNIJsonData: []
  cniType: macvlan
  coordinator:
    hostRuleTable: 500
    mode: auto
    podDefaultRouteNIC: ''
    podMACPrefix: ''
    podRPFilter: 0
    tunePodRoutes: true
    txQueueLen: 0
    vethLinkAddress: ''
  disableIPAM: false
  enableCoordinator: true
  macvlan:
    ippools:
      matchMasterSubnet: false
    master:
    - eth0
    mtu: 0
    rdmaResourceName: ''
    vlanID: 0
---
apiVersion: spiderpool.spidernet.io/v2beta1
kind: SpiderMultusConfig
metadata:
  name: macvlan-second
  namespace: kube-system
  uid: 36477651-5f9d-48d2-b62f-cebda6d45e96
spec:
  chainCNIJsonData: []
  cniType: macvlan
  coordinator:
    hostRuleTable: 500
    mode: auto
    podDefaultRouteNIC: ''
    podMACPrefix: ''
    podRPFilter: 0
    tunePodRoutes: true
    txQueueLen: 0
    vethLinkAddress: ''
  disableIPAM: false
  enableCoordinator: true
  macvlan:
    ippools:
      ipv4:
      - second-pool
      matchMasterSubnet: false
    master:
    - eth0
    mtu: 0
    rdmaResourceName: ''
    vlanID: 0
---
apiVersion: spiderpool.spidernet.io/v2beta1
kind: SpiderEndpoint
metadata:
  finalizers:
  - spiderpool.spidernet.io
  name: cache-0
  namespace: default
  uid: 413bf68b-28b0-4ec3-b8c0-21531e5ac8d3
status:
  current:
    ips:
    - cleanGateway: false
      interface: eth0
      ipv4: 172.30.200.14/16
      ipv4Gateway: 172.30.0.1
      ipv4Pool: sts-pool
      vlan: 0
    node: spider-worker
    uid: 750f69e7-8fcd-4f99-934d-95d391a09940
  ownerControllerName: cache
  ownerControllerType: StatefulSet
---
apiVersion: spiderpool.spidernet.io/v2beta1
kind: SpiderEndpoint
metadata:
  finalizers:
  - spiderpool.spidernet.io
  name: cache-1
  namespace: default
  uid: 6d67ca47-2525-4eb4-b115-9bd46d4f4c68
status:
  current:
    ips:
    - cleanGateway: false
      interface: eth0
      ipv4: 172.30.200.15/16
      ipv4Gateway: 172.30.0.1
      ipv4Pool: sts-pool
      vlan: 0
    node: spider-worker
    uid: e40db73d-bd9f-4b54-868b-ba88328653b4
  ownerControllerName: cache
  ownerControllerType: StatefulSet
---
apiVersion: spiderpool.spidernet.io/v2beta1
kind: SpiderEndpoint
metadata:
  finalizers:
  - spiderpool.spidernet.io
  name: db-0
  namespace: default
  uid: 6fdf0086-6631-4eeb-8d9b-b10ae12ccac2
status:
  current:
    ips:
    - cleanGateway: false
      interface: eth0
      ipv4: 172.30.200.16/16
      ipv4Gateway: 172.30.0.1
      ipv4Pool: sts-pool
      vlan: 0
    node: spider-worker
    uid: 39bb03c7-7552-4781-a6be-25beda224d96
  ownerControllerName: db
  ownerControllerType: StatefulSet
---
apiVersion: spiderpool.spidernet.io/v2beta1
kind: SpiderEndpoint
metadata:
  finalizers:
  - spiderpool.spidernet.io
  name: db-1
  namespace: default
  uid: 76561302-623f-4c02-a4e4-89f289691537
status:
  current:
    ips:
    - cleanGateway: false
      interface: eth0
      ipv4: 172.30.200.17/16
      ipv4Gateway: 172.30.0.1
      ipv4Pool: sts-pool
      vlan: 0
    node: spider-control-plane
    uid: f0d3bf3c-6cc1-4f71-b3b0-83e7e5c49710
  ownerControllerName: db
  ownerControllerType: StatefulSet
---
apiVersion: spiderpool.spidernet.io/v2beta1
kind: SpiderEndpoint
metadata:
  finalizers:
  - spiderpool.spidernet.io
  name: db-2
  namespace: default
  uid: e4c38dcf-81d0-4313-956a-aee659715366
status:
  current:
    ips:
    - cleanGateway: false
      interface: eth0
      ipv4: 172.30.200.18/16
      ipv4Gateway: 172.30.0.1
      ipv4Pool: sts-pool
      vlan: 0
    node: spider-worker
    uid: aa838c13-79c4-4dff-a04b-a9a309fa27c4
  ownerControllerName: db
  ownerControllerType: StatefulSet
---
apiVersion: spiderpool.spidernet.io/v2beta1
kind: SpiderEndpoint
metadata:
  name: once-js2q8
  namespace: default
  ownerReferences:
  - apiVersion: v1
    kind: Pod
    name: once-js2q8
    uid: f69d5acd-33b3-41ef-a103-452a6d4fccaf
  uid: 856c2cf8-dfda-436a-8a8c-f2926f98245c
status:
  current:
    ips:
    - cleanGateway: false
      interface: eth0
      ipv4: 172.30.100.16/16
      ipv4Gateway: 172.30.0.1
      ipv4Pool: default-v4-ippool
      ipv6: fd00:30::100:15/64
      ipv6Gateway: fd00:30::1
      ipv6Pool: default-v6-ippool
      vlan: 0
    node: spider-worker
    uid: f69d5acd-33b3-41ef-a103-452a6d4fccaf
  ownerControllerName: once
  ownerControllerType: Job
---
apiVersion: spiderpool.spidernet.io/v2beta1
kind: SpiderEndpoint
metadata:
  finalizers:
  - spiderpool.spidernet.io
  name: two-7c7dd5f46-4lbmt
  namespace: default
  ownerReferences:
  - apiVersion: v1
    kind: Pod
    name: two-7c7dd5f46-4lbmt
    uid: a5b74b93-ecfc-4af6-b49e-f13c92b67b02
  uid: 37906718-20d1-4bf9-adbf-7ff1a0927b8a
status:
  current:
    ips:
    - cleanGateway: false
      interface: eth0
      ipv4: 172.30.100.17/16
      ipv4Gateway: 172.30.0.1
      ipv4Pool: default-v4-ippool
      ipv6: fd00:30::100:16/64
      ipv6Gateway: fd00:30::1
      ipv6Pool: default-v6-ippool
      vlan: 0
    - interface: net1
      ipv4: 172.31.0.10/24
      ipv4Pool: second-pool
      vlan: 0
    node: spider-control-plane
    uid: a5b74b93-ecfc-4af6-b49e-f13c92b67b02
  ownerControllerName: two
  ownerControllerType: Deployment
---
apiVersion: spiderpool.spidernet.io/v2beta1
kind: SpiderEndpoint
metadata:
  finalizers:
  - spiderpool.spidernet.io
  name: two-7c7dd5f46-zg4dn
  namespace: default
  ownerReferences:
  - apiVersion: v1
    kind: Pod
    name: two-7c7dd5f46-zg4dn
    uid: 8d9e7651-b4ee-4b35-9f77-05b16f7fda1a
  uid: c26eb161-2dcf-4752-b0e3-98c62e03bd3a
status:
  current:
    ips:
    - cleanGateway: false
      interface: eth0
      ipv4: 172.30.100.19/16
      ipv4Gateway: 172.30.0.1
      ipv4Pool: default-v4-ippool
      ipv6: fd00:30::100:18/64
      ipv6Gateway: fd00:30::1
      ipv6Pool: default-v6-ippool
      vlan: 0
    - interface: net1
      ipv4: 172.31.0.11/24
      ipv4Pool: second-pool
      vlan: 0
    node: spider-worker
    uid: 8d9e7651-b4ee-4b35-9f77-05b16f7fda1a
  ownerControllerName: two
  ownerControllerType: Deployment
---
apiVersion: spiderpool.spidernet.io/v2beta1
kind: SpiderEndpoint
metadata:
  finalizers:
  - spiderpool.spidernet.io
  name: web-85b6988c4f-gxz55
  namespace: default
  ownerReferences:
  - apiVersion: v1
    kind: Pod
    name: web-85b6988c4f-gxz55
    uid: de69beb9-ff25-4a02-b890-6d73229cc612
  uid: ac1b7985-4050-48bb-ba8c-4c6c92ea4376
status:
  current:
    ips:
    - cleanGateway: false
      interface: eth0
      ipv4: 172.30.100.10/16
      ipv4Gateway: 172.30.0.1
      ipv4Pool: default-v4-ippool
      ipv6: fd00:30::100:10/64
      ipv6Gateway: fd00:30::1
      ipv6Pool: default-v6-ippool
      vlan: 0
    node: spider-control-plane
    uid: de69beb9-ff25-4a02-b890-6d73229cc612
  ownerControllerName: web
  ownerControllerType: Deployment
---
apiVersion: spiderpool.spidernet.io/v2beta1
kind: SpiderEndpoint
metadata:
  finalizers:
  - spiderpool.spidernet.io
  name: web-85b6988c4f-lwsrv
  namespace: default
  ownerReferences:
  - apiVersion: v1
    kind: Pod
    name: web-85b6988c4f-lwsrv
    uid: 536c9dc6-427e-4a7f-ba1c-be51be262fca
  uid: 63533a4f-2563-42dd-9cc6-19230d8e961c
status:
  current:
    ips:
    - cleanGateway: false
      interface: eth0
      ipv4: 172.30.100.18/16
      ipv4Gateway: 172.30.0.1
      ipv4Pool: default-v4-ippool
      ipv6: fd00:30::100:17/64
      ipv6Gateway: fd00:30::1
      ipv6Pool: default-v6-ippool
      vlan: 0
    node: spider-worker
    uid: 536c9dc6-427e-4a7f-ba1c-be51be262fca
  ownerControllerName: web
  ownerControllerType: Deployment
---
apiVersion: spiderpool.spidernet.io/v2beta1
kind: SpiderEndpoint
metadata:
  finalizers:
  - spiderpool.spidernet.io
  name: web-85b6988c4f-n8686
  namespace: default
  ownerReferences:
  - apiVersion: v1
    kind: Pod
    name: web-85b6988c4f-n8686
    uid: adc1d585-8917-4838-87ea-be1f0f5ea2f8
  uid: 13b216a2-053b-4ddc-8f95-29f02dc4a032
status:
  current:
    ips:
    - cleanGateway: false
      interface: eth0
      ipv4: 172.30.100.11/16
      ipv4Gateway: 172.30.0.1
      ipv4Pool: default-v4-ippool
      ipv6: fd00:30::100:11/64
      ipv6Gateway: fd00:30::1
      ipv6Pool: default-v6-ippool
      vlan: 0
    node: spider-control-plane
    uid: adc1d585-8917-4838-87ea-be1f0f5ea2f8
  ownerControllerName: web
  ownerControllerType: Deployment
---
apiVersion: spiderpool.spidernet.io/v2beta1
kind: SpiderEndpoint
metadata:
  finalizers:
  - spiderpool.spidernet.io
  name: web-85b6988c4f-swhfs
  namespace: default
  ownerReferences:
  - apiVersion: v1
    kind: Pod
    name: web-85b6988c4f-swhfs
    uid: 9f24fc99-e2c7-493c-adf0-87be0bb5b344
  uid: 4de6c4df-c8de-480c-829b-a2199d270783
status:
  current:
    ips:
    - cleanGateway: false
      interface: eth0
      ipv4: 172.30.100.15/16
      ipv4Gateway: 172.30.0.1
      ipv4Pool: default-v4-ippool
      ipv6: fd00:30::100:14/64
      ipv6Gateway: fd00:30::1
      ipv6Pool: default-v6-ippool
      vlan: 0
    node: spider-worker
    uid: 9f24fc99-e2c7-493c-adf0-87be0bb5b344
  ownerControllerName: web
  ownerControllerType: Deployment
---
apiVersion: spiderpool.spidernet.io/v2beta1
kind: SpiderEndpoint
metadata:
  finalizers:
  - spiderpool.spidernet.io
  name: coredns-559f6c778d-cvszq
  namespace: kube-system
  ownerReferences:
  - apiVersion: v1
    kind: Pod
    name: coredns-559f6c778d-cvszq
    uid: 4aeca773-8c6c-401e-94a2-88d641a2c170
  uid: 99824641-9400-4a25-aa80-01c746b923d3
status:
  current:
    ips:
    - cleanGateway: false
      interface: eth0
      ipv4: 172.30.100.14/16
      ipv4Gateway: 172.30.0.1
      ipv4Pool: default-v4-ippool
      ipv6: fd00:30::100:13/64
      ipv6Gateway: fd00:30::1
      ipv6Pool: default-v6-ippool
      vlan: 0
    node: spider-control-plane
    uid: 4aeca773-8c6c-401e-94a2-88d641a2c170
  ownerControllerName: coredns
  ownerControllerType: Deployment
---
apiVersion: spiderpool.spidernet.io/v2beta1
kind: SpiderEndpoint
metadata:
  finalizers:
  - spiderpool.spidernet.io
  name: coredns-559f6c778d-sqlhm
  namespace: kube-system
  ownerReferences:
  - apiVersion: v1
    kind: Pod
    name: coredns-559f6c778d-sqlhm
    uid: 5264d7b9-49d2-4294-9892-60400ba39bbc
  uid: def6a93f-574f-4a76-a218-83e8b2f055d3
status:
  current:
    ips:
    - cleanGateway: false
      interface: eth0
      ipv4: 172.30.100.13/16
      ipv4Gateway: 172.30.0.1
      ipv4Pool: default-v4-ippool
      ipv6: fd00:30::100:12/64
      ipv6Gateway: fd00:30::1
      ipv6Pool: default-v6-ippool
      vlan: 0
    node: spider-control-plane
    uid: 5264d7b9-49d2-4294-9892-60400ba39bbc
  ownerControllerName: coredns
  ownerControllerType: Deployment
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: cache
  namespace: default
  uid: bc60705b-09da-497e-a4c2-b7e0515c8f9e
spec:
  replicas: 2
  selector:
    matchLabels:
      app: cache
  serviceName: cache
  template:
    metadata:
      annotations:
        ipam.spidernet.io/ippool: '{"ipv4":["sts-pool"]}'
      labels:
        app: cache
    spec:
      containers:
      - image: nginx
        name: c
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: db
  namespace: default
  uid: 188a8908-f96d-4cfe-ba53-e8875724634c
spec:
  replicas: 3
  selector:
    matchLabels:
      app: db
  serviceName: db
  template:
    metadata:
      annotations:
        ipam.spidernet.io/ippool: '{"ipv4":["sts-pool"]}'
        v1.multus-cni.io/default-network: kube-system/macvlan-eth0
      labels:
        app: db
    spec:
      containers:
      - image: nginx
        name: c
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: two
  namespace: default
  uid: 69a5d7fb-55e6-4898-b77a-7d53cc0fdf85
spec:
  replicas: 2
  selector:
    matchLabels:
      app: two
  template:
    metadata:
      annotations:
        k8s.v1.cni.cncf.io/networks: kube-system/macvlan-second
      labels:
        app: two
    spec:
      containers:
      - image: nginx
        name: c
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: web
  namespace: default
  uid: b922b7ca-044d-4ba0-9b7d-7c3a0f85b158
spec:
  replicas: 4
  selector:
    matchLabels:
      app: web
  template:
    metadata:
      labels:
        app: web
    spec:
      containers:
      - image: nginx
        name: c
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: coredns
  namespace: kube-system
  uid: a7e9d867-c4c4-447c-a0dd-ed51e6cdc2a5
spec:
  replicas: 2
  selector:
    matchLabels:
      k8s-app: kube-dns
  template:
    metadata:
      labels:
        k8s-app: kube-dns
    spec:
      containers:
      - image: nginx
        name: c
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: spiderpool-controller
  namespace: kube-system
  uid: 161831a4-c222-4e64-8c7b-0191aeb4c611
spec:
  replicas: 1
  selector:
    matchLabels:
      app.kubernetes.io/component: spiderpool-controller
      app.kubernetes.io/instance: spiderpool
      app.kubernetes.io/name: spiderpool
  template:
    metadata:
      labels:
        app.kubernetes.io/component: spiderpool-controller
        app.kubernetes.io/instance: spiderpool
        app.kubernetes.io/name: spiderpool
    spec:
      containers:
      - image: nginx
        name: c
---
apiVersion: v1
kind: Pod
metadata:
  annotations:
    ipam.spidernet.io/ippool: '{"ipv4":["sts-pool"]}'
    k8s.v1.cni.cncf.io/network-status: "[{\n    \"name\": \"kube-system/macvlan-eth0\",\n    \"interface\": \"eth0\",\n    \"ips\": [\n        \"172.30.200.14\"\n    ],\n    \"mac\": \"b6:0b:70:6a:ca:cb\",\n    \"default\": true,\n    \"dns\": {},\n    \"gateway\": [\n        \"172.30.0.1\"\n    ]\n}]"
  labels:
    app: cache
    apps.kubernetes.io/pod-index: '0'
    controller-revision-hash: cache-7d468dd6c
    statefulset.kubernetes.io/pod-name: cache-0
  name: cache-0
  namespace: default
  ownerReferences:
  - apiVersion: apps/v1
    blockOwnerDeletion: true
    controller: true
    kind: StatefulSet
    name: cache
    uid: bc60705b-09da-497e-a4c2-b7e0515c8f9e
  uid: 750f69e7-8fcd-4f99-934d-95d391a09940
spec:
  containers:
  - image: nginx
    name: c
  nodeName: spider-worker
status:
  phase: Running
  podIP: 172.30.200.14
  podIPs:
  - ip: 172.30.200.14
---
apiVersion: v1
kind: Pod
metadata:
  annotations:
    ipam.spidernet.io/ippool: '{"ipv4":["sts-pool"]}'
    k8s.v1.cni.cncf.io/network-status: "[{\n    \"name\": \"kube-system/macvlan-eth0\",\n    \"interface\": \"eth0\",\n    \"ips\": [\n        \"172.30.200.15\"\n    ],\n    \"mac\": \"d6:db:07:83:f1:50\",\n    \"default\": true,\n    \"dns\": {},\n    \"gateway\": [\n        \"172.30.0.1\"\n    ]\n}]"
  labels:
    app: cache
    apps.kubernetes.io/pod-index: '1'
    controller-revision-hash: cache-7d468dd6c
    statefulset.kubernetes.io/pod-name: cache-1
  name: cache-1
  namespace: default
  ownerReferences:
  - apiVersion: apps/v1
    blockOwnerDeletion: true
    controller: true
    kind: StatefulSet
    name: cache
    uid: bc60705b-09da-497e-a4c2-b7e0515c8f9e
  uid: e40db73d-bd9f-4b54-868b-ba88328653b4
spec:
  containers:
  - image: nginx
    name: c
  nodeName: spider-worker
status:
  phase: Running
  podIP: 172.30.200.15
  podIPs:
  - ip: 172.30.200.15
---
apiVersion: v1
kind: Pod
metadata:
  annotations:
    ipam.spidernet.io/ippool: '{"ipv4":["sts-pool"]}'
    k8s.v1.cni.cncf.io/network-status: "[{\n    \"name\": \"kube-system/macvlan-eth0\",\n    \"interface\": \"eth0\",\n    \"ips\": [\n        \"172.30.200.16\"\n    ],\n    \"mac\": \"6e:bd:fd:8d:5e:ab\",\n    \"default\": true,\n    \"dns\": {},\n    \"gateway\": [\n        \"172.30.0.1\"\n    ]\n}]"
    v1.multus-cni.io/default-network: kube-system/macvlan-eth0
  labels:
    app: db
    apps.kubernetes.io/pod-index: '0'
    controller-revision-hash: db-7bc5894d4
    statefulset.kubernetes.io/pod-name: db-0
  name: db-0
  namespace: default
  ownerReferences:
  - apiVersion: apps/v1
    blockOwnerDeletion: true
    controller: true
    kind: StatefulSet
    name: db
    uid: 188a8908-f96d-4cfe-ba53-e8875724634c
  uid: 39bb03c7-7552-4781-a6be-25beda224d96
spec:
  containers:
  - image: nginx
    name: c
  nodeName: spider-worker
status:
  phase: Running
  podIP: 172.30.200.16
  podIPs:
  - ip: 172.30.200.16
---
apiVersion: v1
kind: Pod
metadata:
  annotations:
    ipam.spidernet.io/ippool: '{"ipv4":["sts-pool"]}'
    k8s.v1.cni.cncf.io/network-status: "[{\n    \"name\": \"kube-system/macvlan-eth0\",\n    \"interface\": \"eth0\",\n    \"ips\": [\n        \"172.30.200.17\"\n    ],\n    \"mac\": \"f2:d4:b3:6a:38:4f\",\n    \"default\": true,\n    \"dns\": {},\n    \"gateway\": [\n        \"172.30.0.1\"\n    ]\n}]"
    v1.multus-cni.io/default-network: kube-system/macvlan-eth0
  labels:
    app: db
    apps.kubernetes.io/pod-index: '1'
    controller-revision-hash: db-7bc5894d4
    statefulset.kubernetes.io/pod-name: db-1
  name: db-1
  namespace: default
  ownerReferences:
  - apiVersion: apps/v1
    blockOwnerDeletion: true
    controller: true
    kind: StatefulSet
    name: db
    uid: 188a8908-f96d-4cfe-ba53-e8875724634c
  uid: f0d3bf3c-6cc1-4f71-b3b0-83e7e5c49710
spec:
  containers:
  - image: nginx
    name: c
  nodeName: spider-control-plane
status:
  phase: Running
  podIP: 172.30.200.17
  podIPs:
  - ip: 172.30.200.17
---
apiVersion: v1
kind: Pod
metadata:
  annotations:
    ipam.spidernet.io/ippool: '{"ipv4":["sts-pool"]}'
    k8s.v1.cni.cncf.io/network-status: "[{\n    \"name\": \"kube-system/macvlan-eth0\",\n    \"interface\": \"eth0\",\n    \"ips\": [\n        \"172.30.200.18\"\n    ],\n    \"mac\": \"32:d9:90:50:94:97\",\n    \"default\": true,\n    \"dns\": {},\n    \"gateway\": [\n        \"172.30.0.1\"\n    ]\n}]"
    v1.multus-cni.io/default-network: kube-system/macvlan-eth0
  labels:
    app: db
    apps.kubernetes.io/pod-index: '2'
    controller-revision-hash: db-7bc5894d4
    statefulset.kubernetes.io/pod-name: db-2
  name: db-2
  namespace: default
  ownerReferences:
  - apiVersion: apps/v1
    blockOwnerDeletion: true
    controller: true
    kind: StatefulSet
    name: db
    uid: 188a8908-f96d-4cfe-ba53-e8875724634c
  uid: aa838c13-79c4-4dff-a04b-a9a309fa27c4
spec:
  containers:
  - image: nginx
    name: c
  nodeName: spider-worker
status:
  phase: Running
  podIP: 172.30.200.18
  podIPs:
  - ip: 172.30.200.18
---
apiVersion: v1
kind: Pod
metadata:
  annotations:
    k8s.v1.cni.cncf.io/network-status: "[{\n    \"name\": \"kube-system/macvlan-eth0\",\n    \"interface\": \"eth0\",\n    \"ips\": [\n        \"fd00:30::100:15\",\n        \"172.30.100.16\"\n    ],\n    \"mac\": \"b2:e5:c3:a7:a4:45\",\n    \"default\": true,\n    \"dns\": {},\n    \"gateway\": [\n        \"fd00:30::1\",\n        \"172.30.0.1\"\n    ]\n}]"
  labels:
    app: once
    batch.kubernetes.io/controller-uid: 6d0cc518-5f84-49cd-8245-4238a691c293
    batch.kubernetes.io/job-name: once
    controller-uid: 6d0cc518-5f84-49cd-8245-4238a691c293
    job-name: once
  name: once-js2q8
  namespace: default
  ownerReferences:
  - apiVersion: batch/v1
    blockOwnerDeletion: true
    controller: true
    kind: Job
    name: once
    uid: 6d0cc518-5f84-49cd-8245-4238a691c293
  uid: f69d5acd-33b3-41ef-a103-452a6d4fccaf
spec:
  containers:
  - image: nginx
    name: c
  nodeName: spider-worker
status:
  containerStatuses:
  - image: nginx
    imageID: ''
    name: c
    ready: false
    restartCount: 0
    state:
      terminated:
        containerID: containerd://d2813b0545cb691342728b643d1d894c87dc5824e64ab38ebde932d460dcf606
        exitCode: 0
        finishedAt: '2026-12-20T05:39:33Z'
        reason: Completed
        startedAt: '2026-12-20T05:39:32Z'
  phase: Succeeded
  podIP: 172.30.100.16
  podIPs:
  - ip: 172.30.100.16
  - ip: fd00:30::100:15
---
apiVersion: v1
kind: Pod
metadata:
  annotations:
    k8s.v1.cni.cncf.io/network-status: "[{\n    \"name\": \"kube-system/macvlan-eth0\",\n    \"interface\": \"eth0\",\n    \"ips\": [\n        \"172.30.100.17\",\n        \"fd00:30::100:16\"\n    ],\n    \"mac\": \"56:de:13:2f:ef:55\",\n    \"default\": true,\n    \"dns\": {},\n    \"gateway\": [\n        \"172.30.0.1\",\n        \"fd00:30::1\"\n    ]\n},{\n    \"name\": \"kube-system/macvlan-second\",\n    \"interface\": \"net1\",\n    \"ips\": [\n        \"172.31.0.10\"\n    ],\n    \"mac\": \"ce:ee:5d:89:d2:a0\",\n    \"dns\": {}\n}]"
    k8s.v1.cni.cncf.io/networks: kube-system/macvlan-second
  labels:
    app: two
    pod-template-hash: 7c7dd5f46
  name: two-7c7dd5f46-4lbmt
  namespace: default
  ownerReferences:
  - apiVersion: apps/v1
    blockOwnerDeletion: true
    controller: true
    kind: ReplicaSet
    name: two-7c7dd5f46
    uid: c5039eef-4959-4f03-9e59-188d1a60b6a7
  uid: a5b74b93-ecfc-4af6-b49e-f13c92b67b02
spec:
  containers:
  - image: nginx
    name: c
  nodeName: spider-control-plane
status:
  phase: Running
  podIP: 172.30.100.17
  podIPs:
  - ip: 172.30.100.17
  - ip: fd00:30::100:16
---
apiVersion: v1
kind: Pod
metadata:
  annotations:
    k8s.v1.cni.cncf.io/network-status: "[{\n    \"name\": \"kube-system/macvlan-eth0\",\n    \"interface\": \"eth0\",\n    \"ips\": [\n        \"172.30.100.19\",\n        \"fd00:30::100:18\"\n    ],\n    \"mac\": \"d2:78:69:fc:58:3d\",\n    \"default\": true,\n    \"dns\": {},\n    \"gateway\": [\n        \"172.30.0.1\",\n        \"fd00:30::1\"\n    ]\n},{\n    \"name\": \"kube-system/macvlan-second\",\n    \"interface\": \"net1\",\n    \"ips\": [\n        \"172.31.0.11\"\n    ],\n    \"mac\": \"c2:e3:2c:1a:ee:74\",\n    \"dns\": {}\n}]"
    k8s.v1.cni.cncf.io/networks: kube-system/macvlan-second
  labels:
    app: two
    pod-template-hash: 7c7dd5f46
  name: two-7c7dd5f46-zg4dn
  namespace: default
  ownerReferences:
  - apiVersion: apps/v1
    blockOwnerDeletion: true
    controller: true
    kind: ReplicaSet
    name: two-7c7dd5f46
    uid: c5039eef-4959-4f03-9e59-188d1a60b6a7
  uid: 8d9e7651-b4ee-4b35-9f77-05b16f7fda1a
spec:
  containers:
  - image: nginx
    name: c
  nodeName: spider-worker
status:
  phase: Running
  podIP: 172.30.100.19
  podIPs:
  - ip: 172.30.100.19
  - ip: fd00:30::100:18
---
apiVersion: v1
kind: Pod
metadata:
  annotations:
    k8s.v1.cni.cncf.io/network-status: "[{\n    \"name\": \"kube-system/macvlan-eth0\",\n    \"interface\": \"eth0\",\n    \"ips\": [\n        \"172.30.100.10\",\n        \"fd00:30::100:10\"\n    ],\n    \"mac\": \"f2:a5:c6:39:d3:96\",\n    \"default\": true,\n    \"dns\": {},\n    \"gateway\": [\n        \"172.30.0.1\",\n        \"fd00:30::1\"\n    ]\n}]"
  labels:
    app: web
    pod-template-hash: 85b6988c4f
  name: web-85b6988c4f-gxz55
  namespace: default
  ownerReferences:
  - apiVersion: apps/v1
    blockOwnerDeletion: true
    controller: true
    kind: ReplicaSet
    name: web-85b6988c4f
    uid: 132c1416-758b-4886-9d4e-4a2c6671ed1d
  uid: de69beb9-ff25-4a02-b890-6d73229cc612
spec:
  containers:
  - image: nginx
    name: c
  nodeName: spider-control-plane
status:
  phase: Running
  podIP: 172.30.100.10
  podIPs:
  - ip: 172.30.100.10
  - ip: fd00:30::100:10
---
apiVersion: v1
kind: Pod
metadata:
  annotations:
    k8s.v1.cni.cncf.io/network-status: "[{\n    \"name\": \"kube-system/macvlan-eth0\",\n    \"interface\": \"eth0\",\n    \"ips\": [\n        \"172.30.100.18\",\n        \"fd00:30::100:17\"\n    ],\n    \"mac\": \"0e:72:1f:bc:a1:cc\",\n    \"default\": true,\n    \"dns\": {},\n    \"gateway\": [\n        \"172.30.0.1\",\n        \"fd00:30::1\"\n    ]\n}]"
  labels:
    app: web
    pod-template-hash: 85b6988c4f
  name: web-85b6988c4f-lwsrv
  namespace: default
  ownerReferences:
  - apiVersion: apps/v1
    blockOwnerDeletion: true
    controller: true
    kind: ReplicaSet
    name: web-85b6988c4f
    uid: 132c1416-758b-4886-9d4e-4a2c6671ed1d
  uid: 536c9dc6-427e-4a7f-ba1c-be51be262fca
spec:
  containers:
  - image: nginx
    name: c
  nodeName: spider-worker
status:
  phase: Running
  podIP: 172.30.100.18
  podIPs:
  - ip: 172.30.100.18
  - ip: fd00:30::100:17
---
apiVersion: v1
kind: Pod
metadata:
  annotations:
    k8s.v1.cni.cncf.io/network-status: "[{\n    \"name\": \"kube-system/macvlan-eth0\",\n    \"interface\": \"eth0\",\n    \"ips\": [\n        \"fd00:30::100:11\",\n        \"172.30.100.11\"\n    ],\n    \"mac\": \"ce:4e:55:89:41:65\",\n    \"default\": true,\n    \"dns\": {},\n    \"gateway\": [\n        \"fd00:30::1\",\n        \"172.30.0.1\"\n    ]\n}]"
  labels:
    app: web
    pod-template-hash: 85b6988c4f
  name: web-85b6988c4f-n8686
  namespace: default
  ownerReferences:
  - apiVersion: apps/v1
    blockOwnerDeletion: true
    controller: true
    kind: ReplicaSet
    name: web-85b6988c4f
    uid: 132c1416-758b-4886-9d4e-4a2c6671ed1d
  uid: adc1d585-8917-4838-87ea-be1f0f5ea2f8
spec:
  containers:
  - image: nginx
    name: c
  nodeName: spider-control-plane
status:
  phase: Running
  podIP: 172.30.100.11
  podIPs:
  - ip: 172.30.100.11
  - ip: fd00:30::100:11
---
apiVersion: v1
kind: Pod
metadata:
  annotations:
    k8s.v1.cni.cncf.io/network-status: "[{\n    \"name\": \"kube-system/macvlan-eth0\",\n    \"interface\": \"eth0\",\n    \"ips\": [\n        \"172.30.100.15\",\n        \"fd00:30::100:14\"\n    ],\n    \"mac\": \"fa:7f:b9:95:fc:5c\",\n    \"default\": true,\n    \"dns\": {},\n    \"gateway\": [\n        \"172.30.0.1\",\n        \"fd00:30::1\"\n    ]\n}]"
  labels:
    app: web
    pod-template-hash: 85b6988c4f
  name: web-85b6988c4f-swhfs
  namespace: default
  ownerReferences:
  - apiVersion: apps/v1
    blockOwnerDeletion: true
    controller: true
    kind: ReplicaSet
    name: web-85b6988c4f
    uid: 132c1416-758b-4886-9d4e-4a2c6671ed1d
  uid: 9f24fc99-e2c7-493c-adf0-87be0bb5b344
spec:
  containers:
  - image: nginx
    name: c
  nodeName: spider-worker
status:
  phase: Running
  podIP: 172.30.100.15
  podIPs:
  - ip: 172.30.100.15
  - ip: fd00:30::100:14
---
apiVersion: v1
kind: Pod
metadata:
  annotations:
    k8s.v1.cni.cncf.io/network-status: "[{\n    \"name\": \"kube-system/macvlan-eth0\",\n    \"interface\": \"eth0\",\n    \"ips\": [\n        \"172.30.100.14\",\n        \"fd00:30::100:13\"\n    ],\n    \"mac\": \"12:ba:a1:9b:aa:12\",\n    \"default\": true,\n    \"dns\": {},\n    \"gateway\": [\n        \"172.30.0.1\",\n        \"fd00:30::1\"\n    ]\n}]"
  labels:
    k8s-app: kube-dns
    pod-template-hash: 559f6c778d
  name: coredns-559f6c778d-cvszq
  namespace: kube-system
  ownerReferences:
  - apiVersion: apps/v1
    blockOwnerDeletion: true
    controller: true
    kind: ReplicaSet
    name: coredns-559f6c778d
    uid: 3b2a75b1-87d6-4ad4-bfa3-7ba4f98cb6bd
  uid: 4aeca773-8c6c-401e-94a2-88d641a2c170
spec:
  containers:
  - image: nginx
    name: c
  nodeName: spider-control-plane
status:
  phase: Running
  podIP: 172.30.100.14
  podIPs:
  - ip: 172.30.100.14
  - ip: fd00:30::100:13
---
apiVersion: v1
kind: Pod
metadata:
  annotations:
    k8s.v1.cni.cncf.io/network-status: "[{\n    \"name\": \"kube-system/macvlan-eth0\",\n    \"interface\": \"eth0\",\n    \"ips\": [\n        \"fd00:30::100:12\",\n        \"172.30.100.13\"\n    ],\n    \"mac\": \"72:24:72:a0:63:b6\",\n    \"default\": true,\n    \"dns\": {},\n    \"gateway\": [\n        \"fd00:30::1\",\n        \"172.30.0.1\"\n    ]\n}]"
  labels:
    k8s-app: kube-dns
    pod-template-hash: 559f6c778d
  name: coredns-559f6c778d-sqlhm
  namespace: kube-system
  ownerReferences:
  - apiVersion: apps/v1
    blockOwnerDeletion: true
    controller: true
    kind: ReplicaSet
    name: coredns-559f6c778d
    uid: 3b2a75b1-87d6-4ad4-bfa3-7ba4f98cb6bd
  uid: 5264d7b9-49d2-4294-9892-60400ba39bbc
spec:
  containers:
  - image: nginx
    name: c
  nodeName: spider-control-plane
status:
  phase: Running
  podIP: 172.30.100.13
  podIPs:
  - ip: 172.30.100.13
  - ip: fd00:30::100:12
