{{- /*
Helm installs the CustomResourceDefinitions of crds/ and never updates them. So a job does it before an
upgrade, and before an installation, which may find those of an earlier release or of Spiderpool. The job
also leaves their schemas without a field manager, so that Helm 4 can later install another release. A
rollback runs no such hook, and leaves the later definitions: they have all that earlier agents store.

Like those of webhook-certificate.yaml, the objects of an upgrade are no hooks in a cluster without nodes.
An installation has no job there, nor for tools such as Argo CD, which apply the definitions themselves.
*/ -}}
{{- $nodes := include "holdfast.trustedNodes" . }}
{{- $hasNodes := and (lookup "v1" "Namespace" "" "kube-system") (ne $nodes "none") }}
{{- if or .Release.IsUpgrade $hasNodes }}
{{- $job := include "holdfast.job" (dict "context" . "nodes" $nodes "name" "install-crds" "args" (list "install-crds" (printf "--refuse-losses=%t" .Release.IsInstall))) }}
{{- $name := "holdfast-install-crds" }}
{{- $meta := dict "labels" (include "holdfast.labels" . | fromYaml) }}
{{- if ne $nodes "none" }}
{{- $_ := set $meta "annotations" (dict "helm.sh/hook" (.Release.IsUpgrade | ternary "pre-upgrade" "pre-install") "helm.sh/hook-weight" "-1" "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded") }}
{{- end }}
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
  - apiGroups: [apiextensions.k8s.io]
    resources: [customresourcedefinitions]
    resourceNames:
      - addresssets.holdfast.dev
      - ipblocks.holdfast.dev
      - nodereports.holdfast.dev
      - spidercoordinators.spiderpool.spidernet.io
      - spiderendpoints.spiderpool.spidernet.io
      - spiderippools.spiderpool.spidernet.io
      - spidermultusconfigs.spiderpool.spidernet.io
      - spiderreservedips.spiderpool.spidernet.io
      - spidersubnets.spiderpool.spidernet.io
    verbs: [get, create, patch]
  {{- if .Release.IsInstall }}
  # Spiderpool's definitions stay if one of its objects would lose a field.
  - apiGroups: [holdfast.dev, spiderpool.spidernet.io]
    resources: [addresssets, ipblocks, nodereports, spidercoordinators, spiderendpoints, spiderippools, spidermultusconfigs, spiderreservedips, spidersubnets]
    verbs: [list]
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
---
{{- if eq (.Values.platform | default "") "openshift" }}
# That of openshift.yaml comes later.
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
---
{{- end }}
{{- with $meta.annotations }}{{ $_ := set . "helm.sh/hook-weight" "0" }}{{ end }}
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-{{ sha256sum $job | trunc 8 }}
  namespace: {{ .Release.Namespace }}
  {{- toYaml $meta | nindent 2 }}
spec:
  {{- $job | nindent 2 }}
{{- end }}
