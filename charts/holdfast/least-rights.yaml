# These values give Holdfast the least rights with which pools, networks and StatefulSets still work.
# Each line removes a feature: leave out those of features that you use.
ipam:
  # Without virtual machines, the controller does not read them, and writes no IPAMClaims.
  enableKubevirtStaticIP: false
  # Without subnets, the controller reads no workloads but StatefulSets, and deletes no pools.
  spiderSubnet: {enable: false}
spiderpoolController:
  # Without DNS names, it reads no Services and writes no EndpointSlices.
  endpointSlices: {enabled: false}
  # Without node affinity, it neither changes nor deletes pods.
  podNodeAffinity: {enabled: false, replacePods: false}
multus:
  # Only networks of this namespace may run any plugin as root, and only these serve other namespaces.
  pluginNamespaces: [kube-system]
  sharedNamespaces: [kube-system]
  # The thin Multus has no privileged daemon.
  multusCNI: {type: thin}
