{{- /* The default network of Multus: "named" (defaultCniCRName), "ours" (the list of
`cni`) or "node" (another configuration on the node). */ -}}
{{- define "holdfast.multusDelegates" -}}
{{- if .Values.multus.multusCNI.defaultCniCRName -}}named
{{- else if .Values.cni.install -}}ours
{{- else -}}node
{{- end -}}
{{- end }}

{{- /* The kind of Multus' plugin, or empty without Multus. */ -}}
{{- define "holdfast.multusType" -}}
{{- if .Values.multus.multusCNI.install }}{{ .Values.multus.multusCNI.type | default (include "holdfast.defaultMultusType" .) }}{{ end -}}
{{- end }}

{{- /* The kind of Multus' plugin if the values name none. A release keeps the kind that it has, and gets the
thick plugin otherwise. That plugin cannot serve CNI 1.1.0. `helm template` cannot tell an upgrade from an
installation, and an upgrade must not start a privileged daemon unasked. */ -}}
{{- define "holdfast.defaultMultusType" -}}
{{- $type := "thin" -}}
{{- if and (lookup "v1" "Namespace" "" "kube-system") (not (and .Values.cni.install (eq .Values.cni.cniVersion "1.1.0"))) -}}
{{- $type = "thick" -}}
{{- range (lookup "apps/v1" "DaemonSet" .Release.Namespace "").items -}}
{{- $labels := .metadata.labels | default dict -}}
{{- if and (eq (get $labels "app.kubernetes.io/instance") $.Release.Name) (eq (get $labels "app.kubernetes.io/component") "multus") -}}
{{- $type = "thin" -}}
{{- range .spec.template.spec.containers }}{{ if eq .name "daemon" }}{{ $type = "thick" }}{{ end }}{{ end -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- $type -}}
{{- end }}
