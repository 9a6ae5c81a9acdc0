{{- /* The namespaces whose networks are for all pods, with commas between them. Empty stands for all namespaces. */ -}}
{{- define "holdfast.sharedNamespaces" -}}
{{- $listed := .Values.multus.sharedNamespaces | default list -}}
{{- if not (has "*" $listed) }}{{ concat (list "kube-system" .Release.Namespace) $listed | uniq | join "," }}{{ end -}}
{{- end }}

{{- /* A message if running pods use networks that these values close to them, or empty. The pods are read only
when the shared namespaces change, so that no tenant's pod can hold up a later upgrade. */ -}}
{{- define "holdfast.closedNetworks" -}}
{{- $shared := include "holdfast.sharedNamespaces" . -}}
{{- $installed := dig "data" "settings.yml" "" (lookup "v1" "ConfigMap" .Release.Namespace .Values.global.configName) | fromYaml -}}
{{- if and $shared (ne $shared ($installed.sharedNamespaces | default "")) -}}
{{- $open := splitList "," $shared -}}
{{- $closed := dict -}}
{{- $example := "" -}}
{{- range (lookup "v1" "Pod" "" "").items -}}
{{- if and .metadata.annotations (eq (dig "status" "phase" "" .) "Running") (not .spec.hostNetwork) -}}
{{- $pod := .metadata -}}
{{- $text := print (get $pod.annotations "k8s.v1.cni.cncf.io/networks") "," (get $pod.annotations "v1.multus-cni.io/default-network") -}}
{{- /* A network is written as NAMESPACE/NAME, or in JSON with the key namespace. */ -}}
{{- $named := list -}}
{{- range regexFindAll `"namespace"\s*:\s*"[-a-z0-9]+` $text -1 }}{{ $named = append $named (splitList `"` . | last) }}{{ end -}}
{{- range regexFindAll `(^|,)\s*[-a-z0-9]+\s*/` (regexReplaceAll `"[^"]*"` $text "") -1 }}{{ $named = append $named (regexFind `[-a-z0-9]+` .) }}{{ end -}}
{{- range $named -}}
{{- if not (or (eq . $pod.namespace) (has . $open)) -}}
{{- $_ := set $closed . true -}}
{{- $example = $example | default (printf "pod %s/%s uses a network of namespace %s" $pod.namespace $pod.name .) -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- with $example -}}
{{- $all := concat ($.Values.multus.sharedNamespaces | default list) (keys $closed | sortAlpha) | join "," -}}
{{ . }}, which would be closed to it from its next start. Set multus.sharedNamespaces={{ printf "{%s}" $all }} to keep all networks that pods use open to them
{{- end -}}
{{- end -}}
{{- end }}
