# One rail, and workers that get its NIC from DRANET. Repeat the first three objects and the claim for each rail.
# Label the nodes first: kubectl label node NODE rails=true
apiVersion: spiderpool.spidernet.io/v2beta1
kind: SpiderIPPool
metadata: {name: rail-1}
spec:
  subnet: 10.128.0.0/15                          # replace, here and in routes: the rail's subnet
  perNode: {prefixLength: 31, gatewayIndex: 0}   # two addresses for each node: its switch port and its NIC
  routes: [{dst: 10.128.0.0/15}]
  nodeAffinity: {matchLabels: {rails: "true"}}
---
apiVersion: resource.k8s.io/v1
kind: DeviceClass
metadata: {name: rail-1}
spec:
  # replace rail1: the NIC's name on the nodes
  selectors: [{cel: {expression: 'device.driver == "dra.net" && device.attributes["dra.net"].?ifName.orValue("") == "rail1"'}}]
---
apiVersion: resource.k8s.io/v1
kind: ResourceClaimTemplate
metadata: {name: rail-1}
spec:
  spec:
    devices:
      requests: [{name: nic, exactly: {deviceClassName: rail-1}}]
      config: [{opaque: {driver: dra.net, parameters: {profile: rail-1}}}]   # the profile is the pool's name
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: worker}
spec:
  replicas: 2
  podManagementPolicy: Parallel
  selector: {matchLabels: {app: worker}}
  template:
    metadata: {labels: {app: worker}}
    spec:
      resourceClaims: [{name: rail-1, resourceClaimTemplateName: rail-1}]
      containers: [{name: worker, image: nginx, imagePullPolicy: IfNotPresent}]
