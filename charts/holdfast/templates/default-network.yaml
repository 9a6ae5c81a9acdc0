{{- define "holdfast.networkObject" -}}
{{- $multus := .Values.multus.multusCNI -}}
{{- $name := $multus.defaultCniCRName -}}
{{- if and $multus.install $name $multus.defaultCniSpec (include "holdfast.owns" (dict "context" . "kind" "SpiderMultusConfig" "namespace" .Release.Namespace "name" $name)) }}
apiVersion: spiderpool.spidernet.io/v2beta1
kind: SpiderMultusConfig
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  labels: {{- include "holdfast.labels" . | nindent 4 }}
  # No pod starts on a node whose Multus has a default network that is gone.
  annotations:
    helm.sh/resource-policy: keep
    argocd.argoproj.io/sync-options: Prune=false
spec: {{- toYaml $multus.defaultCniSpec | nindent 2 }}
{{- end }}
{{- end }}

{{- include "holdfast.editableManifests" (list . "holdfast.networkObject") }}
