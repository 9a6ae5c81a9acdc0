{{- /*
Two jobs let Helm 4 apply the chart's pools, SpiderCoordinator and default network after an administrator
has edited them: see _edits.tpl. An upgrade or installation runs them only if there are edits. A rollback
always does, because its hooks were rendered before the edits were made.

In a cluster without nodes, Helm would wait for the jobs in vain.
*/ -}}
{{- $nodes := include "holdfast.trustedNodes" . }}
{{- $objects := include "holdfast.allEditableObjects" . | fromJsonArray }}
{{- if and $objects (include "holdfast.mayApplyOnServer" .) (ne $nodes "none") }}
{{- $manifests := list }}
{{- $operations := list "rollback" }}
{{- range $objects }}
{{- $manifests = append $manifests .manifest }}
{{- if .needsJobs }}{{ $operations = list "install" "upgrade" "rollback" }}{{ end }}
{{- end }}
{{- $before := print "pre-" (join ",pre-" $operations) }}
{{- $after := print "post-" (join ",post-" $operations) }}
{{- $name := "holdfast-edits" }}
{{- $hook := dict "helm.sh/hook" (print $before "," $after) "helm.sh/hook-weight" "-3" "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded" }}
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
  {{- range $manifests }}
  - apiGroups: [spiderpool.spidernet.io]
    resources: [{{ lower .kind }}s]
    resourceNames: [{{ quote .metadata.name }}]
    verbs: [get, update]
  {{- end }}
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
{{- if eq (.Values.platform | default "") "openshift" }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  {{- toYaml $meta | nindent 2 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: system:openshift:scc:privileged
subjects:
  - kind: ServiceAccount
    name: {{ $name }}
    namespace: {{ .Release.Namespace }}
{{- end }}
{{- /* The kubelet would expand a dollar sign in the argument. */}}
{{- $text := toJson $manifests | replace "$" "\\u0024" }}
{{- range $command, $events := dict "save-edits" $before "restore-edits" $after }}
{{- $job := include "holdfast.job" (dict "context" $ "nodes" $nodes "name" "edits" "args" (list $command (print "--objects=" $text))) }}
{{- $_ := set $hook "helm.sh/hook" $events }}
{{- $_ := set $hook "helm.sh/hook-weight" "-2" }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: holdfast-{{ $command }}-{{ sha256sum $job | trunc 8 }}
  namespace: {{ $.Release.Namespace }}
  {{- toYaml $meta | nindent 2 }}
spec:
  {{- $job | nindent 2 }}
{{- end }}
{{- end }}
