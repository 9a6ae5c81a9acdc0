# These values give Holdfast the least rights with which pools, networks and StatefulSets still work.
# Each line removes a feature: leave out those of features that you use.
# They leave the kind of Multus as it is: the default, thin, has no privileged daemon.
ipam:
  # Without virtual machines, the controller does not read them, and writes no IPAMClaims.
  enableKubevirtStaticIP: false
  # Without subnets, the controller deletes no pools, and reads no workloads for them.
  spiderSubnet: {enable: false}
spiderpoolController:
  # Without DNS names, it reads no Services and writes no EndpointSlices.
  endpointSlices: {enabled: false}
  # Without node affinity, it neither changes nor deletes pods.
  podNodeAffinity: {enabled: false, replacePods: false}
  # Without this, it watches no Deployments, Jobs and the like, and keeps only the addresses that StatefulSets name.
  watchWorkloads: {enabled: false}
  # Without the event NoNetwork, it reads no events.
  noNetworkEvents: {enabled: false}
spiderpoolAgent:
  # Without spare rights, only `helm upgrade` can turn the thick Multus off while pods start. Leave this line out
  # for a rollback or a sync of Argo CD that does so.
  spareRights: false
  # Without this container, none has the runtime's socket, and you delete the pods that start before Multus.
  restartSandboxes: {enabled: false}
multus:
  # Only networks of these namespaces may run any plugin as root, or make a VLAN interface, a bond or a bridge. Such a
  # network elsewhere is refused, and LOSES ITS NetworkAttachmentDefinition: add the namespaces that have one.
  pluginNamespaces: [kube-system]
