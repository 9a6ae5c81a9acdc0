{{- /*
What a Prometheus operator and Grafana's sidecar take. monitoring/ has the same rules and the
same dashboard as files for others.
*/ -}}
{{- $controller := .Values.spiderpoolController -}}
{{- $secure := .Values.global.metricsAuthorization -}}
{{- range $name, $of := dict "agent" .Values.spiderpoolAgent "controller" $controller -}}
{{- $monitor := $of.prometheus.serviceMonitor -}}
{{- if $monitor.install }}
{{- if and $secure (not $monitor.authorization) }}{{ fail (printf "%s.prometheus.serviceMonitor.install=true and global.metricsAuthorization=true: write into serviceMonitor.authorization the token of an account that may get /metrics, such as {credentials: {name: prometheus-token, key: token}}" (eq $name "agent" | ternary "spiderpoolAgent" "spiderpoolController")) }}{{ end }}
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: holdfast-{{ $name }}
  namespace: {{ $monitor.namespace | default $.Release.Namespace }}
  labels: {{- include "holdfast.labels" $ | nindent 4 }}
    {{- with $monitor.labels }}{{ toYaml . | nindent 4 }}{{ end }}
  {{- with $monitor.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  namespaceSelector:
    matchNames: [{{ $.Release.Namespace }}]
  selector:
    matchLabels:
      app.kubernetes.io/name: holdfast
      app.kubernetes.io/component: {{ $name }}
  podMetricsEndpoints:
    - port: {{ $secure | ternary "metrics" "http" }}
      path: /metrics
      relabelings:
        - {action: replace, sourceLabels: [__meta_kubernetes_pod_node_name], targetLabel: node}
      {{- with $monitor.interval }}
      interval: {{ . }}
      {{- end }}
      {{- if $secure }}
      scheme: https
      tlsConfig:
        insecureSkipVerify: true
      authorization: {{- toYaml $monitor.authorization | nindent 8 }}
      {{- end }}
{{- end }}
{{- end }}
{{- $rule := .Values.spiderpoolAgent.prometheus.prometheusRule -}}
{{- if not $rule.install }}{{ $rule = dig "prometheus" "prometheusRule" dict $controller }}{{ end -}}
{{- if $rule.install }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: holdfast
  namespace: {{ $rule.namespace | default .Release.Namespace }}
  labels: {{- include "holdfast.labels" . | nindent 4 }}
    {{- with $rule.labels }}{{ toYaml . | nindent 4 }}{{ end }}
  {{- with $rule.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  groups:
    {{- (.Files.Get "monitoring/alerts.yaml" | fromYaml).groups | toYaml | nindent 4 }}
    {{- if $rule.spiderpoolNames }}
    {{- (.Files.Get "monitoring/spiderpool-names.yaml" | fromYaml).groups | toYaml | nindent 4 }}
    {{- end }}
{{- end }}
{{- $dashboard := .Values.grafanaDashboard -}}
{{- if $dashboard.install }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: holdfast-dashboard
  namespace: {{ $dashboard.namespace | default .Release.Namespace }}
  labels: {{- include "holdfast.labels" . | nindent 4 }}
    {{- toYaml ($dashboard.labels | default (dict "grafana_dashboard" "1")) | nindent 4 }}
  {{- with $dashboard.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
data:
  holdfast.json: {{ .Files.Get "monitoring/dashboard.json" | toJson }}
{{- end }}
