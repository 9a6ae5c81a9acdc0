{{- if .Values.multus.multusCNI.install }}
{{- $multus := .Values.multus.multusCNI -}}
{{- $delegates := include "holdfast.multusDelegates" . -}}
{{- $confDir := .Values.global.cniConfHostPath -}}
{{- /* A snap has a link to the directory of its revision. A mount of the link would stay at the old one. */ -}}
{{- $confRoot := regexReplaceAll "/current/.*" $confDir "" -}}
{{- $kubeconfig := printf "%s/multus.d/multus.kubeconfig" $confDir -}}
{{- $defaultBinDir := "/opt/cni/bin" -}}
{{- $shared := .Values.multus.sharedNamespaces | default list | join "," -}}
{{- $installer := printf "%s-installer" $multus.name -}}
{{- $thick := eq (include "holdfast.multusType" .) "thick" -}}
{{- $verbs := $thick | ternary "[get, list, watch]" "[get]" -}}
{{- $netns := .Values.spiderpoolAgent.netnsHostPath | default "/var/run/netns" -}}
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
# daemon has them with the token of its pod.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $multus.name }}
  labels: {{- include "holdfast.labels" . | nindent 4 }}
rules:
  - apiGroups: [k8s.cni.cncf.io]
    resources: [network-attachment-definitions]
    verbs: {{ $verbs }}
  - apiGroups: [""]
    resources: [pods]
    verbs: {{ $verbs }}
  - apiGroups: [""]
    resources: [pods/status]
    verbs: [update]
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
  {{- range $thick | ternary (list $multus.name $installer) (list $multus.name) }}
  - kind: ServiceAccount
    name: {{ . }}
    namespace: {{ $.Release.Namespace }}
  {{- end }}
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
{{- if or $thick (ne $delegates "node") }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $multus.name }}
  namespace: {{ .Release.Namespace }}
  labels: {{- include "holdfast.labels" . | nindent 4 }}
