# The values of Spiderpool's chart 1.2.1 and their defaults
# (github.com/spidernet-io/spiderpool, Apache-2.0, by the Spiderpool authors).
global:
  imageRegistryOverride: ''
  nameOverride: ''
  clusterDnsDomain: cluster.local
  commonAnnotations: {}
  commonLabels: {}
  cniBinHostPath: /opt/cni/bin
  cniConfHostPath: /etc/cni/net.d
  ipamUNIXSocketHostPath: /var/run/spidernet/spiderpool.sock
  configName: spiderpool-conf
  ciliumConfigMap: kube-system/cilium-config
ipam:
  enableIPv4: true
  enableIPv6: true
  enableStatefulSet: true
  enableKubevirtStaticIP: true
  enableIPConflictDetection: false
  enableGatewayDetection: false
  enableCleanOutdatedEndpoint: false
  spiderSubnet:
    enable: true
    autoPool:
      enable: true
      defaultRedundantIPNumber: 1
  gc:
    enabled: true
    gcAll:
      intervalInSecond: 600
    statelessPod:
      zombieOnReadyNode: true
      zombieOnNotReadyNode: true
      enableGcRunningPodOnEmptyPodStatusIPs: false
    gcDeletingTimeOutPodDelay: 0
grafanaDashboard:
  install: false
  namespace: ''
  annotations: {}
  labels: {}
  allowCrossNamespaceImport: true
  instanceSelector:
    matchLabels: null
coordinator:
  enabled: true
  name: default
  mode: auto
  podCIDRType: auto
  detectGateway: false
  detectIPConflict: false
  tunePodRoutes: true
  hijackCIDR:
  - 169.254.0.0/16
  policyRoutes: []
  vethLinkAddress: ''
  vethMTU: 1500
rdma:
  rdmaSharedDevicePlugin:
    install: false
    name: spiderpool-rdma-shared-device-plugin
    image:
      registry: ''
      repository: mellanox/k8s-rdma-shared-dev-plugin
      pullPolicy: IfNotPresent
      digest: ''
      tag: v1.5.3
      imagePullSecrets: []
    updateStrategy:
      rollingUpdate:
        maxUnavailable: 2
      type: RollingUpdate
    tolerations:
    - operator: Exists
    podAnnotations: {}
    podLabels: {}
    resources:
      limits:
        cpu: 300m
        memory: 300Mi
      requests:
        cpu: 100m
        memory: 50Mi
    deviceConfig:
      periodicUpdateInterval: 300
      configList: []
multus:
  enableMultusConfig: true
  multusCNI:
    install: true
    uninstall: false
    name: spiderpool-multus
    image:
      registry: ''
      repository: k8snetworkplumbingwg/multus-cni
      pullPolicy: IfNotPresent
      digest: ''
      tag: v4.1.4
      imagePullSecrets: []
    defaultCniCRName: ''
    securityContext:
      privileged: true
    extraEnv: []
    extraVolumes: []
    extraVolumeMounts: []
    log:
      logLevel: debug
      logFile: /var/log/multus.log
plugins:
  installCNI: false
  installRdmaCNI: true
  installOvsCNI: true
  installSriovCNI: true
  installibSriovCNI: true
  installIpoibCNI: true
  installVlanCNI: true
  image:
    registry: ''
    repository: spidernet-io/spiderpool/spiderpool-plugins
    pullPolicy: IfNotPresent
    digest: ''
    tag: 87fd4a400858705c208d5a4b7059423b33a551aa
    imagePullSecrets: []
clusterDefaultPool:
  installIPv4IPPool: false
  installIPv6IPPool: false
  ipv4IPPoolName: default-v4-ippool
  ipv6IPPoolName: default-v6-ippool
  ipv4SubnetName: default-v4-subnet
  ipv6SubnetName: default-v6-subnet
  ipv4Subnet: ''
  ipv6Subnet: ''
  ipv4IPRanges: []
  ipv6IPRanges: []
  ipv4Gateway: ''
  ipv6Gateway: ''
spiderpoolAgent:
  name: spiderpool-agent
  binName: /usr/bin/spiderpool-agent
  image:
    registry: ''
    repository: spidernet-io/spiderpool/spiderpool-agent
    pullPolicy: IfNotPresent
    digest: ''
    tag: ''
    imagePullSecrets: []
  nodeSelector:
    kubernetes.io/os: linux
  serviceAccount:
    create: true
    annotations: {}
  updateStrategy:
    rollingUpdate:
      maxUnavailable: 2
    type: RollingUpdate
  service:
    annotations: {}
    type: ClusterIP
  tolerations:
  - operator: Exists
  priorityClassName: system-node-critical
  affinity: {}
  extraArgs: []
  extraEnv: []
  extraVolumes: []
  extraVolumeMounts: []
  podAnnotations: {}
  podLabels: {}
  resources:
    limits:
      cpu: 1000m
      memory: 1024Mi
    requests:
      cpu: 100m
      memory: 128Mi
  tuneSysctlConfig: true
  networkResourcePlugin:
    enabled: false
    kubeletRootDir: /var/lib/kubelet
    devicePluginAffinity:
      nodeSelector: {}
    resourceAdvertisement:
      subENI:
        rules: []
      masterNIC:
        rules: []
  securityContext: {}
  httpPort: 5710
  healthChecking:
    startupProbe:
      failureThreshold: 60
      periodSeconds: 2
    livenessProbe:
      failureThreshold: 6
      periodSeconds: 10
    readinessProbe:
      failureThreshold: 3
      periodSeconds: 10
  prometheus:
    enabled: false
    enabledRdmaMetric: false
    enabledDebugMetric: false
    port: 5711
    serviceMonitor:
      install: false
      namespace: ''
      annotations: {}
      labels: {}
      interval: 5s
    prometheusRule:
      install: false
      namespace: ''
      annotations: {}
      labels: {}
      enableWarningIPAMAllocationFailure: true
      enableWarningIPAMAllocationOverTime: true
      enableWarningIPAMHighAllocationDurations: true
      enableWarningIPAMReleaseFailure: true
      enableWarningIPAMReleaseOverTime: true
  debug:
    logLevel: info
    gopsPort: 5712
