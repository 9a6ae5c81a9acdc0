{{- /* The default pool of one IP version. Argument: a dict of `context` and `version`. */ -}}
{{- define "holdfast.poolObject" -}}
{{- $pool := .context.Values.clusterDefaultPool -}}
{{- $ip := printf "ipv%d" .version -}}
{{- $name := get $pool (print $ip "IPPoolName") -}}
{{- if and (get $pool (printf "installIPv%dIPPool" .version)) (include "holdfast.owns" (dict "context" .context "kind" "SpiderIPPool" "name" $name)) }}
apiVersion: spiderpool.spidernet.io/v2beta1
kind: SpiderIPPool
metadata:
  name: {{ $name }}
  labels: {{- include "holdfast.labels" .context | nindent 4 }}
  annotations:
    helm.sh/resource-policy: keep
    # Argo CD honours Helm's annotation only when the application is deleted.
    argocd.argoproj.io/sync-options: Prune=false
    {{- if include "holdfast.pointToPoint" .context }}
    holdfast.dev/routed: "true"
    {{- end }}
spec:
  ipVersion: {{ .version }}
  default: true
  subnet: {{ get $pool (print $ip "Subnet") | quote }}
  ips: {{- get $pool (print $ip "IPRanges") | default list | toYaml | nindent 4 }}
  {{- with get $pool (print $ip "Gateway") }}
  gateway: {{ . | quote }}
  {{- end }}
{{- end }}
{{- end }}

{{- /* The SpiderSubnet around the default pool of one IP version. Argument: as for holdfast.poolObject. */ -}}
{{- define "holdfast.subnetObject" -}}
{{- $pool := .context.Values.clusterDefaultPool -}}
{{- $ip := printf "ipv%d" .version -}}
{{- if include "holdfast.ownsDefaultSubnet" . }}
apiVersion: spiderpool.spidernet.io/v2beta1
kind: SpiderSubnet
metadata:
  name: {{ include "holdfast.defaultSubnetName" . | quote }}
  labels: {{- include "holdfast.labels" .context | nindent 4 }}
  annotations:
    helm.sh/resource-policy: keep
    argocd.argoproj.io/sync-options: Prune=false
    {{- if include "holdfast.pointToPoint" .context }}
    holdfast.dev/routed: "true"
    {{- end }}
spec:
  ipVersion: {{ .version }}
  subnet: {{ get $pool (print $ip "Subnet") | quote }}
  ips: {{- get $pool (print $ip "IPRanges") | default list | toYaml | nindent 4 }}
  {{- with get $pool (print $ip "Gateway") }}
  gateway: {{ . | quote }}
  {{- end }}
{{- end }}
{{- end }}

{{- define "holdfast.ipv4SubnetObject" }}{{ include "holdfast.subnetObject" (dict "context" . "version" 4) }}{{ end }}
{{- define "holdfast.ipv6SubnetObject" }}{{ include "holdfast.subnetObject" (dict "context" . "version" 6) }}{{ end }}
{{- define "holdfast.ipv4PoolObject" }}{{ include "holdfast.poolObject" (dict "context" . "version" 4) }}{{ end }}
{{- define "holdfast.ipv6PoolObject" }}{{ include "holdfast.poolObject" (dict "context" . "version" 6) }}{{ end }}

{{- include "holdfast.editableManifests" (list . "holdfast.ipv4SubnetObject" "holdfast.ipv6SubnetObject" "holdfast.ipv4PoolObject" "holdfast.ipv6PoolObject") }}
