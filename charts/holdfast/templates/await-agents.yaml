{{- /*
Has Helm wait for the agents. `--wait` accepts a DaemonSet of which as many pods are missing as an upgrade
replaces at a time, which may be all. So a job looks at each node, and leaves out those that are down:
without `--wait`, an upgrade succeeds beside them.

In a cluster without nodes there is nothing to wait for.
*/ -}}
{{- $nodes := include "holdfast.trustedNodes" . }}
{{- if ne $nodes "none" }}
{{- $job := include "holdfast.job" (dict "context" . "nodes" $nodes "name" "await-agents" "args" (list "await-agents" (printf "--namespace=%s" .Release.Namespace))) }}
{{- $name := "holdfast-await-agents" }}
{{- $hook := dict "helm.sh/hook" "post-install,post-upgrade,post-rollback" "helm.sh/hook-weight" "1" "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded" }}
{{- $meta := dict "labels" (include "holdfast.labels" . | fromYaml) "annotations" $hook }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  {{- toYaml $meta | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $name }}
  {{- toYaml $meta | nindent 2 }}
rules:
  - apiGroups: [""]
    resources: [nodes]
    verbs: [get]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ $name }}
  {{- toYaml $meta | nindent 2 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: {{ $name }}
subjects:
  - kind: ServiceAccount
    name: {{ $name }}
    namespace: {{ .Release.Namespace }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  {{- toYaml $meta | nindent 2 }}
rules:
  - apiGroups: [""]
    resources: [pods]
    verbs: [list]
  - apiGroups: [apps]
    resources: [daemonsets, controllerrevisions]
    verbs: [list]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  {{- toYaml $meta | nindent 2 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ $name }}
subjects:
  - kind: ServiceAccount
    name: {{ $name }}
    namespace: {{ .Release.Namespace }}
---
{{- $_ := set $hook "helm.sh/hook-weight" "2" }}
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-{{ sha256sum $job | trunc 8 }}
  namespace: {{ .Release.Namespace }}
  {{- toYaml $meta | nindent 2 }}
spec:
  {{- $job | nindent 2 }}
  # The job of a failed upgrade loses its account to the next one. No further pod could start without it.
  podFailurePolicy:
    rules:
      - action: FailJob
        onExitCodes: {operator: In, values: [3]}
{{- end }}
