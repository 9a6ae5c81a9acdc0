{{- /* The default network of Multus: "named" (defaultCniCRName), "ours" (the list of
`cni`) or "node" (another configuration on the node). */ -}}
{{- define "holdfast.multusDelegates" -}}
{{- if .Values.multus.multusCNI.defaultCniCRName -}}named
{{- else if .Values.cni.install -}}ours
{{- else -}}node
{{- end -}}
{{- end }}

{{- /* The kind of Multus' plugin, or empty without Multus. If the values name none, a release keeps the kind
that it has, and gets the thin plugin otherwise. */ -}}
{{- define "holdfast.multusType" -}}
{{- if .Values.multus.multusCNI.install -}}
{{- $type := "thin" -}}
{{- range (include "holdfast.installedMultus" . | fromJson).containers }}{{ if eq .name "daemon" }}{{ $type = "thick" }}{{ end }}{{ end -}}
{{- .Values.multus.multusCNI.type | default $type -}}
{{- end -}}
{{- end }}

{{- /* The directory in which holdfast-multus leaves network statuses, or empty if nodes get another plugin. That is
so for the thick plugin, and for an image of another Multus than the one that holdfast-multus is built from. */ -}}
{{- define "holdfast.multusStatusBacklog" -}}
{{- $image := .Values.multus.image -}}
{{- $isOurs := or (eq (base $image.repository) "holdfast-multus") (regexMatch "^v4[.]3[.]0(@|$)" (toString $image.tag)) -}}
{{- if and $isOurs (eq (include "holdfast.multusType" .) "thin") }}/run/holdfast-multus{{ end -}}
{{- end }}

{{- /* The pod spec of the Multus that this release runs now, as JSON. It is empty without one, and where Helm
asks no cluster. */ -}}
{{- define "holdfast.installedMultus" -}}
{{- $spec := dict -}}
{{- range (lookup "apps/v1" "DaemonSet" .Release.Namespace "").items -}}
{{- $labels := .metadata.labels | default dict -}}
{{- if and (eq (get $labels "app.kubernetes.io/instance") $.Release.Name) (eq (get $labels "app.kubernetes.io/component") "multus") -}}
{{- $spec = .spec.template.spec -}}
{{- end -}}
{{- end -}}
{{- $spec | toJson -}}
{{- end }}

{{- /* The DaemonSets of other releases that install Multus or run Spiderpool's agent, as JSON with the lists
`multus` and `spiderpool`. A Multus has that word at the end of its name or its image's, apart from suffixes
such as -cni and -thick. Programs that only work with Multus, such as multus-networkpolicy, do not count. */ -}}
{{- define "holdfast.otherDaemonSets" -}}
{{- $pattern := "(^|[/-])multus(-(cni|ds|thin|thick|daemon|amd64|arm64|rhel[0-9]+))*$" -}}
{{- $found := dict "multus" list "spiderpool" list -}}
{{- range (lookup "apps/v1" "DaemonSet" "" "").items -}}
{{- $labels := .metadata.labels | default dict -}}
{{- $isOwn := and (eq .metadata.namespace $.Release.Namespace) (eq (get $labels "app.kubernetes.io/instance") $.Release.Name) (eq (get $labels "app.kubernetes.io/name") "holdfast") -}}
{{- if not (or $isOwn .metadata.deletionTimestamp) -}}
{{- $is := dict "multus" (regexMatch $pattern .metadata.name) "spiderpool" false -}}
{{- range concat .spec.template.spec.containers (.spec.template.spec.initContainers | default list) -}}
{{- $repository := regexReplaceAll "(:[^/:@]*)?(@.*)?$" (.image | default "") "" -}}
{{- if regexMatch $pattern $repository }}{{ $_ := set $is "multus" true }}{{ end -}}
{{- if eq (base $repository) "spiderpool-agent" }}{{ $_ := set $is "spiderpool" true }}{{ end -}}
{{- end -}}
{{- $name := printf "%s/%s" .metadata.namespace .metadata.name -}}
{{- range $kind, $yes := $is }}{{ if $yes }}{{ $_ := set $found $kind (append (get $found $kind) $name) }}{{ end }}{{ end -}}
{{- end -}}
{{- end -}}
{{- $found | toJson -}}
{{- end }}

{{- /* Where the thick plugin's daemon looks, as JSON: for `plugins`, for the `programs` that these run, and the
directories that its container `mounts` at their paths on the node. A plugin may be a link to a directory
beside its own, or to one of the platform's. A snap has a link to the directory of its revision, and a mount
through that link would stay at the old one. */ -}}
{{- define "holdfast.multusDaemonPaths" -}}
{{- $given := .Values.multus.multusCNI.daemon -}}
{{- $platform := get (.Files.Get "platforms.yaml" | fromYaml) (.Values.platform | default "") | default dict -}}
{{- $further := without ($given.pluginHostPaths | default list | uniq) .Values.global.cniBinHostPath -}}
{{- $beside := regexReplaceAll "/current/.*" (dir .Values.global.cniBinHostPath) "" -}}
{{- $mounts := concat (list $beside) ($platform.linkedHostPaths | default list) $further | uniq -}}
{{- $programs := concat (splitList ":" "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin") ($given.programHostPaths | default list) ($platform.programHostPaths | default list) -}}
{{- dict "plugins" (prepend $further .Values.global.cniBinHostPath) "further" $further "programs" $programs "mounts" $mounts | toJson -}}
{{- end }}