data:
  {{- if $thick }}
  # The plugin on the node passes the settings of networks on. The daemon ends unless it makes a
  # configuration from another one: it makes one from this file, and nothing reads it.
  daemon.json: |
    {{- $daemon := dict "cniVersion" "1.0.0" "chrootDir" "/hostroot" "socketDir" "/hostroot/run/multus" "cniDir" "/hostroot/var/lib/cni/multus" "confDir" "/hostroot/etc/cni/multus/net.d" "logToStderr" true "cniConfigDir" "/dev/shm" "multusAutoconfigDir" "/etc/multus" "multusMasterCNI" "daemon.json" }}
    {{- with $multus.log.logLevel }}{{ $_ := set $daemon "logLevel" . }}{{ end }}
    {{- toPrettyJson $daemon | nindent 4 }}
  {{- end }}
  {{- if eq $delegates "ours" }}
  default-network.conflist: |
    {{- include "holdfast.conflist" . | nindent 4 }}
  {{- else if eq $delegates "named" }}
  00-multus.conf: |
    {{- $conf := dict "cniVersion" "0.3.1" "name" "multus-cni-network" "type" "multus" "kubeconfig" $kubeconfig "cniConf" $confDir "clusterNetwork" $multus.defaultCniCRName "multusNamespace" .Release.Namespace "retryDeleteOnError" true "capabilities" (dict "portMappings" true "bandwidth" true) }}
    {{- with $multus.log.logLevel }}{{ $_ := set $conf "logLevel" . }}{{ end }}
    {{- if ne .Values.global.cniBinHostPath $defaultBinDir }}{{ $_ := set $conf "binDir" .Values.global.cniBinHostPath }}{{ end }}
    {{- with $shared }}{{ $_ := set $conf "namespaceIsolation" true }}{{ $_ := set $conf "globalNamespaces" . }}{{ end }}
    {{- toPrettyJson $conf | nindent 4 }}
  {{- end }}
{{- end }}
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
  {{- if $thick }}
  # A node has one daemon at a time, because both would listen on the same socket.
  updateStrategy:
    type: RollingUpdate
    rollingUpdate:
      maxUnavailable: {{ .Values.spiderpoolAgent.maxUnavailable }}
  {{- else }}
  # A pod ends after the next one runs. Pods of the first release remove the configuration when they
  # end, and without one the node would not be ready for as long as the next pod takes to start.
  updateStrategy:
    type: RollingUpdate
    rollingUpdate:
      maxSurge: {{ .Values.spiderpoolAgent.maxUnavailable }}
      maxUnavailable: 0
  {{- end }}
  template:
    metadata:
      labels: {{- include "holdfast.labels" . | nindent 8 }}
        app.kubernetes.io/component: multus
      annotations:
        # Values that Multus reads only at the start. It checks the rest of the list of
        # `cni` every second.
        checksum/start: {{ printf "%s %s %s %s %s" $delegates $multus.defaultCniCRName .Values.cni.cniVersion $shared $multus.log.logLevel | sha256sum }}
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
      containers:
        - name: multus
          image: {{ include "holdfast.image" (list . .Values.multus.image) }}
          imagePullPolicy: {{ .Values.multus.image.pullPolicy }}
          command: [/thin_entrypoint]
          args:
            {{- if $thick }}
            # On the node it has the name of the thin plugin. So both have the same configuration.
            - --multus-bin-file=/usr/src/multus-cni/bin/multus-shim
            {{- end }}
            - --cni-bin-dir=/host/opt/cni/bin
            # The program removes its configuration when it ends. Container config copies it
            # to the node, and replaces a default network that contains Multus or a mesh's plugin.
            - --cni-conf-dir=/run/multus
            # The directory has the same path in the container and on the node, because
            # the program writes this path to the configuration.
            - --multus-cni-conf-dir={{ $confDir }}
            - --multus-kubeconfig-file-host={{ $kubeconfig }}
            # The program watches for changes only with this option.
            - --cleanup-config-on-exit=true
            {{- if eq $delegates "named" }}
            - --multus-conf-file=/etc/multus/00-multus.conf
            {{- else }}
            - --multus-conf-file=auto
            {{- if eq $delegates "ours" }}
            - --multus-autoconfig-dir=/etc/multus
            - --multus-master-cni-file-name=default-network.conflist
            {{- else }}
            - --multus-autoconfig-dir={{ $confDir }}
            {{- end }}
            {{- with $shared }}
            - --namespace-isolation=true
            - --global-namespaces={{ . }}
            {{- end }}
            {{- with $multus.log.logLevel }}
            - --multus-log-level={{ . }}
            {{- end }}
            {{- if ne .Values.global.cniBinHostPath $defaultBinDir }}
            - --additional-bin-dir={{ .Values.global.cniBinHostPath }}
            {{- end }}
            {{- end }}
          securityContext: {{- include "holdfast.installerSecurityContext" . | nindent 12 }}
          {{- with $multus.resources }}
          resources: {{- toYaml . | nindent 12 }}
          {{- end }}
          terminationMessagePolicy: FallbackToLogsOnError
          volumeMounts:
            {{- include "holdfast.tokenMount" . | nindent 12 }}
            - name: cni-bin
              mountPath: /host/opt/cni/bin
            - name: written
              mountPath: /run/multus
            - name: cni-conf
              mountPath: {{ $confRoot }}
              readOnly: true
            {{- if ne $delegates "node" }}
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
            # The daemon looks for these at the paths that they have on the node. Plugins may be links to
            # a folder beside theirs.
            - name: plugins
              mountPath: {{ dir .Values.global.cniBinHostPath }}
              readOnly: true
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
          command: [/usr/local/bin/holdfast]
          args:
            - multus-config
            - --from=/run/multus
            - --conf-dir={{ $confDir }}
            - --kubeconfig={{ $kubeconfig }}
            - --namespace={{ .Release.Namespace }}
            - --daemonset={{ $multus.name }}
            - --account={{ $multus.name }}
          env:
            - name: NODE_NAME
              valueFrom: {fieldRef: {fieldPath: spec.nodeName}}
            {{- if eq $delegates "ours" }}
            # Not a flag: the image of the first release, which some upgrades leave in the values,
            # would refuse it.
            - name: HOLDFAST_BIN_DIR
              value: /host/opt/cni/bin
            {{- end }}
            # The binary of a service mesh's plugin shows whether the mesh is still installed.
            - name: HOLDFAST_MESH_BIN_DIR
              value: /host/opt/cni/bin
            {{- if eq (toString $multus.uninstall) "false" }}
            - name: HOLDFAST_KEEP_MULTUS # not a flag either
              value: "true"
            {{- end }}
          {{- if not $thick }}
          # This container gets 5 s to write the configuration before the old pod ends. With minReadySeconds, the
          # controller of DaemonSets may overlook a surge pod that has become available, and the rollout stalls.
          lifecycle:
            postStart: {sleep: {seconds: 5}}
          {{- end }}
          securityContext: {{- include "holdfast.installerSecurityContext" . | nindent 12 }}
          resources:
            requests: {cpu: 10m, memory: 24Mi}
            limits: {cpu: 200m, memory: 96Mi}
          terminationMessagePolicy: FallbackToLogsOnError
          volumeMounts:
            {{- include "holdfast.tokenMount" . | nindent 12 }}
            - name: cni-bin
              mountPath: /host/opt/cni/bin
              readOnly: true
            - name: written
              mountPath: /run/multus
              readOnly: true
            - name: cni-conf
              mountPath: {{ $confRoot }}
      volumes:
        {{- include "holdfast.tokenVolume" . | nindent 8 }}
        - name: written
          emptyDir:
            medium: Memory
        - name: cni-bin
          hostPath:
            path: {{ .Values.global.cniBinHostPath }}
            type: DirectoryOrCreate
        - name: cni-conf
          hostPath:
            path: {{ $confRoot }}
            type: DirectoryOrCreate
        {{- if or $thick (ne $delegates "node") }}
        - name: config
          configMap:
            name: {{ $multus.name }}
        {{- end }}
        {{- if $thick }}
        {{- range $name, $path := dict "node" "/" "plugins" (dir .Values.global.cniBinHostPath) "netns" $netns "devices" "/var/lib/kubelet/pod-resources" "device-info" "/var/run/k8s.cni.cncf.io" }}
        - name: {{ $name }}
          hostPath:
            path: {{ $path }}
            type: DirectoryOrCreate
        {{- end }}
        {{- end }}
{{- end }}
