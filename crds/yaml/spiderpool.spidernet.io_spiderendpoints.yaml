---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    controller-gen.kubebuilder.io/version: v0.23.0
  name: spiderendpoints.spiderpool.spidernet.io
spec:
  group: spiderpool.spidernet.io
  names:
    categories:
    - spiderpool
    - holdfast
    kind: SpiderEndpoint
    listKind: SpiderEndpointList
    plural: spiderendpoints
    shortNames:
    - se
    singular: spiderendpoint
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - description: The first interface.
      jsonPath: .status.current.ips[0].interface
      name: INTERFACE
      type: string
    - description: The pool of its IPv4 address.
      jsonPath: .status.current.ips[0].ipv4Pool
      name: IPV4POOL
      type: string
    - description: Its IPv4 address.
      jsonPath: .status.current.ips[0].ipv4
      name: IPV4
      type: string
    - description: The pool of its IPv6 address.
      jsonPath: .status.current.ips[0].ipv6Pool
      name: IPV6POOL
      type: string
    - description: Its IPv6 address.
      jsonPath: .status.current.ips[0].ipv6
      name: IPV6
      type: string
    - description: The node of the pod.
      jsonPath: .status.current.node
      name: NODE
      type: string
    - description: The owner of the pod.
      jsonPath: .status.ownerControllerName
      name: OWNER
      priority: 1
      type: string
    - description: For how long the addresses have been kept for a pod that the StatefulSet
        does not want.
      jsonPath: .metadata.annotations.holdfast\.dev/retained-since
      name: RETAINED
      priority: 1
      type: date
    - description: The interfaces after the first.
      jsonPath: .status.current.ips[1]['summaryInterfaces','interface']
      name: OTHER-INTERFACES
      type: string
    - description: Their addresses, in the same order.
      jsonPath: .status.current.ips[1]['summaryAddresses','ipv4','ipv6']
      name: OTHER-ADDRESSES
      type: string
    name: v2beta1
    schema:
      openAPIV3Schema:
        description: |-
          SpiderEndpoint has the addresses of the pod with the same namespace and name. The endpoint of a
          StatefulSet's pod remains when the pod is deleted, and records the addresses that the next pod of that name
          gets. Agents and controllers write it, and an administrator may create it with spec.requested.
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
            description: Spec has addresses for a pod that has not run in this cluster
              yet. It is ignored once there is a status.
            properties:
              backup:
                description: Backup is Holdfast's copy of the status, for backup tools
                  that drop the status. It overrides requested.
                properties:
                  ips:
                    description: IPs has one element for each interface.
                    items:
                      description: EndpointInterface has the addresses of one interface.
                      properties:
                        cleanGateway:
                          description: |-
                            CleanGateway is true if the interface has no default route although the
                            pool has a gateway.
                          type: boolean
                        interface:
                          description: Interface is the interface's name in the pod,
                            such as eth0.
                          type: string
                        ipv4:
                          description: |-
                            IPv4 is the IPv4 address with its subnet's prefix length, such as
                            10.6.168.101/16.
                          format: cidr
                          type: string
                        ipv4Gateway:
                          description: IPv4Gateway is the gateway of the IPv4 pool.
                          format: ipv4
                          type: string
                        ipv4PodOrder:
                          description: IPv4PodOrder orders this name's pods after
                            a restore of etcd.
                          type: string
                        ipv4Pool:
                          description: IPv4Pool is the name of the pool of the IPv4
                            address.
                          type: string
                        ipv6:
                          description: IPv6 is the IPv6 address with its subnet's
                            prefix length.
                          format: cidr
                          type: string
                        ipv6Gateway:
                          description: IPv6Gateway is the gateway of the IPv6 pool.
                          format: ipv6
                          type: string
                        ipv6PodOrder:
                          description: IPv6PodOrder is the same for IPv6.
                          type: string
                        ipv6Pool:
                          description: IPv6Pool is the name of the pool of the IPv6
                            address.
                          type: string
                        link:
                          description: Link is the master interface or the bridge
                            of the network, with its VLAN ID.
                          type: string
                        mac:
                          description: Mac is the MAC address that was assigned to
                            the interface.
                          type: string
                        network:
                          description: Network is the CNI configuration that assigned
                            the addresses, for a pod that keeps them.
                          type: string
                        routes:
                          description: Routes are the routes of the interface without
                            the default route.
                          items:
                            description: Route is a route of a pod's interface.
                            properties:
                              dst:
                                description: Dst is the destination network, such
                                  as 10.7.0.0/16.
                                maxLength: 43
                                type: string
                              gw:
                                description: |-
                                  Gw is the address of the router, such as 10.6.0.2 or fe80::2. Without it, the route goes through the pool's
                                  gateway, or is an on-link route if the pool has none. Leave it out in a pool with perNode.
                                maxLength: 39
                                type: string
                            required:
                            - dst
                            type: object
                          type: array
                          x-kubernetes-list-type: atomic
                        summaryAddresses:
                          description: |-
                            SummaryAddresses lists the addresses of summaryInterfaces, in
                            order. A plus joins those of one interface.
                          type: string
                        summaryInterfaces:
                          description: |-
                            SummaryInterfaces lists this interface and all later ones, for kubectl
                            get. Only the second has it, if they have several addresses
                            together. Holdfast never reads it.
                          type: string
                        vlan:
                          default: 0
                          description: Vlan is the VLAN ID of the interface, or 0.
                          format: int64
                          maximum: 4094
                          minimum: 0
                          type: integer
                      required:
                      - interface
                      type: object
                    type: array
                    x-kubernetes-list-type: atomic
                  ownerKind:
                    description: |-
                      OwnerKind is VirtualMachineInstance if the endpoint has the name of a virtual machine. Otherwise it is
                      the kind of the pod's owner, such as StatefulSet.
                    type: string
                required:
                - ips
                - ownerKind
                type: object
              requested:
                description: Requested has the addresses that an administrator asks
                  for, as `kubectl holdfast export` prints them.
                properties:
                  ips:
                    description: IPs has one element for each interface.
                    items:
                      description: EndpointInterface has the addresses of one interface.
                      properties:
                        cleanGateway:
                          description: |-
                            CleanGateway is true if the interface has no default route although the
                            pool has a gateway.
                          type: boolean
                        interface:
                          description: Interface is the interface's name in the pod,
                            such as eth0.
                          type: string
                        ipv4:
                          description: |-
                            IPv4 is the IPv4 address with its subnet's prefix length, such as
                            10.6.168.101/16.
                          format: cidr
                          type: string
                        ipv4Gateway:
                          description: IPv4Gateway is the gateway of the IPv4 pool.
                          format: ipv4
                          type: string
                        ipv4PodOrder:
                          description: IPv4PodOrder orders this name's pods after
                            a restore of etcd.
                          type: string
                        ipv4Pool:
                          description: IPv4Pool is the name of the pool of the IPv4
                            address.
                          type: string
                        ipv6:
                          description: IPv6 is the IPv6 address with its subnet's
                            prefix length.
                          format: cidr
                          type: string
                        ipv6Gateway:
                          description: IPv6Gateway is the gateway of the IPv6 pool.
                          format: ipv6
                          type: string
                        ipv6PodOrder:
                          description: IPv6PodOrder is the same for IPv6.
                          type: string
                        ipv6Pool:
                          description: IPv6Pool is the name of the pool of the IPv6
                            address.
                          type: string
                        link:
                          description: Link is the master interface or the bridge
                            of the network, with its VLAN ID.
                          type: string
                        mac:
                          description: Mac is the MAC address that was assigned to
                            the interface.
                          type: string
                        network:
                          description: Network is the CNI configuration that assigned
                            the addresses, for a pod that keeps them.
                          type: string
                        routes:
                          description: Routes are the routes of the interface without
                            the default route.
                          items:
                            description: Route is a route of a pod's interface.
                            properties:
                              dst:
                                description: Dst is the destination network, such
                                  as 10.7.0.0/16.
                                maxLength: 43
                                type: string
                              gw:
                                description: |-
                                  Gw is the address of the router, such as 10.6.0.2 or fe80::2. Without it, the route goes through the pool's
                                  gateway, or is an on-link route if the pool has none. Leave it out in a pool with perNode.
                                maxLength: 39
                                type: string
                            required:
                            - dst
                            type: object
                          type: array
                          x-kubernetes-list-type: atomic
                        summaryAddresses:
                          description: |-
                            SummaryAddresses lists the addresses of summaryInterfaces, in
                            order. A plus joins those of one interface.
                          type: string
                        summaryInterfaces:
                          description: |-
                            SummaryInterfaces lists this interface and all later ones, for kubectl
                            get. Only the second has it, if they have several addresses
                            together. Holdfast never reads it.
                          type: string
                        vlan:
                          default: 0
                          description: Vlan is the VLAN ID of the interface, or 0.
                          format: int64
                          maximum: 4094
                          minimum: 0
                          type: integer
                      required:
                      - interface
                      type: object
                    type: array
                    x-kubernetes-list-type: atomic
                  ownerKind:
                    description: |-
                      OwnerKind is VirtualMachineInstance if the endpoint has the name of a virtual machine. Otherwise it is
                      the kind of the pod's owner, such as StatefulSet.
                    type: string
                required:
                - ips
                - ownerKind
                type: object
            type: object
          status:
            description: Status has the pod, its addresses and its owner. It is not
              a subresource.
            properties:
              current:
                description: Current is the latest pod of this name, with its addresses.
                properties:
                  ips:
                    description: IPs has one element for each interface.
                    items:
                      description: EndpointInterface has the addresses of one interface.
                      properties:
                        cleanGateway:
                          description: |-
                            CleanGateway is true if the interface has no default route although the
                            pool has a gateway.
                          type: boolean
                        interface:
                          description: Interface is the interface's name in the pod,
                            such as eth0.
                          type: string
                        ipv4:
                          description: |-
                            IPv4 is the IPv4 address with its subnet's prefix length, such as
                            10.6.168.101/16.
                          format: cidr
                          type: string
                        ipv4Gateway:
                          description: IPv4Gateway is the gateway of the IPv4 pool.
                          format: ipv4
                          type: string
                        ipv4PodOrder:
                          description: IPv4PodOrder orders this name's pods after
                            a restore of etcd.
                          type: string
                        ipv4Pool:
                          description: IPv4Pool is the name of the pool of the IPv4
                            address.
                          type: string
                        ipv6:
                          description: IPv6 is the IPv6 address with its subnet's
                            prefix length.
                          format: cidr
                          type: string
                        ipv6Gateway:
                          description: IPv6Gateway is the gateway of the IPv6 pool.
                          format: ipv6
                          type: string
                        ipv6PodOrder:
                          description: IPv6PodOrder is the same for IPv6.
                          type: string
                        ipv6Pool:
                          description: IPv6Pool is the name of the pool of the IPv6
                            address.
                          type: string
                        link:
                          description: Link is the master interface or the bridge
                            of the network, with its VLAN ID.
                          type: string
                        mac:
                          description: Mac is the MAC address that was assigned to
                            the interface.
                          type: string
                        network:
                          description: Network is the CNI configuration that assigned
                            the addresses, for a pod that keeps them.
                          type: string
                        routes:
                          description: Routes are the routes of the interface without
                            the default route.
                          items:
                            description: Route is a route of a pod's interface.
                            properties:
                              dst:
                                description: Dst is the destination network, such
                                  as 10.7.0.0/16.
                                maxLength: 43
                                type: string
                              gw:
                                description: |-
                                  Gw is the address of the router, such as 10.6.0.2 or fe80::2. Without it, the route goes through the pool's
                                  gateway, or is an on-link route if the pool has none. Leave it out in a pool with perNode.
                                maxLength: 39
                                type: string
                            required:
                            - dst
                            type: object
                          type: array
                          x-kubernetes-list-type: atomic
                        summaryAddresses:
                          description: |-
                            SummaryAddresses lists the addresses of summaryInterfaces, in
                            order. A plus joins those of one interface.
                          type: string
                        summaryInterfaces:
                          description: |-
                            SummaryInterfaces lists this interface and all later ones, for kubectl
                            get. Only the second has it, if they have several addresses
                            together. Holdfast never reads it.
                          type: string
                        vlan:
                          default: 0
                          description: Vlan is the VLAN ID of the interface, or 0.
                          format: int64
                          maximum: 4094
                          minimum: 0
                          type: integer
                      required:
                      - interface
                      type: object
                    type: array
                    x-kubernetes-list-type: atomic
                  node:
                    description: Node is the name of the pod's node.
                    type: string
                  uid:
                    description: UID is the pod's UID.
                    type: string
                required:
                - ips
                - node
                - uid
                type: object
              ownerControllerName:
                description: |-
                  OwnerControllerName is the name of the pod's top-level owner, or of the
                  pod.
                type: string
              ownerControllerType:
                description: |-
                  OwnerControllerType is the kind of the pod's top-level owner, such as
                  StatefulSet or Deployment, or Pod for a pod without owner.
                type: string
            required:
            - current
            - ownerControllerName
            - ownerControllerType
            type: object
        type: object
    selectableFields:
    - jsonPath: .status.current.node
    served: true
    storage: true
    subresources: {}