spiderpoolController:
  name: spiderpool-controller
  replicas: 1
  binName: /usr/bin/spiderpool-controller
  hostnetwork: true
  image:
    registry: ''
    repository: spidernet-io/spiderpool/spiderpool-controller
    pullPolicy: IfNotPresent
    digest: ''
    tag: ''
    imagePullSecrets: []
  nodeSelector:
    kubernetes.io/os: linux
  serviceAccount:
    create: true
    annotations: {}
  service:
    annotations: {}
    type: ClusterIP
  tolerations:
  - operator: Exists
  priorityClassName: system-node-critical
  affinity: {}
  extraArgs: []
  extraEnv: []
  extraVolumes: []
  extraVolumeMounts: []
  podAnnotations: {}
  podLabels: {}
  securityContext: {}
  resources:
    limits:
      cpu: 500m
      memory: 1024Mi
    requests:
      cpu: 100m
      memory: 128Mi
  podDisruptionBudget:
    enabled: false
    minAvailable: 1
  httpPort: 5720
  healthChecking:
    startupProbe:
      failureThreshold: 30
      periodSeconds: 2
    livenessProbe:
      failureThreshold: 6
      periodSeconds: 10
    readinessProbe:
      failureThreshold: 3
      periodSeconds: 10
  webhookPort: 5722
  enableValidatingResourcesDeletedWebhook: false
  podResourceInject:
    enabled: false
    namespacesExclude:
    - kube-system
    - spiderpool
    - metallb-system
    - istio-system
    namespacesInclude: []
  prometheus:
    enabled: false
    enabledDebugMetric: false
    port: 5721
    serviceMonitor:
      install: false
      namespace: ''
      annotations: {}
      labels: {}
      interval: 10s
    prometheusRule:
      install: false
      namespace: ''
      annotations: {}
      labels: {}
      enableWarningIPGCFailureCounts: true
  debug:
    logLevel: info
    gopsPort: 5724
  tls:
    method: auto
    secretName: spiderpool-controller-server-certs
    certmanager:
      certValidityDuration: 36500
      issuerName: ''
      extraDnsNames: []
      extraIPAddresses: []
    provided:
      tlsCert: ''
      tlsKey: ''
      tlsCa: ''
    auto:
      caExpiration: '73000'
      certExpiration: '73000'
      extraIpAddresses: []
      extraDnsNames: []
  cleanup:
    enable: true
spiderpoolInit:
  name: spiderpool-init
  binName: /usr/bin/spiderpool-init
  image:
    registry: ''
    repository: spidernet-io/spiderpool/spiderpool-controller
    pullPolicy: IfNotPresent
    digest: ''
    tag: ''
    imagePullSecrets: []
  extraArgs: []
  extraEnv: []
  securityContext: {}
  serviceAccount:
    annotations: {}
sriov:
  install: false
  name: spiderpool-sriov-operator
  tolerations:
  - operator: Exists
  nodeSelector:
    kubernetes.io/os: linux
  affinity: {}
  hostnetwork: true
  replicas: 1
  resourcePrefix: spidernet.io
  priorityClassName: system-node-critical
  resources:
    limits:
      cpu: 300m
      memory: 300Mi
    requests:
      cpu: 100m
      memory: 128Mi
  operatorConfig:
    enableInjector: false
    enableOperatorWebhook: true
    configDaemonNodeSelector:
      kubernetes.io/os: linux
    logLevel: 2
    disableDrain: true
    configurationMode: daemon
  image:
    registry: ''
    pullPolicy: IfNotPresent
    imagePullSecrets: []
    operator:
      repository: spidernet-io/sriov-network-operator
      tag: v1.3.0
    sriovConfigDaemon:
      repository: spidernet-io/sriov-network-operator-config-daemon
      tag: v1.3.0
    sriovDevicePlugin:
      repository: k8snetworkplumbingwg/sriov-network-device-plugin
      tag: v3.7.0
    resourcesInjector:
      repository: k8snetworkplumbingwg/network-resources-injector
      tag: v1.6.0
    webhook:
      repository: k8snetworkplumbingwg/sriov-network-operator-webhook
      tag: v1.3.0
  webhooktls:
    method: auto
    secretName: sriov-operator-webhook
    serviceName: operator-webhook-service
    certmanager:
      certValidityDuration: 365
      issuerName: ''
      extraDnsNames: []
      extraIPAddresses: []
    provided:
      tlsCert: ''
      tlsKey: ''
      tlsCa: ''
    auto:
      caExpiration: '73000'
      certExpiration: '73000'
      extraIpAddresses: []
      extraDnsNames: []
  injectortls:
    method: auto
    secretName: sriov-injector
    serviceName: network-resources-injector-service
    certmanager:
      certValidityDuration: 36500
      issuerName: ''
      extraDnsNames: []
      extraIPAddresses: []
    provided:
      tlsCert: ''
      tlsKey: ''
      tlsCa: ''
    auto:
      caExpiration: '73000'
      certExpiration: '73000'
      extraIpAddresses: []
      extraDnsNames: []
iaasNetworkProvider:
  serverUrl: ''
  httpRequestTimeout: 50s
