# Values of Spiderpool's chart that do something else here, by path, and what to write instead. The
# notes of the release and `kubectl holdfast takeover --values` list the ones that a values file has.
# Those that apply under Spiderpool's names are in templates/zz-values.yaml and templates/_subnets.tpl.
ignored:
  global.clusterDnsDomain: "remove it: the agents use no names of Services"
  global.commonAnnotations: "remove it: write podAnnotations of spiderpoolAgent and spiderpoolController"
  global.commonLabels: "remove it: the objects have the labels of Helm"
  global.nameOverride: "remove it: the names of the objects are fixed"
  grafanaDashboard.allowCrossNamespaceImport: "remove it: the dashboard is a ConfigMap for Grafana's sidecar, and not an object of its operator"
  grafanaDashboard.instanceSelector: "write grafanaDashboard.labels: the dashboard is a ConfigMap for Grafana's sidecar"
  iaasNetworkProvider: "remove it: Holdfast asks no provider for addresses"
  ipam.enableCleanOutdatedEndpoint: "remove it: the agents delete outdated SpiderEndpoints in any case"
  ipam.gc.statelessPod.enableGcRunningPodOnEmptyPodStatusIPs: "set it to false: a running pod has its address before its status shows it, and keeps it"
  ipam.gc.statelessPod.zombieOnNotReadyNode: "set it to false: pods of a node that does not answer may still run, and keep their addresses. When you are sure that the machine is off, delete its Node or taint it with node.kubernetes.io/out-of-service"
  multus.multusCNI.extraEnv: "remove it: there is no such setting"
  multus.multusCNI.extraVolumeMounts: "remove it: there is no such setting"
  multus.multusCNI.extraVolumes: "remove it: there is no such setting"
  multus.multusCNI.log.logFile: "remove it: the thin Multus logs through the container runtime, and the thick one to its daemon's log"
  multus.multusCNI.securityContext: "remove it: the thin Multus runs without privilege, and the daemon of the thick one is privileged"
  plugins.image: "remove it: Holdfast's own image has the reference plugins"
  plugins.installEniVlanCNI: "set it to false: Holdfast has no networks of cloud interfaces"
  plugins.installIpoibCNI: "set it to false, and install the plugin ipoib on the nodes if networks use it"
  plugins.installOvsCNI: "set it to false, and install the plugin ovs on the nodes if networks use it"
  plugins.installRdmaCNI: "set it to false, and install the plugin rdma on the nodes if networks use it"
  plugins.installSriovCNI: "set it to false, and install the plugin sriov on the nodes if networks use it"
  plugins.installVlanCNI: "set it to false, and set plugins.installCNI to true for the reference plugin vlan"
  plugins.installibSriovCNI: "set it to false, and install the plugin ib-sriov on the nodes if networks use it"
  rdma: "remove it: the chart installs no RDMA device plugin"
  spiderpoolAgent.binName: "remove it: the image has other programs"
  spiderpoolAgent.debug.gopsPort: "remove it: there is no such port"
  spiderpoolAgent.extraArgs: "remove it: the agent has other options"
  spiderpoolAgent.extraEnv: "remove it: the agent has other options"
  spiderpoolAgent.extraVolumeMounts: "remove it: there is no such setting"
  spiderpoolAgent.extraVolumes: "remove it: there is no such setting"
  spiderpoolAgent.healthChecking: "remove it: the probes are fixed"
  spiderpoolAgent.image: "write image.repository, image.tag and image.pullPolicy: Spiderpool's image has other programs"
  spiderpoolAgent.name: "remove it: the DaemonSet is called holdfast"
  spiderpoolAgent.networkResourcePlugin: "remove it: the agent is no device plugin"
  spiderpoolAgent.podLabels: "write spiderpoolAgent.podAnnotations"
  spiderpoolAgent.prometheus.enabledDebugMetric: "remove it: the agents always serve all their metrics"
  spiderpoolAgent.prometheus.enabledRdmaMetric: "remove it: there are no metrics of RDMA"
  spiderpoolAgent.prometheus.prometheusRule.enableWarningIPAMAllocationFailure: "remove it: the rule has all of Holdfast's alerts, which you can silence in Alertmanager"
  spiderpoolAgent.prometheus.prometheusRule.enableWarningIPAMAllocationOverTime: "remove it: the rule has all of Holdfast's alerts, which you can silence in Alertmanager"
  spiderpoolAgent.prometheus.prometheusRule.enableWarningIPAMHighAllocationDurations: "remove it: the rule has all of Holdfast's alerts, which you can silence in Alertmanager"
  spiderpoolAgent.prometheus.prometheusRule.enableWarningIPAMReleaseFailure: "remove it: the rule has all of Holdfast's alerts, which you can silence in Alertmanager"
  spiderpoolAgent.prometheus.prometheusRule.enableWarningIPAMReleaseOverTime: "remove it: the rule has all of Holdfast's alerts, which you can silence in Alertmanager"
  spiderpoolAgent.securityContext: "remove it: the agent runs without privilege"
  spiderpoolAgent.service: "remove it: the agents have no Service"
  spiderpoolAgent.serviceAccount: "remove it: the agents' account is called holdfast"
  spiderpoolAgent.updateStrategy.rollingUpdate.maxSurge: "remove it: a node has one agent at a time"
  spiderpoolController.binName: "remove it: the image has other programs"
  spiderpoolController.cleanup: "remove it: `helm uninstall` keeps pools and addresses"
  spiderpoolController.debug.gopsPort: "remove it: there is no such port"
  spiderpoolController.enableValidatingResourcesDeletedWebhook: "remove it: a deleted pool stays until its last pod has gone, and the webhook warns of that"
  spiderpoolController.extraArgs: "remove it: the controller has other options"
  spiderpoolController.extraEnv: "remove it: the controller has other options"
  spiderpoolController.extraVolumeMounts: "remove it: there is no such setting"
  spiderpoolController.extraVolumes: "remove it: there is no such setting"
  spiderpoolController.healthChecking: "remove it: the probes are fixed"
  spiderpoolController.hostnetwork: "remove it: the controller uses the network of its node in any case"
  spiderpoolController.image: "remove it: agent and controller have one image, in image.repository"
  spiderpoolController.name: "remove it: the controller is called holdfast-controller"
  spiderpoolController.podDisruptionBudget: "remove it: pods start without the controller"
  spiderpoolController.podLabels: "write spiderpoolController.podAnnotations"
  spiderpoolController.prometheus.enabledDebugMetric: "remove it: the controller always serves all its metrics"
  spiderpoolController.prometheus.prometheusRule.enableWarningIPGCFailureCounts: "remove it: the rule has all of Holdfast's alerts, which you can silence in Alertmanager"
  spiderpoolController.replicas: "write spiderpoolController.nodeSelector: the chart sets the number of controllers, and one of them is elected"
  spiderpoolController.securityContext: "remove it: the controller runs without privilege"
  spiderpoolController.service: "remove it: the webhook's Service is called holdfast-webhook"
  spiderpoolController.serviceAccount: "remove it: the controller's account is called holdfast-controller"
  spiderpoolController.tls: "remove it: a job makes the webhook's certificate"
  spiderpoolInit: "remove it: there is no such job"
  sriov: "remove it: the chart installs no SR-IOV network operator"
