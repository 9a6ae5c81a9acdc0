{{- define "holdfast.coordinatorObject" -}}
{{- $c := .Values.coordinator -}}
{{- if and $c.enabled (include "holdfast.owns" (dict "context" . "kind" "SpiderCoordinator" "name" $c.name)) }}
apiVersion: spiderpool.spidernet.io/v2beta1
kind: SpiderCoordinator
metadata:
  name: {{ $c.name }}
  labels: {{- include "holdfast.labels" . | nindent 4 }}
spec:
  mode: {{ $c.mode }}
  podCIDRType: {{ $c.podCIDRType }}
  tunePodRoutes: {{ $c.tunePodRoutes }}
  {{- with $c.hijackCIDR }}
  hijackCIDR: {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- with $c.policyRoutes }}
  policyRoutes: {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- with $c.vethLinkAddress }}
  vethLinkAddress: {{ . | quote }}
  {{- end }}
  vethMTU: {{ int $c.vethMTU }}
{{- end }}
{{- end }}

{{- include "holdfast.editableManifests" (list . "holdfast.coordinatorObject") }}
