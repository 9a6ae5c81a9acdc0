---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    controller-gen.kubebuilder.io/version: v0.23.0
  name: ipblocks.holdfast.dev
spec:
  group: holdfast.dev
  names:
    categories:
    - holdfast
    kind: IPBlock
    listKind: IPBlockList
    plural: ipblocks
    shortNames:
    - ipb
    singular: ipblock
  scope: Cluster
  versions:
  - additionalPrinterColumns:
    - description: Number of addresses that are not leased, pinned or named.
      jsonPath: .spec.summary.free
      name: FREE
      type: integer
    - description: Each node with the last part of its leased addresses.
      jsonPath: .spec.summary.leases
      name: LEASES
      type: string
    - description: The last part of each pinned address, with its pod.
      jsonPath: .spec.summary.pins
      name: PINS
      type: string
    - description: The block's addresses.
      jsonPath: .spec.cidr
      name: CIDR
      priority: 10
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: AGE
      priority: 10
      type: date
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: |-
          IPBlock has the leases and pins of sixteen adjacent addresses. A lease is the
          right of a node to assign addresses to pods. A pin reserves an address for a
          pod of a StatefulSet. The name of a block is its CIDR. It belongs to no pool,
          so overlapping pools share it. Only agents and controllers write it.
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
            description: Spec has the leases and pins.
            properties:
              cidr:
                description: |-
                  CIDR is the network of the block, an aligned IPv4 /28 or IPv6 /124. It is
                  immutable and corresponds to the name.
                maxLength: 43
                type: string
                x-kubernetes-validations:
                - message: want an aligned IPv4 /28 or IPv6 /124, like 10.6.168.96/28
                  rule: 'isCIDR(self) && string(cidr(self).masked()) == self && cidr(self).prefixLength()
                    == (cidr(self).ip().family() == 4 ? 28 : 124)'
                - message: cidr cannot be changed
                  rule: self == oldSelf
              former:
                description: |-
                  Former lists the addresses whose pins were removed in the last hour. They
                  are free, and their former holders get them first.
                items:
                  description: FormerPin is a pin that was removed because its pod
                    was no longer wanted.
                  properties:
                    address:
                      description: Address is the released address.
                      maxLength: 39
                      type: string
                    interface:
                      description: Interface is the interface that had the address.
                      maxLength: 15
                      type: string
                    kind:
                      description: Kind is as in a pin.
                      maxLength: 63
                      type: string
                    pod:
                      description: Pod was the owner of the address, as namespace/name.
                      maxLength: 317
                      type: string
                    released:
                      description: Released is when the pin was removed.
                      format: date-time
                      type: string
                  required:
                  - address
                  - interface
                  - pod
                  - released
                  type: object
                maxItems: 16
                type: array
                x-kubernetes-list-map-keys:
                - address
                x-kubernetes-list-type: map
              leases:
                description: |-
                  Leases are the rights of nodes to assign addresses of the block to pods.
                  No address is in two of them.
                items:
                  description: Lease is the right of one node to assign a set of addresses
                    to pods.
                  properties:
                    addresses:
                      description: |-
                        Addresses are single addresses (10.6.168.101) and inclusive ranges
                        (10.6.168.101-10.6.168.104).
                      items:
                        maxLength: 79
                        type: string
                      maxItems: 8
                      minItems: 1
                      type: array
                      x-kubernetes-list-type: atomic
                    node:
                      description: Node is the name of the node, for information.
                      maxLength: 253
                      type: string
                    nodeUID:
                      description: |-
                        NodeUID is the UID of the Node object. It identifies the lessee: a Node
                        that was deleted and created again has no right to the old leases.
                      maxLength: 63
                      minLength: 1
                      type: string
                  required:
                  - addresses
                  - node
                  - nodeUID
                  type: object
                maxItems: 16
                type: array
                x-kubernetes-list-map-keys:
                - nodeUID
                x-kubernetes-list-type: map
              named:
                description: |-
                  Named lists the addresses that workloads name. Only the pods of that
                  workload get such an address.
                items:
                  description: NamedAddress keeps one address for the workload whose
                    pods ask for it.
                  properties:
                    address:
                      description: Address is the named address.
                      maxLength: 39
                      type: string
                    kind:
                      description: Kind is the kind of the workload, such as StatefulSet.
                      maxLength: 253
                      type: string
                    workload:
                      description: Workload is the workload, as namespace/name.
                      maxLength: 317
                      type: string
                  required:
                  - address
                  - kind
                  - workload
                  type: object
                maxItems: 16
                type: array
                x-kubernetes-list-map-keys:
                - address
                x-kubernetes-list-type: map
              pins:
                description: |-
                  Pins reserve addresses for pods of StatefulSets, whether the pods run or
                  not.
                items:
                  description: |-
                    Pin reserves one address for one interface of a StatefulSet's pod or of a
                    virtual machine.
                  properties:
                    address:
                      description: Address is the pinned address.
                      maxLength: 39
                      type: string
                    bearers:
                      description: |-
                        Bearers are the pods that may use the address of a virtual machine, each as
                        name/UID. The pin stays until they have ended. A question mark stands for
                        pods that are not known.
                      maxLength: 2048
                      type: string
                    interface:
                      description: Interface is the interface of the pod, such as
                        eth0.
                      maxLength: 15
                      type: string
                    kind:
                      description: |-
                        Kind is VirtualMachineInstance if pod names a virtual machine, and empty
                        for a StatefulSet's pod.
                      maxLength: 63
                      type: string
                    pod:
                      description: Pod is the owner of the address, as namespace/name.
                      maxLength: 317
                      type: string
                    releasing:
                      description: |-
                        Releasing marks a pin that seems to be no longer needed. The pin is
                        removed if a second check confirms that.
                      type: boolean
                  required:
                  - address
                  - interface
                  - pod
                  type: object
                maxItems: 16
                type: array
                x-kubernetes-list-map-keys:
                - address
                x-kubernetes-list-type: map
              summary:
                description: |-
                  Summary is a short form of leases and pins for `kubectl get`. Agents
                  never read it.
                properties:
                  free:
                    description: Free is the number of addresses that are not leased,
                      pinned or named.
                    format: int32
                    type: integer
                  leases:
                    description: 'Leases has each node with its addresses: "worker-1:101-104
                      worker-2:105".'
                    type: string
                  pins:
                    description: 'Pins has each pinned address with its pod: "101=default/test-sts-0".'
                    type: string
                required:
                - free
                type: object
            required:
            - cidr
            type: object
            x-kubernetes-validations:
            - fieldPath: .leases
              message: an address of a lease is not in cidr or not in its usual form
              rule: '!has(self.leases) || self.leases.all(l, l.addresses.all(r, [(r.contains(''-'')
                ? r.substring(0, r.indexOf(''-'')) : r), (r.contains(''-'') ? r.substring(r.indexOf(''-'')
                + 1) : r)].all(a, isIP(a) && cidr(self.cidr).containsIP(a) && ip.isCanonical(a))))'
            - fieldPath: .leases
              message: an address is in the leases of two nodes
              rule: '!has(self.leases) || [0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12,
                13, 14, 15].all(o, self.leases.filter(l, l.addresses.exists(r, ((r.contains(''-'')
                ? r.substring(0, r.indexOf(''-'')) : r).contains(''.'') ? int((r.contains(''-'')
                ? r.substring(0, r.indexOf(''-'')) : r).substring((r.contains(''-'')
                ? r.substring(0, r.indexOf(''-'')) : r).lastIndexOf(''.'') + 1)) %
                16 : '':123456789abcdef''.indexOf((r.contains(''-'') ? r.substring(0,
                r.indexOf(''-'')) : r).substring((r.contains(''-'') ? r.substring(0,
                r.indexOf(''-'')) : r).size() - 1).replace(''0'', '':''))) <= o &&
                o <= ((r.contains(''-'') ? r.substring(r.indexOf(''-'') + 1) : r).contains(''.'')
                ? int((r.contains(''-'') ? r.substring(r.indexOf(''-'') + 1) : r).substring((r.contains(''-'')
                ? r.substring(r.indexOf(''-'') + 1) : r).lastIndexOf(''.'') + 1))
                % 16 : '':123456789abcdef''.indexOf((r.contains(''-'') ? r.substring(r.indexOf(''-'')
                + 1) : r).substring((r.contains(''-'') ? r.substring(r.indexOf(''-'')
                + 1) : r).size() - 1).replace(''0'', '':''))))).size() <= 1)'
            - fieldPath: .pins
              message: the address of a pin is not in cidr or not in its usual form
              rule: '!has(self.pins) || self.pins.all(p, isIP(p.address) && cidr(self.cidr).containsIP(p.address)
                && ip.isCanonical(p.address))'
        required:
        - spec
        type: object
        x-kubernetes-validations:
        - fieldPath: .spec.cidr
          message: the name must be the cidr, as in 10.6.168.96-28; an IPv6 address
            with all its digits
          rule: 'self.spec.cidr.contains('':'') ? self.metadata.name.matches(''^([0-9a-f]{4}-){8}124$'')
            && string(cidr(self.metadata.name.substring(0, 39).replace(''-'', '':'')
            + ''/124'')) == self.spec.cidr : self.metadata.name == self.spec.cidr.replace(''/'',
            ''-'')'
    served: true
    storage: true
    subresources: {}
