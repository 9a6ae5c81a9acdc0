{{- $secure := not (empty .Values.global.metricsAuthorization) }}
{{- if or $secure (include "holdfast.earlierPodsMayHave" (list . "--metrics-address")) }}
# The agents ask the API server for the account of a token, and whether it may get /metrics.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: holdfast-metrics
  labels: {{- include "holdfast.labels" . | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: system:auth-delegator
subjects:
  {{- range $secure | ternary (list "holdfast" "holdfast-controller") (list "holdfast") }}
  - kind: ServiceAccount
    name: {{ . }}
    namespace: {{ $.Release.Namespace }}
  {{- end }}
{{- end }}
