{{- /*
The NetworkAttachmentDefinition of the Kubernetes Network Custom Resource
Definition De-facto Standard (k8snetworkplumbingwg/multi-net-spec). Other products
install it too. Therefore this chart installs it only if it is missing or is from this
release, and never removes it, which would delete all NetworkAttachmentDefinitions.
Argo CD cannot see whose it is, and needs multus.installCRD=false to leave it alone.
*/ -}}
{{- $name := "network-attachment-definitions.k8s.cni.cncf.io" -}}
{{- $found := lookup "apiextensions.k8s.io/v1" "CustomResourceDefinition" "" $name -}}
{{- $needed := or .Values.multus.multusCNI.install .Values.multus.enableMultusConfig -}}
{{- if and $needed .Values.multus.installCRD (include "holdfast.isFree" (dict "context" . "found" $found)) }}
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: {{ $name }}
  labels: {{- include "holdfast.labels" . | nindent 4 }}
  annotations:
    helm.sh/resource-policy: keep
    argocd.argoproj.io/sync-options: Prune=false
spec:
  group: k8s.cni.cncf.io
  scope: Namespaced
  names:
    plural: network-attachment-definitions
    singular: network-attachment-definition
    kind: NetworkAttachmentDefinition
    listKind: NetworkAttachmentDefinitionList
    shortNames: [net-attach-def]
  {{- if and $found (include "holdfast.appliesOnServer" .) }}
  {{- /* Another product may have applied its own schema since, and Helm 4 would fail on that. */}}
  versions: {{- toYaml $found.spec.versions | nindent 4 }}
  {{- else }}
  versions:
    - name: v1
      served: true
      storage: true
      schema:
        openAPIV3Schema:
          description: An additional network for pods.
          type: object
          properties:
            apiVersion:
              description: The API group and version of this object.
              type: string
            kind:
              description: NetworkAttachmentDefinition.
              type: string
            metadata:
              type: object
            spec:
              description: The configuration of the network.
              type: object
              properties:
                config:
                  description: >-
                    A CNI configuration or configuration list, as JSON. If it is empty,
                    Multus uses the configuration with this object's name on the node.
                  type: string
  {{- end }}
{{- end }}
