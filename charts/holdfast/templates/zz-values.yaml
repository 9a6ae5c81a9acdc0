{{- /*
Applies the values that have another name in Spiderpool's chart, and what `platform` stands for. A value
by the name of this chart has precedence, unless it is the default.

Helm renders the templates of a chart from the last name to the first, so all others see the result.
*/ -}}
{{- $agent := .Values.spiderpoolAgent -}}
{{- $controller := .Values.spiderpoolController -}}
{{- $coordinator := .Values.coordinator -}}
{{- if $coordinator.detectGateway }}{{ $_ := set .Values.ipam "enableGatewayDetection" true }}{{ end -}}
{{- if $coordinator.detectIPConflict }}{{ $_ := set .Values.ipam "enableIPConflictDetection" true }}{{ end -}}
{{- if and $controller.webhookPort (eq (int $agent.webhookPort) 5722) }}{{ $_ := set $agent "webhookPort" $controller.webhookPort }}{{ end -}}
{{- $update := (($agent.updateStrategy).rollingUpdate).maxUnavailable -}}
{{- if and $update (not $agent.maxUnavailable) }}{{ $_ := set $agent "maxUnavailable" $update }}{{ end -}}
{{- $image := .Values.multus.multusCNI.image | default dict -}}
{{- with $image.repository -}}
{{- $registry := hasKey $image "registry" | ternary $image.registry "ghcr.io" -}}
{{- $_ := set $.Values.multus.image "repository" (trimPrefix "/" (printf "%s/%s" ($registry | default "") .)) -}}
{{- end -}}
{{- with $image.tag }}{{ $_ := set $.Values.multus.image "tag" . }}{{ end -}}
{{- with $image.digest }}{{ $_ := set $.Values.multus.image "tag" (printf "%s@%s" (splitList "@" (toString $.Values.multus.image.tag) | first) .) }}{{ end -}}
{{- with $image.pullPolicy }}{{ $_ := set $.Values.multus.image "pullPolicy" . }}{{ end -}}
{{- $secrets := .Values.imagePullSecrets | default list -}}
{{- range list $image ($agent.image | default dict) ($controller.image | default dict) -}}
{{- range .imagePullSecrets }}{{ $secrets = append $secrets (kindIs "map" . | ternary . (dict "name" .)).name }}{{ end -}}
{{- end -}}
{{- $_ := set .Values "imagePullSecrets" (uniq $secrets) -}}

{{- with .Values.platform -}}
{{- $platform := get ($.Files.Get "platforms.yaml" | fromYaml) . -}}
{{- range $key, $default := dict "cniBinHostPath" "/opt/cni/bin" "cniConfHostPath" "/etc/cni/net.d" -}}
{{- if and (hasKey $platform $key) (eq (get $.Values.global $key) $default) }}{{ $_ := set $.Values.global $key (get $platform $key) }}{{ end -}}
{{- end -}}
{{- if and $platform.seLinuxOptions (not $agent.seLinuxOptions) }}{{ $_ := set $agent "seLinuxOptions" $platform.seLinuxOptions }}{{ end -}}
{{- if $platform.hasMultus }}{{ $_ := set $.Values.multus.multusCNI "install" false }}{{ end -}}
{{- /* Another network plugin tells the controller its pod CIDRs, unless Holdfast is that plugin. */ -}}
{{- $isTold := and $platform.hasOtherPlugin (eq (include "holdfast.multusDelegates" $) "node") -}}
{{- if and (eq $coordinator.podCIDRType "auto") (not $isTold) -}}
{{- $assumed := dict "podCIDRType" "none" "hijackCIDR" (append ($coordinator.hijackCIDR | default list) $platform.podNetwork) "assumes" $platform -}}
{{- $_ := set $.Values "coordinator" (merge $assumed $coordinator) -}}
{{- end -}}
{{- end -}}
