{{- /* The values of Spiderpool's chart that are given and belong to a section of
spiderpool-values.yaml, as a JSON list of lines with their paths and what to write instead.
Argument: a dict of `context` and `section`. */ -}}
{{- define "holdfast.spiderpoolValues" -}}
{{- $rules := .context.Files.Get "spiderpool-values.yaml" | fromYaml -}}
{{- $lines := list -}}
{{- range $path, $instead := get $rules .section -}}
{{- $value := $.context.Values -}}
{{- range splitList "." $path }}{{ $value = get (kindIs "map" $value | ternary $value dict) . }}{{ end -}}
{{- $isTurnedOff := and (kindIs "bool" $value) (has $path $rules.alwaysOn) -}}
{{- if or $isTurnedOff (include "holdfast.isSet" $value) }}{{ $lines = append $lines (printf "%s: %s" $path $instead) }}{{ end -}}
{{- end -}}
{{- $lines | toJson -}}
{{- end }}

{{- /* Not empty if the argument, or any value below it, is other than null, false, zero or empty. */ -}}
{{- define "holdfast.isSet" -}}
{{- if kindIs "map" . }}{{ range . }}{{ include "holdfast.isSet" . }}{{ end }}{{ else if . }}true{{ end -}}
{{- end }}

{{- /* The values of this chart that are set, and that another value makes useless, as a JSON list of lines. Each
row has a condition, the reason, and the paths of the values with their defaults. */ -}}
{{- define "holdfast.idleValues" -}}
{{- $v := .Values -}}
{{- $multus := $v.multus.multusCNI -}}
{{- $pool := $v.clusterDefaultPool -}}
{{- $isNamed := and $multus.install $multus.defaultCniCRName -}}
{{- $hasMacvlan := eq $v.cni.type "macvlan" -}}
{{- $rows := list
  (list (not $multus.install) "the chart installs no Multus" (dict "multus.multusCNI.type" "" "multus.multusCNI.uninstall" true "multus.multusCNI.allowAnother" false "multus.multusCNI.log.logLevel" "error"))
  (list (ne (include "holdfast.multusType" .) "thick") "only the thick Multus has a daemon" (dict "multus.multusCNI.daemon.pluginHostPaths" list "multus.multusCNI.daemon.programHostPaths" list))
  (list (not $multus.defaultCniCRName) "it needs multus.multusCNI.defaultCniCRName" (dict "multus.multusCNI.defaultCniSpec" dict))
  (list (not $v.cni.install) "it needs cni.install=true" (dict "cni.type" "ptp" "cni.routes" true "cni.name" "holdfast" "cni.cniVersion" "1.0.0" "cni.master" "" "cni.mode" "bridge" "cni.ipMasq" true "cni.mtu" 0 "cni.defaultIPv4IPPool" list "cni.defaultIPv6IPPool" list "cni.coordinator" true "cni.extraPlugins" list))
  (list (and $v.cni.install $isNamed) "multus.multusCNI.defaultCniCRName names the default network" (dict "cni.install" false))
  (list (and $v.cni.install $hasMacvlan) "it is for cni.type=ptp" (dict "cni.routes" true "cni.ipMasq" true))
  (list (and $v.cni.install (not $hasMacvlan)) "it is for cni.type=macvlan" (dict "cni.master" "" "cni.mode" "bridge" "cni.coordinator" true))
  (list (not $pool.installIPv4IPPool) "it needs clusterDefaultPool.installIPv4IPPool=true" (dict "clusterDefaultPool.ipv4Subnet" "" "clusterDefaultPool.ipv4IPRanges" list "clusterDefaultPool.ipv4Gateway" ""))
  (list (not $pool.installIPv6IPPool) "it needs clusterDefaultPool.installIPv6IPPool=true" (dict "clusterDefaultPool.ipv6Subnet" "" "clusterDefaultPool.ipv6IPRanges" list "clusterDefaultPool.ipv6Gateway" ""))
  (list (not $v.global.metricsAuthorization) "without global.metricsAuthorization, the metrics are on httpPort" (dict "spiderpoolAgent.prometheus.port" 5711 "spiderpoolController.prometheus.port" 5721))
-}}
{{- $lines := list -}}
{{- range $row := $rows -}}
{{- range $path, $default := first $row | empty | ternary (dict) (last $row) -}}
{{- $value := $v -}}
{{- $isGiven := true -}}
{{- range splitList "." $path -}}
{{- $isGiven = and $isGiven (kindIs "map" $value) (hasKey $value .) -}}
{{- if $isGiven }}{{ $value = get $value . }}{{ end -}}
{{- end -}}
{{- if and $isGiven (ne (toJson $value) (toJson $default)) }}{{ $lines = append $lines (printf "%s: %s" $path (index $row 1)) }}{{ end -}}
{{- end -}}
{{- end -}}
{{- $lines | toJson -}}
{{- end }}
