{{- /*
Roles that an administrator can give to a team, beside edit in its namespaces. The chart binds neither.
They are two, because pools have no namespace, and a ClusterRoleBinding for them would let a team
release the addresses of all others.
*/ -}}
# For a ClusterRoleBinding. It only reads.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: holdfast-developer
  labels: {{- include "holdfast.labels" . | nindent 4 }}
rules:
  - apiGroups: [spiderpool.spidernet.io]
    resources: [spiderippools, spiderreservedips, spidersubnets, spidercoordinators]
    verbs: [get, list]
  - apiGroups: [holdfast.dev]
    resources: [ipblocks]
    verbs: [get, list]
  {{- if or .Values.multus.multusCNI.install .Values.multus.enableMultusConfig }}
  - apiGroups: [k8s.cni.cncf.io]
    resources: [network-attachment-definitions]
    verbs: [get, list]
  {{- end }}
  # Pools select nodes, and the settings decide what a pod gets.
  - apiGroups: [""]
    resources: [nodes]
    verbs: [list]
  - apiGroups: [""]
    resources: [configmaps]
    resourceNames: [{{ .Values.global.configName }}]
    verbs: [get]
---
# For a RoleBinding in the team's namespace. The deletion of a SpiderEndpoint releases what no pod has or awaits.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: holdfast-releaser
  labels: {{- include "holdfast.labels" . | nindent 4 }}
rules:
  - apiGroups: [spiderpool.spidernet.io]
    resources: [spiderendpoints]
    verbs: [get, list, delete]
