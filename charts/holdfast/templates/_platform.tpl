{{- /* The value of `platform` that fits the cluster's nodes, or empty. The arguments of a K3s server say whether it
runs its flannel. Flannel's annotations count only without a server's Node, because they stay after a switch, and a
DaemonSet of flannel writes them too. */ -}}
{{- define "holdfast.platformOfNodes" -}}
{{- $found := "" -}}
{{- $serverArguments := "" -}}
{{- $hasFlannel := false -}}
{{- range (lookup "v1" "Node" "" "").items -}}
{{- $found = regexFind "k3s|rke2" (dig "status" "nodeInfo" "kubeletVersion" "" .) | default $found -}}
{{- if hasKey (.metadata.labels | default dict) "microk8s.io/cluster" }}{{ $found = "microk8s" }}{{ end -}}
{{- $annotations := .metadata.annotations | default dict -}}
{{- if contains `"server"` (get $annotations "k3s.io/node-args") }}{{ $serverArguments = get $annotations "k3s.io/node-args" }}{{ end -}}
{{- if hasKey $annotations "flannel.alpha.coreos.com/backend-type" }}{{ $hasFlannel = true }}{{ end -}}
{{- end -}}
{{- with $serverArguments }}{{ $hasFlannel = not (contains `"--flannel-backend","none"` .) }}{{ end -}}
{{- if and (eq $found "k3s") (not $hasFlannel) }}k3s-no-flannel{{ else }}{{ $found }}{{ end -}}
{{- end }}

{{- /* Why the nodes' runtime would not read the directory of CNI configurations that follows from `platform`, or
empty. Multus would find no default network there, and Helm prints no notes after its time-out. */ -}}
{{- define "holdfast.wrongPlatform" -}}
{{- $platforms := .Files.Get "platforms.yaml" | fromYaml -}}
{{- $found := include "holdfast.platformOfNodes" . -}}
{{- $given := .Values.platform | default "" -}}
{{- $needed := dig $found "cniConfHostPath" "/etc/cni/net.d" $platforms -}}
{{- $implied := dig $given "cniConfHostPath" "/etc/cni/net.d" $platforms -}}
{{- /* A K3s with its flannel may have a runtime that reads the usual directories. This value says so. */ -}}
{{- $isChosen := or (ne .Values.global.cniConfHostPath $implied) (eq $given "k3s-no-flannel") -}}
{{- if and $found (ne $needed $implied) (not $isChosen) -}}
this cluster is {{ $found }}, whose runtime reads {{ $needed }} and not {{ $implied }}: set platform={{ $found }}
{{- end -}}
{{- end }}
