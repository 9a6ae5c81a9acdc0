{{- if .Values.multus.multusCNI.install }}
{{- $multus := .Values.multus.multusCNI -}}
{{- $delegates := include "holdfast.multusDelegates" . -}}
{{- $confDir := .Values.global.cniConfHostPath -}}
{{- /* A snap has a link to the directory of its revision. A mount of the link would stay at the old one. */ -}}
{{- $confRoot := regexReplaceAll "/current/.*" $confDir "" -}}
{{- $kubeconfig := printf "%s/multus.d/multus.kubeconfig" $confDir -}}
{{- $defaultBinDir := "/opt/cni/bin" -}}
{{- $shared := include "holdfast.sharedNamespaces" . -}}
{{- $installer := printf "%s-installer" $multus.name -}}
{{- $thick := eq (include "holdfast.multusType" .) "thick" -}}
{{- $netns := .Values.spiderpoolAgent.netnsHostPath -}}
{{- $paths := include "holdfast.multusDaemonPaths" . | fromJson -}}
{{- $plugin := "/var/lib/multus/multus" -}}
{{- $backlog := include "holdfast.multusStatusBacklog" . -}}
{{- /* Multus' own directory of networks. holdfast-multus looks there itself, so only its trial of a named network needs it. */ -}}
{{- $ownDir := and (or (not $backlog) (eq $delegates "named")) "/etc/cni/multus" -}}
{{- range list $multus.name $installer }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ . }}
  namespace: {{ $.Release.Namespace }}
  labels: {{- include "holdfast.labels" $ | nindent 4 }}
---
{{- end }}
# The permissions of the plugin on the nodes, which uses this account for every pod. The thick plugin's
# daemon has them with the token of its pod. That pod can get the plugin's token in any case.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $multus.name }}
  labels: {{- include "holdfast.labels" . | nindent 4 }}
rules:
  - apiGroups: [k8s.cni.cncf.io]
    resources: [network-attachment-definitions]
    verbs: [get]
  - apiGroups: [""]
    resources: [pods]
    verbs: [get]
  - apiGroups: [""]
    resources: [pods/status]
    verbs: [patch, update]
  - apiGroups: ["", events.k8s.io]
    resources: [events]
    verbs: [create, patch, update]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ $multus.name }}
  labels: {{- include "holdfast.labels" . | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: {{ $multus.name }}
subjects:
  {{- range list $multus.name $installer }}
  - kind: ServiceAccount
    name: {{ . }}
    namespace: {{ $.Release.Namespace }}
  {{- end }}
---
# A pod of the DaemonSet finds out whether the account of another Multus on its node still exists, and reports that Multus.
# At its end, it finds out whether its node has left the DaemonSet.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $installer }}
  labels: {{- include "holdfast.labels" . | nindent 4 }}
rules:
  - apiGroups: [""]
    resources: [nodes, serviceaccounts]
    verbs: [get]
  - apiGroups: [""]
    resources: [events]
    verbs: [create]
  {{- if or $thick (include "holdfast.earlierPodsMayHave" (list . "multus-daemon")) }}
  # The thick plugin's daemon has caches.
  - apiGroups: [k8s.cni.cncf.io]
    resources: [network-attachment-definitions]
    verbs: [list, watch]
  - apiGroups: [""]
    resources: [pods]
    verbs: [list, watch]
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ $installer }}
  labels: {{- include "holdfast.labels" . | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: {{ $installer }}
subjects:
  - kind: ServiceAccount
    name: {{ $installer }}
    namespace: {{ .Release.Namespace }}
---
# The pods of the DaemonSet get the tokens of the plugin's account.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $installer }}
  namespace: {{ .Release.Namespace }}
  labels: {{- include "holdfast.labels" . | nindent 4 }}
rules:
  - apiGroups: [""]
    resources: [serviceaccounts/token]
    resourceNames: [{{ $multus.name }}]
    verbs: [create]
---
# With a token of the plugin's account, a pod that ends finds out whether Multus was
# uninstalled.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $multus.name }}
  namespace: {{ .Release.Namespace }}
  labels: {{- include "holdfast.labels" . | nindent 4 }}
rules:
  - apiGroups: [apps]
    resources: [daemonsets]
    resourceNames: [{{ $multus.name }}]
    verbs: [get]
{{- range list $multus.name $installer }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ . }}
  namespace: {{ $.Release.Namespace }}
  labels: {{- include "holdfast.labels" $ | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ . }}
subjects:
  - kind: ServiceAccount
    name: {{ . }}
    namespace: {{ $.Release.Namespace }}
{{- end }}
{{- /* The plugin on the node passes the settings of networks on. The daemon ends unless it makes a configuration from
another one: it makes one from its own file, and nothing reads it. */}}
{{- $daemon := dict "cniVersion" "1.0.0" "chrootDir" "/hostroot" "socketDir" "/hostroot/run/multus" "cniDir" "/hostroot/var/lib/cni/multus" "logToStderr" true "cniConfigDir" "/dev/shm" "multusAutoconfigDir" "/etc/multus" "multusMasterCNI" "daemon.json" }}
{{- with $multus.log.logLevel }}{{ $_ := set $daemon "logLevel" . }}{{ end }}
{{- $files := dict }}
{{- if $thick }}{{ $_ := set $files "daemon.json" (toPrettyJson $daemon) }}{{ end }}
{{- if eq $delegates "ours" }}
{{- $_ := set $files "default-network.conflist" (include "holdfast.conflist" .) }}
{{- end }}
{{- $conf := dict "name" "multus-cni-network" "type" "multus" "kubeconfig" $kubeconfig "cniConf" $confDir }}
{{- /* The two names keep a pod that restarts from taking the settings of the other kind. */}}
{{- $settings := "multus-settings.json" }}
{{- if eq $delegates "named" }}
{{- $settings = "00-multus.conf" }}
{{- $conf = merge $conf (dict "cniVersion" "0.3.1" "clusterNetwork" $multus.defaultCniCRName "multusNamespace" .Release.Namespace "retryDeleteOnError" true "capabilities" (dict "portMappings" true "bandwidth" true)) }}
{{- end }}
{{- with $multus.log.logLevel }}{{ $_ := set $conf "logLevel" . }}{{ end }}
{{- if ne .Values.global.cniBinHostPath $defaultBinDir }}{{ $_ := set $conf "binDir" .Values.global.cniBinHostPath }}{{ end }}
{{- with $shared }}{{ $_ := set $conf "namespaceIsolation" true }}{{ $_ := set $conf "globalNamespaces" . }}{{ end }}
{{- $_ := set $files $settings (toPrettyJson $conf) }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $multus.name }}
  namespace: {{ .Release.Namespace }}
  labels: {{- include "holdfast.labels" . | nindent 4 }}
