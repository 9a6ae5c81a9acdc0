---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    controller-gen.kubebuilder.io/version: v0.23.0
  name: addresssets.holdfast.dev
spec:
  group: holdfast.dev
  names:
    kind: AddressSet
    listKind: AddressSetList
    plural: addresssets
    singular: addressset
  scope: Cluster
  versions:
  - additionalPrinterColumns:
    - description: The selector of namespaces.
      jsonPath: .spec.selector.namespaces
      name: NAMESPACES
      type: string
    - description: The selector of pods.
      jsonPath: .spec.selector.pods
      name: PODS
      type: string
    - description: The named port.
      jsonPath: .spec.selector.port
      name: PORT
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: AGE
      type: date
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: |-
          AddressSet has addresses that nodes need to enforce NetworkPolicies. The set
          "nodes" has the nodes' own addresses, "isolated.NAMESPACE" those of a
          namespace's pods that are isolated for ingress, and every other set those of
          the pods that a selector matches. Only controllers write it.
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
            description: Spec has the addresses.
            properties:
              groups:
                description: Groups has the addresses. No address is in two groups.
                items:
                  description: AddressGroup has those addresses of a set that are
                    treated alike.
                  properties:
                    addresses:
                      description: Addresses are single addresses (10.6.168.101) and
                        inclusive ranges (10.6.168.101-10.6.168.104).
                      items:
                        type: string
                      type: array
                      x-kubernetes-list-type: atomic
                    policies:
                      description: Policies has the IDs of the NetworkPolicies that
                        admit connections to these isolated addresses.
                      items:
                        type: string
                      type: array
                      x-kubernetes-list-type: atomic
                    port:
                      description: Port is the number that the selector's named port
                        has at these addresses.
                      format: int32
                      type: integer
                  required:
                  - addresses
                  type: object
                type: array
                x-kubernetes-list-type: atomic
              selector:
                description: Selector says which pods the set has. The sets of nodes
                  and of isolated pods have none.
                properties:
                  namespaces:
                    description: Namespaces is a label selector, as kubectl takes
                      it. An empty one matches all namespaces.
                    type: string
                  pods:
                    description: Pods is a label selector. An empty one matches all
                      pods.
                    type: string
                  port:
                    description: Port limits the set to the pods with this named port,
                      such as http/TCP.
                    type: string
                type: object
            type: object
        required:
        - spec
        type: object
    served: true
    storage: true
    subresources: {}
