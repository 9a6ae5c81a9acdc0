{{- /* The names of the nodes that are down, as a JSON list. These are all that are not ready, except those that only
lack a network, which Holdfast's pods may bring. The job await-agents has the same rule. */ -}}
{{- define "holdfast.nodesDown" -}}
{{- $down := list -}}
{{- range $node := (lookup "v1" "Node" "" "").items -}}
{{- range dig "status" "conditions" list $node -}}
{{- $lacksOnlyNetwork := and (eq .status "False") (hasPrefix "container runtime network not ready" (.message | default "")) -}}
{{- if and (eq .type "Ready") (ne .status "True") (not $lacksOnlyNetwork) }}{{ $down = append $down $node.metadata.name }}{{ end -}}
{{- end -}}
{{- end -}}
{{- toJson $down -}}
{{- end }}

{{- /* "true" if this upgrade removes Multus from nodes whose only network is then the list that their new agent
installs, or empty. */ -}}
{{- define "holdfast.agentsReplaceMultus" -}}
{{- if and (include "holdfast.ownConf" .) (include "holdfast.installedMultus" . | fromJson) }}true{{ end -}}
{{- end }}

{{- /* How many nodes an upgrade changes at a time: what the values say, or a tenth of the nodes, which
Kubernetes rounds up. Nodes that are down count towards this limit and would stall the rollout, so those that
Helm sees are added to the tenth. Where it asks no cluster, the limit is two: any share that suits a large cluster
is a single node of a small one. */ -}}
{{- define "holdfast.nodesAtOnce" -}}
{{- $agent := .Values.spiderpoolAgent -}}
{{- if include "holdfast.agentsReplaceMultus" . }}100%
{{- else if $agent.maxUnavailable }}{{ $agent.maxUnavailable }}
{{- else if not (lookup "v1" "Namespace" "" "kube-system") }}2
{{- else -}}
{{- $allDown := include "holdfast.nodesDown" . | fromJsonArray -}}
{{- $selected := 0 -}}
{{- $down := 0 -}}
{{- range $node := (lookup "v1" "Node" "" "").items -}}
{{- $labels := $node.metadata.labels | default dict -}}
{{- $matches := true -}}
{{- range $key, $value := $agent.nodeSelector }}{{ if not (and (hasKey $labels $key) (eq (get $labels $key) (toString $value))) }}{{ $matches = false }}{{ end }}{{ end -}}
{{- if $matches -}}
{{- $selected = add1 $selected -}}
{{- if has $node.metadata.name $allDown }}{{ $down = add1 $down }}{{ end -}}
{{- end -}}
{{- end -}}
{{- if $down }}{{ add $down (div (add $selected 9) 10) }}{{ else }}10%{{ end -}}
{{- end -}}
{{- end }}

{{- /* "true" if the administrator replaces the pods of agents and Multus by hand, or empty. */ -}}
{{- define "holdfast.onDelete" -}}
{{- if eq .Values.spiderpoolAgent.updateStrategy.type "OnDelete" }}true{{ end -}}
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
