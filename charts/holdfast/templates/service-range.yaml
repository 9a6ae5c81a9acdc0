{{- /*
Before Kubernetes 1.33 there are no ServiceCIDR objects, and K3s, MicroK8s and managed clusters record the
range of Services nowhere else. The API server names the range when it refuses a Service with another
address. So the controller may create Services, and the policy limits it to dry runs.
*/ -}}
{{- if semverCompare "<1.33.0-0" .Capabilities.KubeVersion.Version }}
{{- $name := "holdfast-service-range" }}
{{ include "holdfast.policyHead" (dict "context" . "name" $name "account" "holdfast-controller") }}
  matchConstraints:
    resourceRules:
      - apiGroups: [""]
        apiVersions: [v1]
        resources: [services]
        operations: [CREATE]
  validations:
    - expression: request.?dryRun.orValue(false)
      reason: Forbidden
      message: the controller creates a Service only in a dry run.
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $name }}
  labels: {{- include "holdfast.labels" . | nindent 4 }}
rules:
  - apiGroups: [""]
    resources: [services]
    verbs: [create]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ $name }}
  labels: {{- include "holdfast.labels" . | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: {{ $name }}
subjects:
  - kind: ServiceAccount
    name: holdfast-controller
    namespace: {{ .Release.Namespace }}
{{- end }}
