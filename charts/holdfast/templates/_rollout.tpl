{{- /* How many nodes an upgrade changes at a time: what the values say, or a tenth of the nodes, which
Kubernetes rounds up. Nodes that do not answer count towards this limit and would stall the rollout, so those
that Helm sees are added to the tenth. */ -}}
{{- define "holdfast.nodesAtOnce" -}}
{{- $agent := .Values.spiderpoolAgent -}}
{{- if $agent.maxUnavailable }}{{ $agent.maxUnavailable }}{{ else -}}
{{- $selected := 0 -}}
{{- $silent := 0 -}}
{{- range $node := (lookup "v1" "Node" "" "").items -}}
{{- $labels := $node.metadata.labels | default dict -}}
{{- $matches := true -}}
{{- range $key, $value := $agent.nodeSelector }}{{ if not (and (hasKey $labels $key) (eq (get $labels $key) (toString $value))) }}{{ $matches = false }}{{ end }}{{ end -}}
{{- if $matches -}}
{{- $selected = add1 $selected -}}
{{- range dig "status" "conditions" list $node }}{{ if and (eq .type "Ready") (eq .status "Unknown") }}{{ $silent = add1 $silent }}{{ end }}{{ end -}}
{{- end -}}
{{- end -}}
{{- if $silent }}{{ add $silent (div (add $selected 9) 10) }}{{ else }}10%{{ end -}}
{{- end -}}
{{- end }}

{{- /* "true" if the administrator replaces the pods of agents and Multus by hand, or empty. */ -}}
{{- define "holdfast.onDelete" -}}
{{- if eq (dig "type" "" (.Values.spiderpoolAgent.updateStrategy | default dict)) "OnDelete" }}true{{ end -}}
{{- end }}

{{- /* How a DaemonSet of all nodes is upgraded: a part of its spec. Argument: a dict of `context`, and `surge` if
a node's old pod ends only after its new one is ready. With surge, minReadySeconds is left out: the controller of
DaemonSets may overlook a surge pod that has become available, and the rollout would stall. */ -}}
{{- define "holdfast.rollout" -}}
{{- if include "holdfast.onDelete" .context -}}
updateStrategy:
  type: OnDelete
{{- else -}}
updateStrategy:
  type: RollingUpdate
  rollingUpdate:
    {{- if .surge }}
    maxSurge: {{ include "holdfast.nodesAtOnce" .context }}
    maxUnavailable: 0
    {{- else }}
    maxUnavailable: {{ include "holdfast.nodesAtOnce" .context }}
minReadySeconds: 5
    {{- end }}
{{- end -}}
{{- end }}
