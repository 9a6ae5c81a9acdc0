{{- /*
The controller: it has the cluster's duties, of which one pod at a time is elected to do them, and serves
the webhook. Each node's agent starts pods without it.

A DaemonSet runs it on the trusted nodes. If Helm asks no cluster and the values name no nodes, it is unknown
whether there is a control plane, and a DaemonSet cannot prefer one. A Deployment then runs the controller.
*/ -}}
{{- $nodes := include "holdfast.trustedNodes" . -}}
{{- if ne $nodes "unknown" -}}
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: holdfast-controller
  namespace: {{ .Release.Namespace }}
  labels: {{- include "holdfast.labels" . | nindent 4 }}
    app.kubernetes.io/component: controller
spec:
  selector:
    matchLabels: {{- include "holdfast.controllerSelector" . | nindent 6 }}
  updateStrategy:
    type: RollingUpdate
    rollingUpdate:
      # Pods start without a controller. More than half keeps a node that is down from stalling the rollout.
      maxUnavailable: 51%
  template:
    {{- include "holdfast.controllerPod" (dict "context" . "nodes" $nodes) | nindent 4 }}
{{- else -}}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: holdfast-controller
  namespace: {{ .Release.Namespace }}
  labels: {{- include "holdfast.labels" . | nindent 4 }}
    app.kubernetes.io/component: controller
spec:
  # A second pod would need a second node, which may be a worker or missing.
  replicas: 1
  selector:
    matchLabels: {{- include "holdfast.controllerSelector" . | nindent 6 }}
  # The old pod has to free its ports. The type Recreate would wait for ever for a pod on a node that is down.
  strategy:
    type: RollingUpdate
    rollingUpdate: {maxSurge: 0, maxUnavailable: 1}
  template:
    {{- include "holdfast.controllerPod" (dict "context" . "nodes" $nodes) | nindent 4 }}
{{- end }}

{{- define "holdfast.controllerPorts" -}}
{{- $controller := .Values.spiderpoolController -}}
ports:
  - name: http
    containerPort: {{ int $controller.httpPort }}
  {{- if .Values.global.metricsAuthorization }}
  - name: metrics
    containerPort: {{ $controller.prometheus.port | int }}
  {{- end }}
{{- end }}

{{- /* The template of the controller's pods. Arguments as for holdfast.onTrustedNodes. */ -}}
{{- define "holdfast.controllerPod" -}}
{{- $nodes := .nodes -}}
{{- $isScheduled := eq $nodes "unknown" -}}
{{- with .context -}}
{{- $agent := .Values.spiderpoolAgent -}}
{{- $controller := .Values.spiderpoolController -}}
{{- $probed := $isScheduled | ternary (int $controller.httpPort) "http" -}}
{{- $annotations := $controller.podAnnotations | default dict | deepCopy -}}
{{- /* The autoscaler would never remove the node of a pod in kube-system, or with a hostPath. */ -}}
{{- if $isScheduled }}{{ $annotations = merge $annotations (dict "cluster-autoscaler.kubernetes.io/safe-to-evict" "true") }}{{ end -}}
metadata:
  labels: {{- include "holdfast.labels" . | nindent 4 }}
    app.kubernetes.io/component: controller
  annotations:
    # The controller reads its configuration only at the start.
    checksum/config: {{ include (print .Template.BasePath "/configmap.yaml") . | sha256sum }}
    {{- with include "holdfast.scrape" (dict "of" $controller "secure" .Values.global.metricsAuthorization) }}
    {{- . | nindent 4 }}
    {{- end }}
    {{- with $annotations }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  serviceAccountName: holdfast-controller
  # The pod network may depend on Holdfast.
  hostNetwork: true
  dnsPolicy: Default
  {{- include "holdfast.onTrustedNodes" (dict "context" . "nodes" $nodes) | nindent 2 }}
  terminationGracePeriodSeconds: 10
  {{- with .Values.imagePullSecrets }}
  imagePullSecrets:
    {{- range . }}
    - name: {{ . }}
    {{- end }}
  {{- end }}
  {{- with $agent.seLinuxOptions }}
  securityContext:
    seLinuxOptions: {{- toYaml . | nindent 6 }}
  {{- end }}
  {{- if $isScheduled }}
  # The scheduler would keep this pod off the control plane while its predecessor there still has the ports.
  # It ignores those of an init container, and Prometheus finds them all the same.
  initContainers:
    - name: ports
      image: {{ include "holdfast.image" (list . .Values.image) }}
      imagePullPolicy: {{ .Values.image.pullPolicy }}
      command: [/usr/local/bin/holdfast-controller, --version]
      {{- include "holdfast.controllerPorts" . | nindent 6 }}
      securityContext: {{- include "holdfast.securityContext" . | nindent 8 }}
      {{- with $controller.resources }}
      resources: {{- toYaml . | nindent 8 }}
      {{- end }}
  {{- end }}
  containers:
    - name: controller
      image: {{ include "holdfast.image" (list . .Values.image) }}
      imagePullPolicy: {{ .Values.image.pullPolicy }}
      command: [/usr/local/bin/holdfast-controller]
      args:
        - --config=/etc/holdfast/conf.yml
        - --http-address=:{{ int $controller.httpPort }}
        {{- if .Values.global.metricsAuthorization }}
        - --metrics-address=:{{ $controller.prometheus.port | int }}
        {{- end }}
        {{- if $agent.webhookPort }}
        - --webhook-address=:{{ $agent.webhookPort }}
        {{- end }}
        - --log-level={{ $controller.debug.logLevel }}
        {{- with include "holdfast.agentNodes" . }}
        - {{ print "--agent-nodes=" . | quote }}
        {{- end }}
        - --replace-pods={{ include "holdfast.replacesPods" . | default "false" }}
        - --endpoint-slices={{ $controller.endpointSlices.enabled }}
        - --explain-refusals={{ $controller.noNetworkEvents.enabled }}
        - --watch-workloads={{ $controller.watchWorkloads.enabled }}
        {{- if and .Values.cni.install (eq .Values.cni.type "macvlan") }}
        # NetworkPolicies do not cover eth0 in this network.
        - {{ print "--underlay-network=" .Values.cni.name | quote }}
        {{- end }}
      env:
        - name: NODE_NAME
          valueFrom: {fieldRef: {fieldPath: spec.nodeName}}
        - name: POD_NAME
          valueFrom: {fieldRef: {fieldPath: metadata.name}}
        - name: POD_NAMESPACE
          valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
      {{- if not $isScheduled }}
      {{- include "holdfast.controllerPorts" . | nindent 6 }}
      {{- end }}
      livenessProbe:
        httpGet: {path: /healthz, port: {{ $probed }}}
        periodSeconds: 10
        timeoutSeconds: 5
        failureThreshold: 6
      readinessProbe:
        httpGet: {path: /readyz, port: {{ $probed }}}
        periodSeconds: 3
        timeoutSeconds: 3
      securityContext: {{- include "holdfast.securityContext" . | nindent 8 }}
      {{- with $controller.resources }}
      resources: {{- toYaml . | nindent 8 }}
      {{- end }}
      terminationMessagePolicy: FallbackToLogsOnError
      volumeMounts:
        # By this directory the controller notices that etcd was restored while it did not run.
        - name: history
          mountPath: /var/lib/holdfast
        - name: config
          mountPath: /etc/holdfast
          readOnly: true
  volumes:
    - name: config
      configMap:
        name: {{ .Values.global.configName }}
    - name: history
      hostPath:
        path: {{ $agent.journalHostPath }}/controller
        type: DirectoryOrCreate
{{- end }}
{{- end }}
