---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    controller-gen.kubebuilder.io/version: v0.23.0
  name: nodereports.holdfast.dev
spec:
  group: holdfast.dev
  names:
    kind: NodeReport
    listKind: NodeReportList
    plural: nodereports
    singular: nodereport
  scope: Cluster
  versions:
  - name: v1alpha1
    schema:
      openAPIV3Schema:
        description: |-
          NodeReport tells the controller which addresses a node and its pods have, and
          which of them NetworkPolicies isolate. It has the name of its Node, and exists
          while a policy isolates any pod on a LAN. Only that node's agent writes it.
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
              addresses:
                description: Addresses are the node's own addresses.
                items:
                  type: string
                maxItems: 256
                type: array
                x-kubernetes-list-type: atomic
              nodeUID:
                description: NodeUID is the UID of the Node.
                type: string
              pods:
                description: Pods has an item for each address that a pod of the node
                  has from Holdfast.
                items:
                  description: PodAddress is one address of a running pod.
                  properties:
                    address:
                      description: Address is the address. It counts only while the
                        node has its lease.
                      type: string
                    egress:
                      description: Egress is set if the node isolates the address
                        for egress.
                      type: boolean
                    ingress:
                      description: Ingress is set if the node isolates the address
                        for ingress.
                      type: boolean
                    namespace:
                      description: Namespace is the pod's namespace.
                      maxLength: 63
                      pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?$
                      type: string
                    podUID:
                      description: PodUID is the UID by which the container runtime
                        knows the pod.
                      type: string
                    policies:
                      description: Policies has the IDs of the NetworkPolicies that
                        admit connections to the address.
                      items:
                        maxLength: 16
                        type: string
                      maxItems: 64
                      type: array
                      x-kubernetes-list-type: atomic
                  required:
                  - address
                  - namespace
                  - podUID
                  type: object
                type: array
                x-kubernetes-list-type: atomic
            required:
            - nodeUID
            type: object
        required:
        - spec
        type: object
    served: true
    storage: true