# These ignored values have a note when they are false, too.
alwaysOn:
  - ipam.enableCleanOutdatedEndpoint
  - spiderpoolAgent.prometheus.prometheusRule.enableWarningIPAMAllocationFailure
  - spiderpoolAgent.prometheus.prometheusRule.enableWarningIPAMAllocationOverTime
  - spiderpoolAgent.prometheus.prometheusRule.enableWarningIPAMHighAllocationDurations
  - spiderpoolAgent.prometheus.prometheusRule.enableWarningIPAMReleaseFailure
  - spiderpoolAgent.prometheus.prometheusRule.enableWarningIPAMReleaseOverTime
  - spiderpoolController.enableValidatingResourcesDeletedWebhook
  - spiderpoolController.hostnetwork
  - spiderpoolController.prometheus.prometheusRule.enableWarningIPGCFailureCounts
differs:
  ipam.gc.statelessPod.zombieOnReadyNode: "set it to false, unless you accept that a sandbox without DEL may share its address with a new pod"
# Pods would wait for devices that nothing provides, or get addresses that their network refuses.
refused:
  iaasNetworkProvider.enabled: "set it to false, and install Holdfast only where the network accepts any address of a pool: it asks no provider for addresses"
  iaasNetworkProvider.serverUrl: "remove it, and install Holdfast only where the network accepts any address of a pool: it asks no provider for addresses"
  iaasNetworkProvider.service.name: "remove it, and install Holdfast only where the network accepts any address of a pool: it asks no provider for addresses"
  rdma.rdmaSharedDevicePlugin.install: "set it to false, and install the RDMA device plugin by itself"
  spiderpoolAgent.networkResourcePlugin.enabled: "set it to false, and install a device plugin by itself"
  sriov.install: "set it to false, and install the SR-IOV network operator by itself"
