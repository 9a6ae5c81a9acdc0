{{- /*
The requests of a pod's start get their own share of each API server. They would otherwise share one with the
scheduler and Kubernetes' controllers, and their queues with all accounts of kube-system. No pod start waits
for the controller, so its requests stay there.
*/ -}}
{{- $values := .Values.flowControl }}
{{- if $values.enabled }}
{{- $accounts := list "holdfast" }}
{{- with .Values.multus.multusCNI }}
{{- /* The thick plugin's daemon has the account of the installer. */}}
{{- if .install }}{{ $accounts = concat $accounts (list .name (printf "%s-installer" .name)) }}{{ end }}
{{- end }}
apiVersion: flowcontrol.apiserver.k8s.io/v1
kind: PriorityLevelConfiguration
metadata:
  name: holdfast
  labels: {{- include "holdfast.labels" . | nindent 4 }}
spec:
  type: Limited
  limited:
    nominalConcurrencyShares: {{ int $values.shares }}
    lendablePercent: 50
    limitResponse:
      type: Queue
      queuing: {queues: 128, handSize: 6, queueLengthLimit: 50}
---
apiVersion: flowcontrol.apiserver.k8s.io/v1
kind: FlowSchema
metadata:
  name: holdfast
  labels: {{- include "holdfast.labels" . | nindent 4 }}
spec:
  priorityLevelConfiguration: {name: holdfast}
  # The schema for all accounts of kube-system has 900, and the lowest number wins.
  matchingPrecedence: 850
  # The many pods of one namespace do not delay those of another.
  distinguisherMethod: {type: ByNamespace}
  rules:
    - subjects:
        {{- range $accounts }}
        - kind: ServiceAccount
          serviceAccount: {namespace: {{ $.Release.Namespace | quote }}, name: {{ quote . }}}
        {{- end }}
        {{- range $values.otherAccounts }}
        - kind: ServiceAccount
          serviceAccount: {namespace: {{ dir . | quote }}, name: {{ base . | quote }}}
        {{- end }}
      resourceRules:
        - {apiGroups: ["*"], resources: ["*"], verbs: ["*"], namespaces: ["*"], clusterScope: true}
      # A client may ask for the API's groups first.
      nonResourceRules:
        - {nonResourceURLs: ["*"], verbs: ["*"]}
{{- end }}
