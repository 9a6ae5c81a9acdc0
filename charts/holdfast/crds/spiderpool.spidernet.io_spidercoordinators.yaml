---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    controller-gen.kubebuilder.io/version: v0.23.0
  name: spidercoordinators.spiderpool.spidernet.io
spec:
  group: spiderpool.spidernet.io
  names:
    categories:
    - spiderpool
    - holdfast
    kind: SpiderCoordinator
    listKind: SpiderCoordinatorList
    plural: spidercoordinators
    shortNames:
    - scc
    singular: spidercoordinator
  scope: Cluster
  versions:
  - additionalPrinterColumns:
    - description: Synced, or NotReady while the networks are unknown.
      jsonPath: .status.phase
      name: PHASE
      type: string
    - description: The networks of the cluster's pods.
      jsonPath: .status.overlayPodCIDR
      name: PODS
      type: string
    - description: The networks of the cluster's services.
      jsonPath: .status.serviceCIDR
      name: SERVICES
      type: string
    - description: Why the phase is NotReady.
      jsonPath: .status.reason
      name: REASON
      type: string
    name: v2beta1
    schema:
      openAPIV3Schema:
        description: |-
          SpiderCoordinator has the settings of the coordinator plugin, which connects
          pods on underlay networks with their node, the cluster's services and their
          other networks. The object named default applies, or else the first by name.
          The settings of a SpiderMultusConfig take precedence for its network.
        properties:
          apiVersion:
            description: |-
              APIVersion defines the versioned schema of this representation of an object.
              Servers should convert recognized schemas to the latest internal value, and
              may reject unrecognized values.
              More info: https://git.k8s.io/community/contributors/devel/sig-architecture/api-conventions.md#resources
            type: string
          kind:
            description: |-
              Kind is a string value representing the REST resource this object represents.
              Servers may infer this from the endpoint the client submits requests to.
              Cannot be updated.
              In CamelCase.
              More info: https://git.k8s.io/community/contributors/devel/sig-architecture/api-conventions.md#types-kinds
            type: string
          metadata:
            type: object
          spec:
            description: Spec has the settings.
            properties:
              hijackCIDR:
                description: |-
                  HijackCIDR has additional addresses and networks that pods reach through
                  their node, such as 169.254.0.0/16.
                items:
                  maxLength: 43
                  type: string
                  x-kubernetes-validations:
                  - message: want an address or a network, like 169.254.0.0/16
                    rule: isIP(self) || isCIDR(self)
                maxItems: 1024
                type: array
                x-kubernetes-list-type: atomic
              hostRuleTable:
                default: 500
                description: |-
                  HostRuleTable is the number of the node's routing table for the routes to
                  pods, other than 253 to 255, which the system uses. Only the value in the
                  SpiderCoordinator is used.
                format: int64
                maximum: 4294967295
                minimum: 1
                type: integer
              logOptions:
                description: LogOptions has no effect, because Holdfast's plugins
                  write no log files.
                properties:
                  logFileMaxAge:
                    description: LogFileMaxAge has no effect.
                    format: int32
                    type: integer
                  logFileMaxCount:
                    description: LogFileMaxCount has no effect.
                    format: int32
                    type: integer
                  logFileMaxSize:
                    description: LogFileMaxSize has no effect.
                    format: int32
                    type: integer
                  logFilePath:
                    description: LogFilePath has no effect.
                    maxLength: 4096
                    type: string
                  logLevel:
                    description: LogLevel has no effect.
                    maxLength: 16
                    type: string
                type: object
              mode:
                default: auto
                description: |-
                  Mode is how pods reach their node: underlay uses an additional veth pair,
                  overlay uses the interface of the cluster's network, auto chooses one of
                  the two by the pod's first interface, and disabled turns the coordinator
                  off. A SpiderMultusConfig always has its own mode.
                enum:
                - auto
                - underlay
                - overlay
                - disabled
                type: string
              podCIDRType:
                description: |-
                  PodCIDRType is the source of the cluster's pod networks: calico, cilium,
                  cluster (the settings of kubeadm or kube-controller-manager), auto (the
                  first that exists), or none. Only the value in the SpiderCoordinator is
                  used.
                enum:
                - auto
                - cluster
                - calico
                - cilium
                - none
                type: string
              podDefaultRouteNIC:
                description: |-
                  PodDefaultRouteNIC is the interface with the default route of a pod with
                  several interfaces, such as eth0. If it is empty, that is the first
                  interface.
                maxLength: 15
                type: string
              podMACPrefix:
                description: |-
                  PodMACPrefix is the first two bytes of the interfaces' MAC
                  addresses, such as 0a:1b. The other four are the last four of the IP
                  address. The first byte must be even (unicast). If it is empty, MAC
                  addresses are not changed. Nor is one that a pod names.
                maxLength: 5
                type: string
              podRPFilter:
                default: 0
                description: |-
                  PodRPFilter is the value of the sysctl rp_filter in the pod: 0, 1 or 2. A
                  negative number keeps the present value.
                format: int64
                maximum: 2
                type: integer
              policyRoutes:
                description: PolicyRoutes are added to the routing table of the interface.
                items:
                  description: PolicyRoute is a route in the routing table of one
                    interface.
                  properties:
                    dst:
                      description: Dst is the destination, an address or a network.
                      maxLength: 43
                      type: string
                    gw:
                      description: Gw is the address of the router, of the same IP
                        version. An IPv6 router may be link-local.
                      maxLength: 39
                      type: string
                  required:
                  - dst
                  - gw
                  type: object
                  x-kubernetes-validations:
                  - fieldPath: .dst
                    message: dst must be an address or a network, like 10.7.0.0/16
                    rule: isIP(self.dst) || isCIDR(self.dst)
                  - fieldPath: .gw
                    message: gw must be an address, like 10.6.0.2
                    rule: isIP(self.gw)
                  - fieldPath: .gw
                    message: dst and gw must both be IPv4 or both be IPv6
                    rule: '!isIP(self.gw) || (isIP(self.dst) ? ip(self.dst).family()
                      == ip(self.gw).family() : !isCIDR(self.dst) || cidr(self.dst).ip().family()
                      == ip(self.gw).family())'
                maxItems: 256
                type: array
                x-kubernetes-list-type: atomic
              tunePodRoutes:
                default: true
                description: |-
                  TunePodRoutes gives each additional interface of a pod its own routing
                  table, so that replies leave through the interface on which the request
                  arrived. A SpiderMultusConfig always has its own value.
                type: boolean
              txQueueLen:
                default: 0
                description: |-
                  TxQueueLen is the length of the interface's transmit queue in packets. 0
                  keeps the present value.
                format: int64
                maximum: 2147483647
                minimum: 0
                type: integer
              vethLinkAddress:
                description: |-
                  VethLinkAddress is an IP address for the pod's end of the veth pair to
                  its node. By default it is 169.254.100.1, to which service meshes redirect packets.
                maxLength: 39
                type: string
              vethMTU:
                description: VethMTU is the MTU of the veth pair in bytes, by default
                  1500.
                format: int64
                maximum: 65535
                minimum: 68
                type: integer
            type: object
            x-kubernetes-validations:
            - fieldPath: .podCIDRType
              message: 'podCIDRType is missing: set it to auto, cluster, calico, cilium
                or none'
              rule: has(self.podCIDRType)
            - fieldPath: .podMACPrefix
              message: podMACPrefix must be two bytes in hexadecimal, the first of
                them even, like 0a:1b
              rule: '!has(self.podMACPrefix) || self.podMACPrefix.size() == 0 || self.podMACPrefix.matches(''^[0-9a-fA-F][02468aceACE]:[0-9a-fA-F]{2}$'')'
            - fieldPath: .vethLinkAddress
              message: vethLinkAddress must be an IP address without prefix length,
                like 169.254.100.1
              rule: '!has(self.vethLinkAddress) || self.vethLinkAddress.size() ==
                0 || isIP(self.vethLinkAddress)'
            - fieldPath: .podDefaultRouteNIC
              message: podDefaultRouteNIC must be the name of an interface in the
                pod, like eth0
              rule: '!has(self.podDefaultRouteNIC) || self.podDefaultRouteNIC.matches(''^[^/[:space:]]*$'')'
            - fieldPath: .hostRuleTable
              message: 'routing tables 253 to 255 are the system''s: use one that
                nothing else on the nodes uses, like 500'
              rule: '!has(self.hostRuleTable) || self.hostRuleTable < 253 || self.hostRuleTable
                > 255'
          status:
            description: Status has the detected networks of the cluster.
            properties:
              overlayPodCIDR:
                description: OverlayPodCIDR are the networks of the cluster's pods.
                items:
                  type: string
                type: array
                x-kubernetes-list-type: atomic
              phase:
                description: Phase is Synced, or NotReady with a reason.
                type: string
              reason:
                description: Reason says why the phase is NotReady.
                type: string
              serviceCIDR:
                description: ServiceCIDR are the networks of the cluster's services.
                items:
                  type: string
                type: array
                x-kubernetes-list-type: atomic
            required:
            - phase
            type: object
        required:
        - spec
        type: object
    served: true
    storage: true
    subresources:
      status: {}