data: {{- toYaml $files | nindent 2 }}
---
# Installs the plugin's binary, kubeconfig and configuration on each node. Without the
# configuration, the runtime would use the next one, and pods would start in the wrong
# network. So it stays while a pod of this DaemonSet is replaced, and while the node boots.
# It goes when the DaemonSet does.
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: {{ $multus.name }}
  namespace: {{ .Release.Namespace }}
  labels: {{- include "holdfast.labels" . | nindent 4 }}
    app.kubernetes.io/component: multus
spec:
  selector:
    matchLabels: {{- include "holdfast.multusSelector" . | nindent 6 }}
  # The thin plugin surges, so that the old pod, and a daemon in it, serves its node until the new one works. The
  # thick one cannot: two daemons would listen on the same socket.
  {{- include "holdfast.rollout" (dict "context" . "surge" (not $thick)) | nindent 2 }}
  template:
    metadata:
      labels: {{- include "holdfast.labels" . | nindent 8 }}
        app.kubernetes.io/component: multus
      annotations: {{- include "holdfast.fileAnnotations" $files | nindent 8 }}
    spec:
      serviceAccountName: {{ $installer }}
      automountServiceAccountToken: false
      hostNetwork: true
      {{- if $thick }}
      # The plugins that the daemon starts find their network namespace in the node's /proc.
      hostPID: true
      {{- end }}
      dnsPolicy: Default
      priorityClassName: {{ .Values.spiderpoolAgent.priorityClassName }}
      terminationGracePeriodSeconds: 5
      {{- with .Values.spiderpoolAgent.nodeSelector }}
      nodeSelector: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.spiderpoolAgent.tolerations }}
      tolerations: {{- toYaml . | nindent 8 }}
      {{- end }}
      affinity: {{- include "holdfast.onRealNodes" . | nindent 8 }}
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets:
        {{- range . }}
        - name: {{ . }}
        {{- end }}
      {{- end }}
      {{- with .Values.spiderpoolAgent.seLinuxOptions }}
      securityContext:
        seLinuxOptions: {{- toYaml . | nindent 10 }}
      {{- end }}
      {{- if $thick }}
      initContainers:
        # The daemon would take the socket of another Multus away.
        - name: wait
          image: {{ include "holdfast.image" (list . .Values.image) }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          command: [/usr/local/bin/holdfast-node]
          args:
            - multus-wait
            - --conf-dir={{ $confDir }}
            - --namespace={{ .Release.Namespace }}
            - --account={{ $multus.name }}
          env:
            - name: NODE_NAME
              valueFrom: {fieldRef: {fieldPath: spec.nodeName}}
          securityContext: {{- include "holdfast.installerSecurityContext" . | nindent 12 }}
          resources:
            requests: {cpu: 10m, memory: 24Mi}
            limits: {cpu: 500m, memory: 96Mi}
          terminationMessagePolicy: FallbackToLogsOnError
          volumeMounts:
            {{- include "holdfast.tokenMount" . | nindent 12 }}
            - name: cni-conf
              mountPath: {{ $confRoot }}
              readOnly: true
      {{- end }}
      containers:
        {{- if not $backlog }}
        # Brings the plugin of Multus' image. Container config tries it, and copies it to the node.
        - name: multus
          image: {{ include "holdfast.image" (list . .Values.multus.image) }}
          imagePullPolicy: {{ .Values.multus.image.pullPolicy }}
          command: [/thin_entrypoint]
          args:
            {{- if $thick }}
            # On the node it has the name of the thin plugin. So both have the same configuration.
            - --multus-bin-file=/usr/src/multus-cni/bin/multus-shim
            {{- end }}
            - --cni-bin-dir={{ dir $plugin }}
            # The program insists on copying a configuration, and on making a directory. Nothing reads either.
            - --cni-conf-dir=/run/multus
            - --multus-cni-conf-dir=/run/multus
            - --multus-conf-file=/etc/multus/{{ $settings }}
          securityContext: {{- include "holdfast.installerSecurityContext" . | nindent 12 }}
          {{- with $multus.resources }}
          resources: {{- toYaml . | nindent 12 }}
          {{- end }}
          terminationMessagePolicy: FallbackToLogsOnError
          volumeMounts:
            {{- include "holdfast.tokenMount" . | nindent 12 }}
            - name: plugin
              mountPath: {{ dir $plugin }}
            - name: written
              mountPath: /run/multus
            - name: config
              mountPath: /etc/multus
              readOnly: true
        {{- end }}
        {{- if $thick }}
        # Runs the plugins of networks for the plugin on the node, as root and with the node's files.
        # It has no limits: its plugins share them, and a pod start would wait.
        - name: daemon
          image: {{ include "holdfast.image" (list . .Values.multus.image) }}
          imagePullPolicy: {{ .Values.multus.image.pullPolicy }}
          command: [/usr/src/multus-cni/bin/multus-daemon, --config=/etc/multus/daemon.json]
          env:
            - name: MULTUS_NODE_NAME
              valueFrom: {fieldRef: {fieldPath: spec.nodeName}}
            # The daemon asks for its user, and the image may have no list of users.
            - {name: USER, value: root}
            # The runtime's values of these two do not reach the daemon.
            - {name: CNI_PATH, value: {{ join ":" $paths.plugins | quote }}}
            - {name: PATH, value: {{ join ":" $paths.programs | quote }}}
          securityContext:
            privileged: true
          resources:
            requests: {cpu: 50m, memory: 64Mi}
          terminationMessagePolicy: FallbackToLogsOnError
          volumeMounts:
            {{- include "holdfast.tokenMount" . | nindent 12 }}
            - name: config
              mountPath: /etc/multus
              readOnly: true
            - name: node
              mountPath: /hostroot
              mountPropagation: HostToContainer
            # The daemon looks for these at the paths that they have on the node.
            {{- if not (has $confRoot $paths.mounts) }}
            - {name: cni-conf, mountPath: {{ $confRoot }}, readOnly: true}
            {{- end }}
            - {name: multus-conf, mountPath: {{ $ownDir }}, readOnly: true}
            {{- range $i, $path := $paths.mounts }}
            - name: plugins-{{ $i }}
              mountPath: {{ $path | quote }}
              mountPropagation: HostToContainer
              readOnly: true
            {{- end }}
            - name: netns
              mountPath: {{ $netns }}
              mountPropagation: HostToContainer
            - name: devices
              mountPath: /var/lib/kubelet/pod-resources
            - name: device-info
              mountPath: /var/run/k8s.cni.cncf.io
        {{- end }}
        - name: config
          image: {{ include "holdfast.image" (list . .Values.image) }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          command: [/usr/local/bin/holdfast-node]
          args:
            - multus-config
            - --settings=/etc/multus/{{ $settings }}
            - --conf-dir={{ $confDir }}
            - --kubeconfig={{ $kubeconfig }}
            - --namespace={{ .Release.Namespace }}
            - --daemonset={{ $multus.name }}
            - --account={{ $multus.name }}
            - --state=/run/multus/state
            {{- if eq $delegates "ours" }}
            - --default-network=/etc/multus/default-network.conflist
            {{- end }}
            - --bin-dir=/host/opt/cni/bin
            {{- if eq (toString $multus.uninstall) "false" }}
            - --keep
            {{- end }}
            {{- with $backlog }}
            # The node gets the thin plugin of this image.
            - --status-backlog={{ . }}
            - --agent-socket={{ $.Values.global.ipamUNIXSocketHostPath }}
            {{- else }}
            - --plugin={{ $plugin }}
            {{- end }}
            {{- if $thick }}
            - --daemon-socket-dir=/host/run/multus
            - --daemon-plugin-dirs=/host/opt/cni/bin{{ range $i, $_ := $paths.further }},/host/plugins/{{ $i }}{{ end }}
            - --cache-dir=/host/var/lib/cni/multus
            - --netns-dir={{ $netns }}
            {{- end }}
          env:
            - name: NODE_NAME
              valueFrom: {fieldRef: {fieldPath: spec.nodeName}}
          # The first probe never restarts the container. It only looks more often than the second.
          startupProbe:
            exec: {command: [/usr/local/bin/holdfast-node, multus-ready, --state=/run/multus/state]}
            periodSeconds: 2
            timeoutSeconds: 10
            failureThreshold: 1000000
          readinessProbe:
            exec: {command: [/usr/local/bin/holdfast-node, multus-ready, --state=/run/multus/state]}
            periodSeconds: 15
            timeoutSeconds: 10
            failureThreshold: 4
          securityContext: {{- include "holdfast.installerSecurityContext" . | nindent 12 }}
          resources:
            requests: {cpu: 10m, memory: 24Mi}
            # A trial runs the plugin, and each request the program holdfast.
            limits: {cpu: "1", memory: 256Mi}
          terminationMessagePolicy: FallbackToLogsOnError
          volumeMounts:
            {{- include "holdfast.tokenMount" . | nindent 12 }}
            - name: cni-bin
              mountPath: /host/opt/cni/bin
            {{- if not $backlog }}
            - {name: plugin, mountPath: {{ dir $plugin }}, readOnly: true}
            {{- end }}
            - {name: config, mountPath: /etc/multus, readOnly: true}
            - name: written
              mountPath: /run/multus
            - name: cni-conf
              mountPath: {{ $confRoot }}
            {{- with $ownDir }}
            - {name: multus-conf, mountPath: {{ . }}, readOnly: true}
            {{- end }}
            {{- with $backlog }}
            - {name: status-backlog, mountPath: {{ . }}}
            {{- end }}
            {{- if $thick }}
            # The daemon creates the directory of its socket anew at each start.
            - {name: run, mountPath: /host/run, readOnly: true}
            - {name: cache, mountPath: /host/var/lib/cni/multus}
            - {name: netns, mountPath: {{ $netns | quote }}, readOnly: true}
            {{- range $i, $path := $paths.mounts }}
            {{- range $j, $further := $paths.further }}
            {{- if eq $path $further }}
            - {name: plugins-{{ $i }}, mountPath: /host/plugins/{{ $j }}, readOnly: true}
            {{- end }}
            {{- end }}
            {{- end }}
            {{- end }}
      volumes:
        {{- include "holdfast.tokenVolume" . | nindent 8 }}
        - name: written
          emptyDir:
            medium: Memory
        {{- if not $backlog }}
        - name: plugin
          emptyDir: {}
        {{- end }}
        - name: cni-bin
          hostPath:
            path: {{ .Values.global.cniBinHostPath }}
            type: DirectoryOrCreate
        - name: cni-conf
          hostPath:
            path: {{ $confRoot }}
            type: DirectoryOrCreate
        {{- with $ownDir }}
        - name: multus-conf
          hostPath:
            path: {{ . }}
            type: DirectoryOrCreate
        {{- end }}
        {{- with $backlog }}
        - name: status-backlog
          hostPath:
            path: {{ . }}
            type: DirectoryOrCreate
        {{- end }}
        {{- include "holdfast.fileVolume" (dict "name" $multus.name "files" $files) | nindent 8 }}
        {{- if $thick }}
        {{- $volumes := dict "node" "/" "run" "/run" "cache" "/var/lib/cni/multus" "netns" $netns "devices" "/var/lib/kubelet/pod-resources" "device-info" "/var/run/k8s.cni.cncf.io" }}
        {{- range $i, $path := $paths.mounts }}{{ $_ := set $volumes (printf "plugins-%d" $i) $path }}{{ end }}
        {{- range $name, $path := $volumes }}
        - name: {{ $name }}
          hostPath:
            path: {{ $path | quote }}
            type: DirectoryOrCreate
        {{- end }}
        {{- end }}
{{- end }}
