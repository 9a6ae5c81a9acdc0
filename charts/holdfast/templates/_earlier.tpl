{{- /*
Helm changes what all nodes share at once. The pods of agents and Multus follow node by node, or only by hand.
So shared objects have to serve the earlier pods too, and neither Argo CD nor a rollback can look these up.
*/ -}}

{{- /* A pod's own copy of a ConfigMap's files, as annotations. A change of a file thus replaces the pod, whose
programs read it only at their start. Argument: the files by name. */ -}}
{{- define "holdfast.fileAnnotations" -}}
{{- $annotations := dict -}}
{{- range $name, $text := . }}{{ $_ := set $annotations (print "config/" $name) $text }}{{ end -}}
{{- toYaml $annotations -}}
{{- end }}

{{- /* The volume with these files. The later source has precedence, so the pod's own copy serves only when the
ConfigMap has lost a file or its name. Argument: a dict of the ConfigMap's `name`, and its `files`. */ -}}
{{- define "holdfast.fileVolume" -}}
- name: config
  projected:
    sources:
      - downwardAPI:
          items:
            {{- range $name, $_ := .files }}
            - {path: {{ $name }}, fieldRef: {fieldPath: "metadata.annotations['config/{{ $name }}']"}}
            {{- end }}
      - configMap: {name: {{ .name }}, optional: true}
{{- end }}

{{- /* "true" if earlier pods may need the rights of a feature that is off, or empty. Without
spiderpoolAgent.spareRights, only pods count that Helm sees. Argument: a list of the context, and a text that
the containers of such a pod have. */ -}}
{{- define "holdfast.earlierPodsMayHave" -}}
{{- $context := first . -}}
{{- $may := $context.Values.spiderpoolAgent.spareRights -}}
{{- if not $may -}}
{{- range (lookup "v1" "Pod" $context.Release.Namespace "").items -}}
{{- if and (eq (dig "metadata" "labels" "app.kubernetes.io/name" "" .) "holdfast") (contains (last $) (toJson .spec.containers)) }}{{ $may = true }}{{ end -}}
{{- end -}}
{{- end -}}
{{- if $may }}true{{ end -}}
{{- end }}
