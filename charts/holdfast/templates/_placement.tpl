{{- /* "true" if the controller deletes misplaced pods, and otherwise empty. Their successors need the webhook. */ -}}
{{- define "holdfast.replacesPods" -}}
{{- $controller := .Values.spiderpoolController }}
{{- if and .Values.spiderpoolAgent.webhookPort $controller.podNodeAffinity.enabled $controller.podNodeAffinity.replacePods }}true{{ end }}
{{- end }}

{{- /* The annotations of which a pod needs one to get node affinity, as a list in CEL. */ -}}
{{- define "holdfast.placedAnnotations" -}}
['ipam.spidernet.io/ippool', 'ipam.spidernet.io/ippools', 'ipam.spidernet.io/subnet', 'ipam.spidernet.io/subnets', 'holdfast.dev/addresses', 'v1.multus-cni.io/default-network', 'k8s.v1.cni.cncf.io/networks']
{{- end }}

{{- /* The labels of the nodes with an agent, as in "a=b,c=d". The operating system is left to the pods. */ -}}
{{- define "holdfast.agentNodes" -}}
{{- $labels := list }}
{{- range $key, $value := omit (.Values.spiderpoolAgent.nodeSelector | default dict) "kubernetes.io/os" }}{{ $labels = append $labels (printf "%s=%v" $key $value) }}{{ end }}
{{- join "," $labels }}
{{- end }}
