---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    controller-gen.kubebuilder.io/version: v0.23.0
  name: spidermultusconfigs.spiderpool.spidernet.io
spec:
  group: spiderpool.spidernet.io
  names:
    categories:
    - spiderpool
    - holdfast
    kind: SpiderMultusConfig
    listKind: SpiderMultusConfigList
    plural: spidermultusconfigs
    shortNames:
    - smc
    singular: spidermultusconfig
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - description: The main plugin.
      jsonPath: .spec.cniType
      name: TYPE
      type: string
    - description: The nodes' interfaces, bridge or device resource.
      jsonPath: .spec.*['master','bridge','name','resourceName']
      name: MASTER
      type: string
    - description: The VLAN.
      jsonPath: .spec.*['vlanID','vlan']
      name: VLAN
      type: integer
    - description: The IPv4 pools of pods that name none.
      jsonPath: .spec.*.ippools.ipv4
      name: IPV4POOLS
      type: string
    - description: The IPv6 pools of pods that name none.
      jsonPath: .spec.*.ippools.ipv6
      name: IPV6POOLS
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: AGE
      type: date
    - description: The bond of several masters.
      jsonPath: .spec.*.bond.name
      name: BOND
      priority: 10
      type: string
    - description: The MTU of the pods' interfaces, or 0 for that of the master.
      jsonPath: .spec.*.mtu
      name: MTU
      priority: 10
      type: integer
    name: v2beta1
    schema:
      openAPIV3Schema:
        description: |-
          SpiderMultusConfig is a network for Multus. The controller renders it into a
          NetworkAttachmentDefinition with the same namespace and name.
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
            default:
              cniType: custom
            description: Spec is the network.
            properties:
              allowPersistentIPs:
                description: |-
                  AllowPersistentIPs makes KubeVirt's ipam-extensions create an IPAMClaim for
                  each virtual machine in the network. It is ignored for the type custom.
                type: boolean
              bridge:
                description: Bridge is a network of ports of a Linux bridge, for virtual
                  machines and pods.
                properties:
                  ippools:
                    description: IPPools are the pools for pods that specify none.
                    properties:
                      ipv4:
                        description: |-
                          IPv4 has the names of IPv4 pools in order of preference, with or without
                          wildcards (*, ?, [a-z]).
                        items:
                          type: string
                        type: array
                        x-kubernetes-list-type: atomic
                      ipv6:
                        description: IPv6 has the names of IPv6 pools, in the same
                          format.
                        items:
                          type: string
                        type: array
                        x-kubernetes-list-type: atomic
                      matchMasterSubnet:
                        default: false
                        description: |-
                          MatchMasterSubnet restricts the pools to the subnets in which the
                          interface of the physical function has an address. Only sriov and
                          ib-sriov support it.
                        type: boolean
                    type: object
                  local:
                    description: |-
                      Local allows a bridge without an uplink, which connects only the pods of one node. A missing bridge is
                      then created.
                    type: boolean
                  mtu:
                    description: MTU is the MTU in bytes. 0 means the MTU of the bridge.
                    format: int32
                    minimum: 0
                    type: integer
                  name:
                    description: |-
                      Name is the bridge on the nodes, such as br120. A pod does not start on a
                      node where the bridge is missing or has no working uplink, unless local is set.
                    maxLength: 15
                    minLength: 1
                    type: string
                  vlanID:
                    description: |-
                      VlanID is the VLAN of the ports. The bridge has to filter VLANs, and an uplink has to carry this one. 0
                      means none.
                    format: int32
                    maximum: 4094
                    minimum: 0
                    type: integer
                required:
                - name
                type: object
              chainCNIJsonData:
                description: |-
                  ChainCNIJSONData has additional plugins behind the first one, each a
                  string with a JSON object, such as {"type":"tuning","mtu":8000}. It is
                  ignored for the type custom: add them to customCNI.
                items:
                  maxLength: 16384
                  type: string
                  x-kubernetes-validations:
                  - message: want the configuration of one CNI plugin, a JSON object
                      as text
                    rule: self.trim().startsWith('{') && self.trim().endsWith('}')
                maxItems: 32
                type: array
                x-kubernetes-list-type: atomic
              cniType:
                default: custom
                description: |-
                  CNIType is the type of the network. The field of the same name (ibsriov for ib-sriov) is required, and
                  the fields of other types must be absent.
                enum:
                - macvlan
                - ipvlan
                - vlan
                - sriov
                - ovs
                - ib-sriov
                - ipoib
                - bridge
                - custom
                type: string
              coordinator:
                description: |-
                  Coordinator has the coordinator's settings for this network. Missing settings are taken from the
                  SpiderCoordinator.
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
                    description: PolicyRoutes are added to the routing table of the
                      interface.
                    items:
                      description: PolicyRoute is a route in the routing table of
                        one interface.
                      properties:
                        dst:
                          description: Dst is the destination, an address or a network.
                          maxLength: 43
                          type: string
                        gw:
                          description: Gw is the address of the router, of the same
                            IP version. An IPv6 router may be link-local.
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
                    description: VethMTU is the MTU of the veth pair in bytes, by
                      default 1500.
                    format: int64
                    maximum: 65535
                    minimum: 68
                    type: integer
                type: object
                x-kubernetes-validations:
                - fieldPath: .podMACPrefix
                  message: podMACPrefix must be two bytes in hexadecimal, the first
                    of them even, like 0a:1b
                  rule: '!has(self.podMACPrefix) || self.podMACPrefix.size() == 0
                    || self.podMACPrefix.matches(''^[0-9a-fA-F][02468aceACE]:[0-9a-fA-F]{2}$'')'
                - fieldPath: .vethLinkAddress
                  message: vethLinkAddress must be an IP address without prefix length,
                    like 169.254.100.1
                  rule: '!has(self.vethLinkAddress) || self.vethLinkAddress.size()
                    == 0 || isIP(self.vethLinkAddress)'
                - fieldPath: .podDefaultRouteNIC
                  message: podDefaultRouteNIC must be the name of an interface in
                    the pod, like eth0
                  rule: '!has(self.podDefaultRouteNIC) || self.podDefaultRouteNIC.matches(''^[^/[:space:]]*$'')'
                - fieldPath: .hostRuleTable
                  message: 'routing tables 253 to 255 are the system''s: use one that
                    nothing else on the nodes uses, like 500'
                  rule: '!has(self.hostRuleTable) || self.hostRuleTable < 253 || self.hostRuleTable
                    > 255'
              customCNI:
                description: |-
                  CustomCNI is the complete CNI configuration of a network of type custom,
                  a string with a JSON object.
                maxLength: 65536
                type: string
              disableIPAM:
                default: false
                description: |-
                  DisableIPAM leaves the network's interfaces without addresses. It is
                  ignored for the type custom, and if ipam is set.
                type: boolean
              enableCoordinator:
                default: true
                description: |-
                  EnableCoordinator adds the coordinator plugin after the main plugin. It
                  is ignored for the types bridge and custom.
                type: boolean
              ibsriov:
                description: IBSRIOV is a network of InfiniBand SR-IOV virtual functions.
                properties:
                  enableIbKubernetes:
                    default: false
                    description: EnableIbKubernetes makes ib-kubernetes assign the
                      GUID.
                    type: boolean
                  ippools:
                    description: IPPools are the pools for pods that specify none.
                    properties:
                      ipv4:
                        description: |-
                          IPv4 has the names of IPv4 pools in order of preference, with or without
                          wildcards (*, ?, [a-z]).
                        items:
                          type: string
                        type: array
                        x-kubernetes-list-type: atomic
                      ipv6:
                        description: IPv6 has the names of IPv6 pools, in the same
                          format.
                        items:
                          type: string
                        type: array
                        x-kubernetes-list-type: atomic
                      matchMasterSubnet:
                        default: false
                        description: |-
                          MatchMasterSubnet restricts the pools to the subnets in which the
                          interface of the physical function has an address. Only sriov and
                          ib-sriov support it.
                        type: boolean
                    type: object
                  linkState:
                    default: enable
                    description: LinkState is the link state of the virtual function.
                    enum:
                    - auto
                    - enable
                    - disable
                    type: string
                  pkey:
                    description: Pkey is the InfiniBand partition key, such as 0x8001.
                    type: string
                  rdmaIsolation:
                    default: true
                    description: RdmaIsolation moves the function's RDMA device into
                      the pod.
                    type: boolean
                  resourceName:
                    description: |-
                      ResourceName is the resource of the SR-IOV device plugin that provides
                      the virtual functions.
                    minLength: 1
                    type: string
                required:
                - resourceName
                type: object
              ipam:
                description: |-
                  IPAM has the settings of the network's IPAM plugin. It is ignored for the
                  type custom.
                properties:
                  enabled:
                    default: true
                    description: |-
                      Enabled gives the network's interfaces addresses, whatever disableIPAM
                      says.
                    type: boolean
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
                  slaac:
                    description: |-
                      SLAAC says whether the interfaces also form IPv6 addresses in the prefixes
                      that routers advertise. If it is not set, only a further interface without
                      an IPv6 pool does. Advertised routes are learned in any case.
                    type: boolean
                type: object
              ipoib:
                description: IPoIB is a network of IP over InfiniBand interfaces.
                properties:
                  ippools:
                    description: IPPools are the pools for pods that specify none.
                    properties:
                      ipv4:
                        description: |-
                          IPv4 has the names of IPv4 pools in order of preference, with or without
                          wildcards (*, ?, [a-z]).
                        items:
                          type: string
                        type: array
                        x-kubernetes-list-type: atomic
                      ipv6:
                        description: IPv6 has the names of IPv6 pools, in the same
                          format.
                        items:
                          type: string
                        type: array
                        x-kubernetes-list-type: atomic
                      matchMasterSubnet:
                        default: false
                        description: |-
                          MatchMasterSubnet restricts the pools to the subnets in which the
                          interface of the physical function has an address. Only sriov and
                          ib-sriov support it.
                        type: boolean
                    type: object
                  master:
                    description: |-
                      Master is the InfiniBand interface of the node that the pods' interfaces
                      share.
                    minLength: 1
                    type: string
                required:
                - master
                type: object
              ipvlan:
                description: IPvlan is a network of ipvlan interfaces.
                properties:
                  bond:
                    description: Bond has the settings of the bond for several masters.
                    properties:
                      mode:
                        description: Mode is the number of a mode of the Linux bonding
                          driver.
                        format: int32
                        maximum: 6
                        minimum: 0
                        type: integer
                      name:
                        description: Name is the name of the bond interface, such
                          as bond0.
                        maxLength: 15
                        minLength: 1
                        type: string
                      options:
                        description: |-
                          Options are additional options of the bonding driver, as in
                          "primary=ens192;miimon=100".
                        type: string
                    required:
                    - mode
                    - name
                    type: object
                  ippools:
                    description: IPPools are the pools for pods that specify none.
                    properties:
                      ipv4:
                        description: |-
                          IPv4 has the names of IPv4 pools in order of preference, with or without
                          wildcards (*, ?, [a-z]).
                        items:
                          type: string
                        type: array
                        x-kubernetes-list-type: atomic
                      ipv6:
                        description: IPv6 has the names of IPv6 pools, in the same
                          format.
                        items:
                          type: string
                        type: array
                        x-kubernetes-list-type: atomic
                      matchMasterSubnet:
                        default: false
                        description: |-
                          MatchMasterSubnet restricts the pools to the subnets in which the
                          interface of the physical function has an address. Only sriov and
                          ib-sriov support it.
                        type: boolean
                    type: object
                  master:
                    description: |-
                      Master is the interface of the node that the pods' interfaces share, such
                      as ens192. Several interfaces are bonded, and bond is then required.
                    items:
                      maxLength: 15
                      minLength: 1
                      type: string
                    maxItems: 16
                    type: array
                    x-kubernetes-list-type: atomic
                  mtu:
                    default: 0
                    description: MTU is the MTU in bytes. 0 means the MTU of master.
                    format: int32
                    minimum: 0
                    type: integer
                  rdmaResourceName:
                    description: |-
                      RdmaResourceName is the resource of an RDMA device plugin. Pods of the
                      network must request it themselves.
                    type: string
                  vlanID:
                    description: VlanID is the VLAN of the pods on master. 0 means
                      none.
                    format: int32
                    maximum: 4094
                    minimum: 0
                    type: integer
                required:
                - master
                type: object
                x-kubernetes-validations:
                - fieldPath: .master
                  message: 'master is empty: name an interface of the nodes, like
                    ens192'
                  rule: self.master.size() > 0
                - fieldPath: .bond
                  message: 'several masters need a bond: say with name and mode how
                    they are bonded. If the nodes have different NICs, give these
                    one alternative name instead'
                  rule: self.master.size() < 2 || has(self.bond)
              macvlan:
                description: Macvlan is a network of macvlan interfaces.
                properties:
                  bond:
                    description: Bond has the settings of the bond for several masters.
                    properties:
                      mode:
                        description: Mode is the number of a mode of the Linux bonding
                          driver.
                        format: int32
                        maximum: 6
                        minimum: 0
                        type: integer
                      name:
                        description: Name is the name of the bond interface, such
                          as bond0.
                        maxLength: 15
                        minLength: 1
                        type: string
                      options:
                        description: |-
                          Options are additional options of the bonding driver, as in
                          "primary=ens192;miimon=100".
                        type: string
                    required:
                    - mode
                    - name
                    type: object
                  ippools:
                    description: IPPools are the pools for pods that specify none.
                    properties:
                      ipv4:
                        description: |-
                          IPv4 has the names of IPv4 pools in order of preference, with or without
                          wildcards (*, ?, [a-z]).
                        items:
                          type: string
                        type: array
                        x-kubernetes-list-type: atomic
                      ipv6:
                        description: IPv6 has the names of IPv6 pools, in the same
                          format.
                        items:
                          type: string
                        type: array
                        x-kubernetes-list-type: atomic
                      matchMasterSubnet:
                        default: false
                        description: |-
                          MatchMasterSubnet restricts the pools to the subnets in which the
                          interface of the physical function has an address. Only sriov and
                          ib-sriov support it.
                        type: boolean
                    type: object
                  master:
                    description: |-
                      Master is the interface of the node that the pods' interfaces share, such
                      as ens192. Several interfaces are bonded, and bond is then required.
                    items:
                      maxLength: 15
                      minLength: 1
                      type: string
                    maxItems: 16
                    type: array
                    x-kubernetes-list-type: atomic
                  mtu:
                    default: 0
                    description: MTU is the MTU in bytes. 0 means the MTU of master.
                    format: int32
                    minimum: 0
                    type: integer
                  rdmaResourceName:
                    description: |-
                      RdmaResourceName is the resource of an RDMA device plugin. Pods of the
                      network must request it themselves.
                    type: string
                  vlanID:
                    description: VlanID is the VLAN of the pods on master. 0 means
                      none.
                    format: int32
                    maximum: 4094
                    minimum: 0
                    type: integer
                required:
                - master
                type: object
                x-kubernetes-validations:
                - fieldPath: .master
                  message: 'master is empty: name an interface of the nodes, like
                    ens192'
                  rule: self.master.size() > 0
                - fieldPath: .bond
                  message: 'several masters need a bond: say with name and mode how
                    they are bonded. If the nodes have different NICs, give these
                    one alternative name instead'
                  rule: self.master.size() < 2 || has(self.bond)
              ovs:
                description: OVS is a network of Open vSwitch ports.
                properties:
                  bridge:
                    description: Bridge is the node's Open vSwitch bridge.
                    minLength: 1
                    type: string
                  deviceID:
                    description: DeviceID is the PCI address of the device of an offloaded
                      port.
                    type: string
                  ippools:
                    description: IPPools are the pools for pods that specify none.
                    properties:
                      ipv4:
                        description: |-
                          IPv4 has the names of IPv4 pools in order of preference, with or without
                          wildcards (*, ?, [a-z]).
                        items:
                          type: string
                        type: array
                        x-kubernetes-list-type: atomic
                      ipv6:
                        description: IPv6 has the names of IPv6 pools, in the same
                          format.
                        items:
                          type: string
                        type: array
                        x-kubernetes-list-type: atomic
                      matchMasterSubnet:
                        default: false
                        description: |-
                          MatchMasterSubnet restricts the pools to the subnets in which the
                          interface of the physical function has an address. Only sriov and
                          ib-sriov support it.
                        type: boolean
                    type: object
                  local:
                    description: Local allows a bridge without an uplink, which connects
                      only the pods of one node.
                    type: boolean
                  trunk:
                    description: Trunk has the tagged VLANs of the pods' ports.
                    items:
                      description: VLANRange is one VLAN (id) or a range of them (minID
                        to maxID).
                      properties:
                        id:
                          description: ID is a single VLAN.
                          format: int64
                          maximum: 4094
                          minimum: 0
                          type: integer
                        maxID:
                          description: MaxID is the last VLAN of a range.
                          format: int64
                          maximum: 4094
                          minimum: 0
                          type: integer
                        minID:
                          description: MinID is the first VLAN of a range.
                          format: int64
                          maximum: 4094
                          minimum: 0
                          type: integer
                      type: object
                      x-kubernetes-validations:
                      - message: 'an element of trunk is empty: give it an id, or
                          a minID and a maxID'
                        rule: has(self.id) || has(self.minID)
                      - message: 'minID and maxID go together: set both or none'
                        rule: has(self.minID) == has(self.maxID)
                      - fieldPath: .minID
                        message: 'minID is above maxID: lower it'
                        rule: '!has(self.minID) || !has(self.maxID) || self.minID
                          <= self.maxID'
                    maxItems: 256
                    type: array
                    x-kubernetes-list-type: atomic
                  vlan:
                    description: Vlan is the VLAN of the pods.
                    format: int32
                    maximum: 4094
                    minimum: 0
                    type: integer
                required:
                - bridge
                type: object
              singlePlugin:
                description: |-
                  SinglePlugin renders the main plugin alone and not as a list, for drivers
                  that take no list, such as dra-driver-sriov. There is no coordinator then.
                  It is ignored for the type custom.
                type: boolean
              sriov:
                description: SRIOV is a network of SR-IOV virtual functions.
                properties:
                  ippools:
                    description: IPPools are the pools for pods that specify none.
                    properties:
                      ipv4:
                        description: |-
                          IPv4 has the names of IPv4 pools in order of preference, with or without
                          wildcards (*, ?, [a-z]).
                        items:
                          type: string
                        type: array
                        x-kubernetes-list-type: atomic
                      ipv6:
                        description: IPv6 has the names of IPv6 pools, in the same
                          format.
                        items:
                          type: string
                        type: array
                        x-kubernetes-list-type: atomic
                      matchMasterSubnet:
                        default: false
                        description: |-
                          MatchMasterSubnet restricts the pools to the subnets in which the
                          interface of the physical function has an address. Only sriov and
                          ib-sriov support it.
                        type: boolean
                    type: object
                  maxTxRateMbps:
                    description: MaxTxRateMbps is the maximum transmit rate in Mbit/s.
                      0 means none.
                    format: int32
                    minimum: 0
                    type: integer
                  minTxRateMbps:
                    description: MinTxRateMbps is the minimum transmit rate in Mbit/s.
                      0 means none.
                    format: int32
                    minimum: 0
                    type: integer
                  mtu:
                    default: 0
                    description: MTU is the MTU in bytes. 0 keeps the present value.
                    format: int32
                    minimum: 0
                    type: integer
                  rdmaIsolation:
                    default: false
                    description: RdmaIsolation moves the function's RDMA device into
                      the pod.
                    type: boolean
                  resourceName:
                    description: |-
                      ResourceName is the resource of the SR-IOV device plugin that provides
                      the virtual functions.
                    minLength: 1
                    type: string
                  vlanID:
                    description: VlanID is the VLAN of the pods. 0 means none.
                    format: int32
                    maximum: 4094
                    minimum: 0
                    type: integer
                required:
                - resourceName
                type: object
                x-kubernetes-validations:
                - fieldPath: .minTxRateMbps
                  message: 'minTxRateMbps is above maxTxRateMbps: lower it'
                  rule: '!has(self.minTxRateMbps) || !has(self.maxTxRateMbps) || self.maxTxRateMbps
                    == 0 || self.minTxRateMbps <= self.maxTxRateMbps'
              vlan:
                description: Vlan is a network of VLAN interfaces.
                properties:
                  bond:
                    description: Bond has the settings of the bond for several masters.
                    properties:
                      mode:
                        description: Mode is the number of a mode of the Linux bonding
                          driver.
                        format: int32
                        maximum: 6
                        minimum: 0
                        type: integer
                      name:
                        description: Name is the name of the bond interface, such
                          as bond0.
                        maxLength: 15
                        minLength: 1
                        type: string
                      options:
                        description: |-
                          Options are additional options of the bonding driver, as in
                          "primary=ens192;miimon=100".
                        type: string
                    required:
                    - mode
                    - name
                    type: object
                  ippools:
                    description: IPPools are the pools for pods that specify none.
                    properties:
                      ipv4:
                        description: |-
                          IPv4 has the names of IPv4 pools in order of preference, with or without
                          wildcards (*, ?, [a-z]).
                        items:
                          type: string
                        type: array
                        x-kubernetes-list-type: atomic
                      ipv6:
                        description: IPv6 has the names of IPv6 pools, in the same
                          format.
                        items:
                          type: string
                        type: array
                        x-kubernetes-list-type: atomic
                      matchMasterSubnet:
                        default: false
                        description: |-
                          MatchMasterSubnet restricts the pools to the subnets in which the
                          interface of the physical function has an address. Only sriov and
                          ib-sriov support it.
                        type: boolean
                    type: object
                  master:
                    description: |-
                      Master is the interface of the node that the pods' interfaces share, such
                      as ens192. Several interfaces are bonded, and bond is then required.
                    items:
                      maxLength: 15
                      minLength: 1
                      type: string
                    maxItems: 16
                    type: array
                    x-kubernetes-list-type: atomic
                  mtu:
                    default: 0
                    description: MTU is the MTU in bytes. 0 means the MTU of master.
                    format: int32
                    minimum: 0
                    type: integer
                  rdmaResourceName:
                    description: |-
                      RdmaResourceName is the resource of an RDMA device plugin. Pods of the
                      network must request it themselves.
                    type: string
                  vlanID:
                    description: VlanID is the VLAN of the pods on master. 0 means
                      none.
                    format: int32
                    maximum: 4094
                    minimum: 0
                    type: integer
                  vlanMode:
                    default: manual
                    description: |-
                      VlanMode is manual for the VLAN in vlanID. With auto, vlanID must be
                      absent and the plugin gets no VLAN: it is for plugins with another source
                      of the VLAN.
                    enum:
                    - manual
                    - auto
                    type: string
                required:
                - master
                type: object
                x-kubernetes-validations:
                - fieldPath: .vlanID
                  message: 'vlanID is for vlanMode manual: remove it, or set vlanMode
                    to manual'
                  rule: self.vlanMode != 'auto' || !has(self.vlanID)
                - fieldPath: .master
                  message: 'master is empty: name an interface of the nodes, like
                    ens192'
                  rule: self.master.size() > 0
                - fieldPath: .bond
                  message: 'several masters need a bond: say with name and mode how
                    they are bonded. If the nodes have different NICs, give these
                    one alternative name instead'
                  rule: self.master.size() < 2 || has(self.bond)
            type: object
            x-kubernetes-validations:
            - fieldPath: .macvlan
              message: 'cniType is macvlan, but the block macvlan is missing: add
                it or correct cniType'
              rule: self.cniType != 'macvlan' || has(self.macvlan)
            - fieldPath: .macvlan
              message: 'the block macvlan is for cniType macvlan only: remove it or
                correct cniType'
              rule: self.cniType == 'macvlan' || !has(self.macvlan)
            - fieldPath: .ipvlan
              message: 'cniType is ipvlan, but the block ipvlan is missing: add it
                or correct cniType'
              rule: self.cniType != 'ipvlan' || has(self.ipvlan)
            - fieldPath: .ipvlan
              message: 'the block ipvlan is for cniType ipvlan only: remove it or
                correct cniType'
              rule: self.cniType == 'ipvlan' || !has(self.ipvlan)
            - fieldPath: .vlan
              message: 'cniType is vlan, but the block vlan is missing: add it or
                correct cniType'
              rule: self.cniType != 'vlan' || has(self.vlan)
            - fieldPath: .vlan
              message: 'the block vlan is for cniType vlan only: remove it or correct
                cniType'
              rule: self.cniType == 'vlan' || !has(self.vlan)
            - fieldPath: .sriov
              message: 'cniType is sriov, but the block sriov is missing: add it or
                correct cniType'
              rule: self.cniType != 'sriov' || has(self.sriov)
            - fieldPath: .sriov
              message: 'the block sriov is for cniType sriov only: remove it or correct
                cniType'
              rule: self.cniType == 'sriov' || !has(self.sriov)
            - fieldPath: .ovs
              message: 'cniType is ovs, but the block ovs is missing: add it or correct
                cniType'
              rule: self.cniType != 'ovs' || has(self.ovs)
            - fieldPath: .ovs
              message: 'the block ovs is for cniType ovs only: remove it or correct
                cniType'
              rule: self.cniType == 'ovs' || !has(self.ovs)
            - fieldPath: .ibsriov
              message: 'cniType is ib-sriov, but the block ibsriov is missing: add
                it or correct cniType'
              rule: self.cniType != 'ib-sriov' || has(self.ibsriov)
            - fieldPath: .ibsriov
              message: 'the block ibsriov is for cniType ib-sriov only: remove it
                or correct cniType'
              rule: self.cniType == 'ib-sriov' || !has(self.ibsriov)
            - fieldPath: .ipoib
              message: 'cniType is ipoib, but the block ipoib is missing: add it or
                correct cniType'
              rule: self.cniType != 'ipoib' || has(self.ipoib)
            - fieldPath: .bridge
              message: 'cniType is bridge, but the block bridge is missing: add it
                or correct cniType'
              rule: self.cniType != 'bridge' || has(self.bridge)
            - fieldPath: .ipoib
              message: 'the block ipoib is for cniType ipoib only: remove it or correct
                cniType'
              rule: self.cniType == 'ipoib' || !has(self.ipoib)
            - fieldPath: .bridge
              message: 'the block bridge is for cniType bridge only: remove it or
                correct cniType'
              rule: self.cniType == 'bridge' || !has(self.bridge)
            - fieldPath: .customCNI
              message: 'customCNI is for cniType custom only: remove it or correct
                cniType'
              rule: self.cniType == 'custom' || !has(self.customCNI) || self.customCNI.size()
                == 0
            - fieldPath: .customCNI
              message: customCNI must be a CNI configuration, a JSON object as text
              rule: '!has(self.customCNI) || self.customCNI.trim().size() == 0 ||
                (self.customCNI.trim().startsWith(''{'') && self.customCNI.trim().endsWith(''}''))'
            - fieldPath: .macvlan.ippools.matchMasterSubnet
              message: 'only sriov and ib-sriov can match the subnet of the master:
                remove matchMasterSubnet'
              rule: '!has(self.macvlan) || !has(self.macvlan.ippools) || !has(self.macvlan.ippools.matchMasterSubnet)
                || !self.macvlan.ippools.matchMasterSubnet'
            - fieldPath: .ipvlan.ippools.matchMasterSubnet
              message: 'only sriov and ib-sriov can match the subnet of the master:
                remove matchMasterSubnet'
              rule: '!has(self.ipvlan) || !has(self.ipvlan.ippools) || !has(self.ipvlan.ippools.matchMasterSubnet)
                || !self.ipvlan.ippools.matchMasterSubnet'
            - fieldPath: .vlan.ippools.matchMasterSubnet
              message: 'only sriov and ib-sriov can match the subnet of the master:
                remove matchMasterSubnet'
              rule: '!has(self.vlan) || !has(self.vlan.ippools) || !has(self.vlan.ippools.matchMasterSubnet)
                || !self.vlan.ippools.matchMasterSubnet'
            - fieldPath: .ipoib.ippools.matchMasterSubnet
              message: 'only sriov and ib-sriov can match the subnet of the master:
                remove matchMasterSubnet'
              rule: '!has(self.ipoib) || !has(self.ipoib.ippools) || !has(self.ipoib.ippools.matchMasterSubnet)
                || !self.ipoib.ippools.matchMasterSubnet'
            - fieldPath: .bridge.ippools.matchMasterSubnet
              message: 'only sriov and ib-sriov can match the subnet of the master:
                remove matchMasterSubnet'
              rule: '!has(self.bridge) || !has(self.bridge.ippools) || !has(self.bridge.ippools.matchMasterSubnet)
                || !self.bridge.ippools.matchMasterSubnet'
            - fieldPath: .ovs.ippools.matchMasterSubnet
              message: 'only sriov and ib-sriov can match the subnet of the master:
                remove matchMasterSubnet'
              rule: '!has(self.ovs) || !has(self.ovs.ippools) || !has(self.ovs.ippools.matchMasterSubnet)
                || !self.ovs.ippools.matchMasterSubnet'
        type: object
    served: true
    storage: true
    subresources: {}
