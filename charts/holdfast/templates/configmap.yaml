{{- /*
During an upgrade or a rollback, pods of both releases read these files whenever they start, and refuse a key that
they do not know. So no key moves to another file, and a new setting is a flag, or goes into a new file.
*/ -}}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Values.global.configName }}
  namespace: {{ .Release.Namespace }}
  labels: {{- include "holdfast.labels" . | nindent 4 }}
data:
  conf.yml: |
    enableIPv4: {{ .Values.ipam.enableIPv4 }}
    enableIPv6: {{ .Values.ipam.enableIPv6 }}
    enableStatefulSet: {{ .Values.ipam.enableStatefulSet }}
    enableKubevirtStaticIP: {{ .Values.ipam.enableKubevirtStaticIP }}
    statefulSetPoolChange: {{ .Values.ipam.statefulSetPoolChange }}
    enableIPConflictDetection: {{ .Values.ipam.enableIPConflictDetection }}
    enableGatewayDetection: {{ .Values.ipam.enableGatewayDetection }}
    conflictRest: {{ .Values.ipam.conflictRest }}
    coolDown: {{ .Values.ipam.coolDown }}
    holdDown: {{ .Values.ipam.holdDown }}
    endpoints: {{ .Values.ipam.endpoints }}
    ciliumConfigMap: {{ .Values.global.ciliumConfigMap }}
    gc:
      interval: {{ int .Values.ipam.gc.gcAll.intervalInSecond }}s
      zombieOnReadyNode: {{ .Values.ipam.gc.statelessPod.zombieOnReadyNode }}
      delay: {{ int .Values.ipam.gc.gcDeletingTimeOutPodDelay }}s
    clusterNetwork: {{ with .Values.multus.multusCNI.defaultCniCRName }}{{ printf "%s/%s" $.Release.Namespace . | quote }}{{ else }}""{{ end }}
  settings.yml: |
    stableOwners: {{ .Values.ipam.stableOwners | default list | toJson }}
    enableLinkDetection: {{ .Values.ipam.enableLinkDetection }}
    pluginNamespaces: {{ .Values.multus.pluginNamespaces | default list | join "," | quote }}
    routedNetwork: {{ include "holdfast.routedNetwork" . | quote }}
    sharedNamespaces: {{ include "holdfast.sharedNamespaces" . | quote }}
    podResourceInject: {{ .Values.spiderpoolController.podResourceInject.enabled }}
  probes.yml: |
    probeAddresses: {{ .Values.ipam.probeAddresses }}
  policies.yml: |
    enforceNetworkPolicies: {{ and .Values.networkPolicies.enforce .Values.spiderpoolAgent.nodeNetwork.enabled }}
  subnets.yml: |
    {{- include "holdfast.subnets" . | nindent 4 }}
  # Only `kubectl holdfast why` reads this file.
  scheduling.yml: |
    podNodeAffinity: {{ and .Values.spiderpoolController.podNodeAffinity.enabled (not (empty .Values.spiderpoolAgent.webhookPort)) }}
    agentNodes: {{ include "holdfast.agentNodes" . | quote }}
    replacePods: {{ include "holdfast.replacesPods" . | default "false" }}
  {{- if include "holdfast.ownConf" . }}
  cni.conflist: |
    {{- include "holdfast.conflist" . | nindent 4 }}
  {{- end }}
