{{- /*
The controller: it has the cluster's duties, of which one pod at a time is elected to do them, and serves
the webhook. Each node's agent starts pods without it.
*/ -}}
{{- $agent := .Values.spiderpoolAgent -}}
{{- $controller := include "holdfast.controller" . | fromJson -}}
{{- $nodes := include "holdfast.trustedNodes" . -}}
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
      maxUnavailable: {{ $agent.maxUnavailable | default "51%" }}
  template:
    metadata:
      labels: {{- include "holdfast.labels" . | nindent 8 }}
        app.kubernetes.io/component: controller
      annotations:
        # The controller reads its configuration only at the start.
        checksum/config: {{ include (print $.Template.BasePath "/configmap.yaml") . | sha256sum }}
        {{- with include "holdfast.scrape" (dict "of" $controller "secure" .Values.global.metricsAuthorization "port" 5721) }}
        {{- . | nindent 8 }}
        {{- end }}
        {{- with $controller.podAnnotations }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    spec:
      serviceAccountName: holdfast-controller
      # The pod network may depend on Holdfast.
      hostNetwork: true
      dnsPolicy: Default
      {{- include "holdfast.onTrustedNodes" (dict "context" . "nodes" $nodes) | nindent 6 }}
      terminationGracePeriodSeconds: 10
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets:
        {{- range . }}
        - name: {{ . }}
        {{- end }}
      {{- end }}
      {{- with $agent.seLinuxOptions }}
      securityContext:
        seLinuxOptions: {{- toYaml . | nindent 10 }}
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
            - --metrics-address=:{{ dig "prometheus" "port" 5721 $controller | int }}
            {{- end }}
            {{- if $agent.webhookPort }}
            - --webhook-address=:{{ $agent.webhookPort }}
            {{- end }}
            - --log-level={{ dig "logLevel" "info" ($controller.debug | default dict) }}
          env:
            # An older image ignores these variables, and would refuse a flag or a key in the ConfigMap.
            - name: HOLDFAST_REPLACE_PODS
              value: {{ include "holdfast.replacesPods" . | default "false" | quote }}
            - name: HOLDFAST_ENDPOINT_SLICES
              value: {{ dig "endpointSlices" "enabled" true $controller | quote }}
            - name: NODE_NAME
              valueFrom: {fieldRef: {fieldPath: spec.nodeName}}
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: POD_NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            {{- if and .Values.cni.install (eq .Values.cni.type "macvlan") }}
            # NetworkPolicies do not cover eth0 in this network.
            - name: HOLDFAST_UNDERLAY_NETWORK
              value: {{ .Values.cni.name | quote }}
            {{- end }}
          # The webhook's port is not declared. In an upgrade the node's agent may still have it,
          # and the scheduler would wait for the end of that agent.
          ports:
            - name: http
              containerPort: {{ int $controller.httpPort }}
            {{- if .Values.global.metricsAuthorization }}
            - name: metrics
              containerPort: {{ dig "prometheus" "port" 5721 $controller | int }}
            {{- end }}
          livenessProbe:
            httpGet: {path: /healthz, port: http}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /readyz, port: http}
            periodSeconds: 3
            timeoutSeconds: 3
          securityContext: {{- include "holdfast.securityContext" . | nindent 12 }}
          {{- with $controller.resources }}
          resources: {{- toYaml . | nindent 12 }}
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
