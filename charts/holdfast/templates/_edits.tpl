{{- /*
Administrators edit the chart's pools, subnets, SpiderCoordinator and default network with kubectl. Helm 3 then
changes a field only if its value in the chart has changed. Helm 4 applies the whole object on the
server, and fails on an edited field. So each object records the chart's values in an annotation, and
for Helm 4 a field whose value is unchanged is rendered as the cluster has it. The jobs of
keep-edits.yaml do the remainder: package internal/kube/helmedits explains it.
*/ -}}

{{- /* "true" if Helm is of version 4 or later and can read the cluster. */ -}}
{{- define "holdfast.mayApplyOnServer" -}}
{{- if and (not (hasPrefix "v3." .Capabilities.HelmVersion.Version)) (lookup "v1" "Namespace" "" "kube-system") }}true{{ end -}}
{{- end }}

{{- /* "true" if Helm applies this release on the server. Helm 4 upgrades a release of Helm 3 as Helm 3 does. */ -}}
{{- define "holdfast.appliesOnServer" -}}
{{- if include "holdfast.mayApplyOnServer" . -}}
{{- $applied := .Release.IsInstall -}}
{{- range dig "metadata" "managedFields" list (lookup "apps/v1" "DaemonSet" .Release.Namespace "holdfast") -}}
{{- if and (contains "helm" .manager) (eq .operation "Apply") }}{{ $applied = true }}{{ end -}}
{{- end -}}
{{- if $applied }}true{{ end -}}
{{- end -}}
{{- end }}

{{- /* Copies the edits from the map `stored` into the map `fields`, and appends their paths to `found.paths`.
`recorded` has the chart's earlier values. `path` names the map. */ -}}
{{- define "holdfast.copyEdits" -}}
{{- range $name, $value := .fields -}}
{{- $stored := get $.stored $name -}}
{{- $recorded := get $.recorded $name -}}
{{- $path := print $.path $name -}}
{{- if and (kindIs "map" $value) (kindIs "map" $stored) -}}
{{- include "holdfast.copyEdits" (dict "fields" $value "stored" $stored "recorded" (kindIs "map" $recorded | ternary $recorded dict)
  "found" $.found "path" (print $path ".")) -}}
{{- else -}}
{{- $unchanged := and (hasKey $.recorded $name) (eq (toJson $recorded) (toJson $value)) -}}
{{- if and $unchanged (ne (toJson $stored) (toJson $value)) -}}
{{- if hasKey $.stored $name }}{{ $_ := set $.fields $name $stored }}{{ else }}{{ $_ := unset $.fields $name }}{{ end -}}
{{- $_ := set $.found "paths" (append $.found.paths $path) -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- end }}

{{- /* One of Spiderpool's kinds as JSON: the `manifest` for Helm, the paths of the `edits` that stay, and whether
Helm's apply `needsJobs`. Argument: a dict of `context` and `object`, which follows from the values alone. */ -}}
{{- define "holdfast.withEdits" -}}
{{- $manifest := .object -}}
{{- $meta := $manifest.metadata -}}
{{- $fields := dict "metadata" (dict "annotations" ($meta.annotations | default dict)) "spec" $manifest.spec -}}
{{- $record := toJson $fields -}}
{{- $stored := dict -}}
{{- if include "holdfast.mayApplyOnServer" .context -}}
{{- $stored = lookup $manifest.apiVersion $manifest.kind ($meta.namespace | default "") $meta.name -}}
{{- end -}}
{{- $annotations := dig "metadata" "annotations" dict $stored -}}
{{- $needsJobs := hasKey $annotations "holdfast.dev/pending-edits" -}}
{{- range dig "metadata" "managedFields" list $stored -}}
{{- $isHelm := contains "helm" (.manager | default "") -}}
{{- if and (not $isHelm) (regexMatch "\"f:(spec|helm.sh/chart|holdfast.dev/routed)\"" (toJson .fieldsV1)) }}{{ $needsJobs = true }}{{ end -}}
{{- end -}}
{{- $recorded := get $annotations "holdfast.dev/chart-fields" | fromJson -}}
{{- $found := dict "paths" list -}}
{{- $edited := deepCopy $fields -}}
{{- if $stored -}}
{{- include "holdfast.copyEdits" (dict "fields" $edited "stored" $stored "recorded" $recorded "found" $found "path" "") -}}
{{- end -}}
{{- if $found.paths -}}
{{- if include "holdfast.appliesOnServer" .context }}{{ $fields = $edited }}{{ else }}{{ $needsJobs = true }}{{ end -}}
{{- end -}}
{{- $_ := set $meta "annotations" (set $fields.metadata.annotations "holdfast.dev/chart-fields" $record) -}}
{{- $_ := set $manifest "spec" $fields.spec -}}
{{- dict "manifest" $manifest "edits" $found.paths "needsJobs" $needsJobs | toJson -}}
{{- end }}

{{- /* The objects of some templates, as a JSON list of the results of holdfast.withEdits. Argument: a list of
the context and the names of the templates. */ -}}
{{- define "holdfast.editableObjects" -}}
{{- $all := list -}}
{{- range $template := rest . -}}
{{- with include $template (first $) | fromYaml -}}
{{- if .Error }}{{ fail (printf "the values of %s are no YAML: %s" $template .Error) }}{{ end -}}
{{- $all = append $all (include "holdfast.withEdits" (dict "context" (first $) "object" .) | fromJson) -}}
{{- end -}}
{{- end -}}
{{- toJson $all -}}
{{- end }}

{{- define "holdfast.allEditableObjects" -}}
{{- include "holdfast.editableObjects" (list . "holdfast.coordinatorObject" "holdfast.networkObject"
  "holdfast.ipv4SubnetObject" "holdfast.ipv6SubnetObject" "holdfast.ipv4PoolObject" "holdfast.ipv6PoolObject") -}}
{{- end }}

{{- /* The manifests of the same objects, as YAML documents. */ -}}
{{- define "holdfast.editableManifests" -}}
{{- range include "holdfast.editableObjects" . | fromJsonArray }}
---
{{ toYaml .manifest }}
{{- end }}
{{- end }}
