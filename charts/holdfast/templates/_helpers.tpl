{{- define "holdfast.selector" -}}
app.kubernetes.io/name: holdfast
app.kubernetes.io/component: agent
{{- end }}

{{- define "holdfast.controllerSelector" -}}
app.kubernetes.io/name: holdfast
app.kubernetes.io/component: controller
{{- end }}

{{- define "holdfast.multusSelector" -}}
app.kubernetes.io/name: holdfast
app.kubernetes.io/component: multus
{{- end }}

{{- /* The name of an image. global.imageRegistryOverride takes the place of its registry. Argument: a
list of the context and the values of the image. */ -}}
{{- define "holdfast.image" -}}
{{- $image := last . -}}
{{- $repository := $image.repository -}}
{{- with (first .).Values.global.imageRegistryOverride -}}
{{- $path := regexReplaceAll "^([^/]*[.:][^/]*|localhost)/" $repository "" -}}
{{- $repository = printf "%s/%s" (trimSuffix "/" .) $path -}}
{{- end -}}
{{- printf "%s:%v" $repository $image.tag | quote -}}
{{- end }}

{{- /* A text as the value of a label, which has at most 63 characters of a few kinds, and a letter or digit at
each end. Flux adds a plus sign and a digest to the version of a chart from an OCI registry. */ -}}
{{- define "holdfast.labelValue" -}}
{{- regexReplaceAll "[^-._0-9A-Za-z]" . "_" | trunc 63 | trimAll "-._" | quote -}}
{{- end }}

{{- define "holdfast.labels" -}}
app.kubernetes.io/name: holdfast
app.kubernetes.io/instance: {{ .Release.Name | quote }}
app.kubernetes.io/version: {{ include "holdfast.labelValue" .Chart.AppVersion }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ include "holdfast.labelValue" (printf "%s-%s" .Chart.Name .Chart.Version) }}
{{- end }}

{{- /* Containers run as root, which owns the directories on the node, without any capability. */ -}}
{{- define "holdfast.securityContext" -}}
privileged: false
allowPrivilegeEscalation: false
readOnlyRootFilesystem: true
runAsUser: 0
runAsGroup: 0
capabilities:
  drop: [ALL]
seccompProfile:
  type: RuntimeDefault
{{- end }}

{{- /* Containers that write to the CNI directories of the node need DAC_OVERRIDE,
because some installers change the owner of these directories. */ -}}
{{- define "holdfast.installerSecurityContext" -}}
{{ include "holdfast.securityContext" . | replace "drop: [ALL]" "drop: [ALL]\n  add: [DAC_OVERRIDE]" }}
{{- end }}

{{- /* The container that changes the network of the node (NET_ADMIN) and enters the network
namespaces of its pods (SYS_ADMIN), where it hears when addresses change (NET_BROADCAST) and sends probes (NET_RAW).
Without Multus, it also maintains Holdfast's file in a CNI directory that another user may own. */ -}}
{{- define "holdfast.networkSecurityContext" -}}
{{ include "holdfast.securityContext" . | replace "drop: [ALL]" "drop: [ALL]\n  add: [NET_ADMIN, NET_BROADCAST, NET_RAW, SYS_ADMIN]" | replace "NET_ADMIN" (include "holdfast.ownConf" . | empty | ternary "NET_ADMIN" "DAC_OVERRIDE, NET_ADMIN") }}
{{- end }}

{{- /* The configuration list of `cni`, as JSON. */ -}}
{{- define "holdfast.conflist" -}}
{{- $ipam := dict "type" "spiderpool" -}}
{{- with .Values.cni.defaultIPv4IPPool }}{{ $_ := set $ipam "default_ipv4_ippool" . }}{{ end -}}
{{- with .Values.cni.defaultIPv6IPPool }}{{ $_ := set $ipam "default_ipv6_ippool" . }}{{ end -}}
{{- if ne .Values.global.ipamUNIXSocketHostPath "/var/run/spidernet/spiderpool.sock" }}{{ $_ := set $ipam "ipam_unix_socket_path" .Values.global.ipamUNIXSocketHostPath }}{{ end -}}
{{- $main := dict "type" .Values.cni.type "ipam" $ipam -}}
{{- with .Values.cni.mtu }}{{ $_ := set $main "mtu" (int .) }}{{ end -}}
{{- if eq .Values.cni.type "macvlan" -}}
{{- $_ := set $main "mode" .Values.cni.mode -}}
{{- $_ := set $main "master" (required "cni.type=macvlan needs cni.master: the name of the nodes' interface" .Values.cni.master) -}}
{{- else -}}
{{- $_ := set $main "ipMasq" .Values.cni.ipMasq -}}
{{- end -}}
{{- $plugins := list $main -}}
{{- if and .Values.cni.coordinator (ne .Values.cni.type "ptp") -}}
{{- $coordinator := dict "type" "coordinator" "capabilities" (dict "portMappings" true) -}}
{{- with $ipam.ipam_unix_socket_path }}{{ $_ := set $coordinator "ipam_unix_socket_path" . }}{{ end -}}
{{- $_ := set $ipam "announce" false -}}
{{- $_ := set $ipam "coordinator_is_next" true -}}
{{- $plugins = append $plugins $coordinator -}}
{{- end -}}
{{- $plugins = concat $plugins .Values.cni.extraPlugins -}}
{{- dict "cniVersion" .Values.cni.cniVersion "name" .Values.cni.name "plugins" $plugins | toPrettyJson -}}
{{- end }}

{{- /* "true" if the runtime reads the list of `cni`, or empty. */ -}}
{{- define "holdfast.ownConf" -}}
{{- if and .Values.cni.install (not .Values.multus.multusCNI.install) }}true{{ end -}}
{{- end }}

{{- /* "true" if the nodes' default network is the list of `cni` with point-to-point links, or empty. */ -}}
{{- define "holdfast.pointToPoint" -}}
{{- $named := and .Values.multus.multusCNI.install .Values.multus.multusCNI.defaultCniCRName -}}
{{- if and .Values.cni.install (eq .Values.cni.type "ptp") (not $named) }}true{{ end -}}
{{- end }}

{{- /* The name of the network whose pods all nodes have routes to, or empty. */ -}}
{{- define "holdfast.routedNetwork" -}}
{{- if and (include "holdfast.pointToPoint" .) .Values.cni.routes }}{{ .Values.cni.name }}{{ end -}}
{{- end }}

{{- /* "true" if an object of the chart is to be installed: it does not exist yet, or this
release made it. Others, such as those that Spiderpool or a release of another name left, stay as
they are. `helm template` asks no cluster, and renders all of them. Argument: a dict of `context`,
`kind`, `name`, and the `namespace` if it has one. `kind` is Spiderpool's. */ -}}
{{- define "holdfast.owns" -}}
{{- $group := "spiderpool.spidernet.io/v2beta1" -}}
{{- $found := dict -}}
{{- if .context.Capabilities.APIVersions.Has (printf "%s/%s" $group .kind) }}{{ $found = lookup $group .kind (.namespace | default "") .name }}{{ end -}}
{{- if and (include "holdfast.isFree" (dict "context" .context "found" $found)) (not (include "holdfast.lacksKind" .)) -}}true{{- end -}}
{{- end }}

{{- /* "true" if an object was not found, or is of this release. Argument: a dict of `context` and
`found`. */ -}}
{{- define "holdfast.isFree" -}}
{{- $release := .context.Release -}}
{{- $by := dig "metadata" "annotations" dict .found -}}
{{- if or (not .found) (and (eq (get $by "meta.helm.sh/release-name") $release.Name) (eq (get $by "meta.helm.sh/release-namespace") $release.Namespace)) -}}true{{- end -}}
{{- end }}

{{- /* "true" if Helm would look for one of Spiderpool's kinds in a cluster that lacks it, and fail: in a dry
run before the first installation. Only a dry run on the server has `lookup`. Helm 3's other dry run has the
cluster's kinds, such as apps/v1/Deployment. Argo CD passes these kinds to `helm template` too, but needs
all objects, and applies the CRDs first. `helm template` adds the API versions that Helm's library knows,
and no cluster serves apps/v1beta1 any more. Argument: a dict of `context` and `kind`. */ -}}
{{- define "holdfast.lacksKind" -}}
{{- $kinds := .context.Capabilities.APIVersions -}}
{{- if not ($kinds.Has (printf "spiderpool.spidernet.io/v2beta1/%s" .kind)) -}}
{{- $isHelm3 := hasPrefix "v3." .context.Capabilities.HelmVersion.Version -}}
{{- $isClientDryRun := and $isHelm3 ($kinds.Has "apps/v1/Deployment") (not ($kinds.Has "apps/v1beta1")) -}}
{{- if or $isClientDryRun (lookup "v1" "Namespace" "" "kube-system") -}}true{{- end -}}
{{- end -}}
{{- end }}

{{- /* The nodes that run the controller, in a word: `named` by the administrator, those of the
`control-plane`, `any` because the cluster has none of these, `none` because it has no nodes yet,
or `unknown` because Helm asks no cluster (`helm template`). */ -}}
{{- define "holdfast.trustedNodes" -}}
{{- $controller := .Values.spiderpoolController -}}
{{- $named := or (omit ($controller.nodeSelector | default dict) "kubernetes.io/os") (dig "nodeAffinity" dict ($controller.affinity | default dict)) -}}
{{- $found := "unknown" -}}
{{- if lookup "v1" "Namespace" "" "kube-system" }}{{ $found = "none" }}{{ end -}}
{{- range (lookup "v1" "Node" "" "").items -}}
{{- if hasKey (.metadata.labels | default dict) "node-role.kubernetes.io/control-plane" }}{{ $found = "control-plane" }}{{ end -}}
{{- if eq $found "none" }}{{ $found = "any" }}{{ end -}}
{{- end -}}
{{- if and $named (ne $found "none") }}named{{ else }}{{ $found }}{{ end -}}
{{- end }}

{{- /* Where pods with the rights of the cluster's duties run: a part of a pod's spec. Argument: a
dict of `context` and `nodes`, the result of holdfast.trustedNodes. */ -}}
{{- define "holdfast.onTrustedNodes" -}}
{{- $controller := .context.Values.spiderpoolController -}}
{{- $affinity := $controller.affinity | default dict | deepCopy -}}
{{- $tolerations := $controller.tolerations -}}
{{- $term := dict "matchExpressions" (list (dict "key" "node-role.kubernetes.io/control-plane" "operator" "Exists")) -}}
{{- if eq .nodes "control-plane" -}}
{{- $_ := set $affinity "nodeAffinity" (dict "requiredDuringSchedulingIgnoredDuringExecution" (dict "nodeSelectorTerms" (list $term))) -}}
{{- else if eq .nodes "unknown" -}}
{{- $_ := set $affinity "nodeAffinity" (dict "preferredDuringSchedulingIgnoredDuringExecution" (list (dict "weight" 100 "preference" $term))) -}}
{{- $tolerations = include "holdfast.livingTolerations" $tolerations | fromJsonArray -}}
{{- end -}}
{{- $where := dict "priorityClassName" $controller.priorityClassName -}}
{{- with $controller.nodeSelector }}{{ $_ := set $where "nodeSelector" . }}{{ end -}}
{{- with $affinity }}{{ $_ := set $where "affinity" . }}{{ end -}}
{{- with $tolerations }}{{ $_ := set $where "tolerations" . }}{{ end -}}
{{- toYaml $where -}}
{{- end }}

{{- /* The tolerations of a pod whose node the scheduler chooses, as JSON. A pod that tolerates every taint would
be placed on a node that is down, and never leave it. So such a toleration is narrowed to the taints of control
planes, and of new nodes, which may wait for Holdfast. Argument: the tolerations of the values. */ -}}
{{- define "holdfast.livingTolerations" -}}
{{- $all := list -}}
{{- range $given := . -}}
{{- if $given.key -}}
{{- $all = append $all $given -}}
{{- else -}}
{{- range list "node-role.kubernetes.io/control-plane" "node-role.kubernetes.io/master" "node-role.kubernetes.io/etcd" "CriticalAddonsOnly"
  "holdfast.dev/agent-not-ready" "node.cilium.io/agent-not-ready" "node.cloudprovider.kubernetes.io/uninitialized" "node.kubernetes.io/network-unavailable" -}}
{{- $all = append $all (merge (dict "key" .) $given) -}}
{{- end -}}
{{- $all = append $all (dict "key" "node.kubernetes.io/not-ready" "operator" "Exists" "effect" "NoSchedule") -}}
{{- $all = append $all (dict "key" "node.kubernetes.io/unreachable" "operator" "Exists" "effect" "NoExecute" "tolerationSeconds" 30) -}}
{{- end -}}
{{- end -}}
{{- uniq $all | toJson -}}
{{- end }}

{{- /* The annotations by which a Prometheus finds pods, if they are wanted. Arguments: `of`, the
values of agent or controller, and `secure` for metrics with authorization. */ -}}
{{- define "holdfast.scrape" -}}
{{- if .of.prometheus.enabled -}}
prometheus.io/scrape: "true"
prometheus.io/path: /metrics
{{- if .secure }}
prometheus.io/scheme: https
{{- end }}
prometheus.io/port: {{ .secure | ternary .of.prometheus.port .of.httpPort | int | quote }}
{{- end -}}
{{- end }}

{{- /* The keys of `global` that differ from one of this chart's by a slip of the pen, as a JSON list
of sentences. Others belong to other charts, which get the same values. */ -}}
{{- define "holdfast.misspeltGlobals" -}}
{{- $own := list "cniBinHostPath" "cniConfHostPath" "ipamUNIXSocketHostPath" "configName" "ciliumConfigMap" "metricsAuthorization" "imageRegistryOverride" -}}
{{- $lines := list -}}
{{- range $key, $_ := .Values.global -}}
{{- range $meant := has $key $own | ternary (list) $own -}}
{{- $near := list -}}
{{- range $i := until (sub (len $meant) 1 | int) -}}
{{- $near = append $near (printf "%s.{0,3}%s" (substr 0 $i $meant) (substr (add $i 2 | int) (len $meant) $meant)) -}}
{{- end -}}
{{- if regexMatch (printf "(?i)^(%s)$" (join "|" $near)) $key }}{{ $lines = append $lines (printf "global.%s is unknown: write global.%s" $key $meant) }}{{ end -}}
{{- end -}}
{{- end -}}
{{- $lines | toJson -}}
{{- end }}

{{- /* Where a job with the rights of the cluster's duties runs: on trusted nodes that are not down. Its
tolerations may let it start on the others, and Helm would wait for it in vain. Arguments as for
holdfast.onTrustedNodes. */ -}}
{{- define "holdfast.onAnsweringNodes" -}}
{{- $where := include "holdfast.onTrustedNodes" . | fromYaml -}}
{{- $others := list -}}
{{- range include "holdfast.nodesDown" .context | fromJsonArray }}{{ $others = append $others (dict "key" "metadata.name" "operator" "NotIn" "values" (list .)) }}{{ end -}}
{{- if $others -}}
{{- $affinity := $where.affinity | default dict -}}
{{- $node := $affinity.nodeAffinity | default dict -}}
{{- $terms := list -}}
{{- range dig "requiredDuringSchedulingIgnoredDuringExecution" "nodeSelectorTerms" (list dict) $node -}}
{{- $terms = append $terms (merge (dict "matchFields" (concat (.matchFields | default list) $others)) .) -}}
{{- end -}}
{{- $_ := set $node "requiredDuringSchedulingIgnoredDuringExecution" (dict "nodeSelectorTerms" $terms) -}}
{{- $_ := set $affinity "nodeAffinity" $node -}}
{{- $_ := set $where "affinity" $affinity -}}
{{- end -}}
{{- toYaml $where -}}
{{- end }}

{{- /* The spec of a job that runs a command of holdfast on a trusted node. Arguments: `context`,
`nodes`, the result of holdfast.trustedNodes, `name` and `args`. */ -}}
{{- define "holdfast.job" -}}
backoffLimit: 6
ttlSecondsAfterFinished: 3600
template:
  metadata:
    labels: {{- include "holdfast.labels" .context | nindent 6 }}
      app.kubernetes.io/component: {{ .name }}
  spec:
    serviceAccountName: holdfast-{{ .name }}
    restartPolicy: Never
    # The pod network may depend on Holdfast.
    hostNetwork: true
    dnsPolicy: Default
    {{- include "holdfast.onAnsweringNodes" . | nindent 4 }}
    {{- with .context.Values.imagePullSecrets }}
    imagePullSecrets:
      {{- range . }}
      - name: {{ . }}
      {{- end }}
    {{- end }}
    containers:
      - name: {{ .name }}
        image: {{ include "holdfast.image" (list .context .context.Values.image) }}
        imagePullPolicy: {{ .context.Values.image.pullPolicy }}
        command: [/usr/local/bin/holdfast]
        args: {{ toJson .args }}
        securityContext: {{- include "holdfast.securityContext" .context | nindent 10 }}
        resources:
          requests: {cpu: 10m, memory: 32Mi}
          limits: {cpu: 500m, memory: 128Mi}
        terminationMessagePolicy: FallbackToLogsOnError
{{- end }}

{{- /* Agents and Multus are kept off nodes that run no DaemonSets: their pods would wait there for ever, and
each upgrade for them. These are the nodes of virtual-kubelet (as in Azure), Fargate and Liqo. */ -}}
{{- define "holdfast.onRealNodes" -}}
{{- with .Values.spiderpoolAgent.affinity }}{{ toYaml . }}{{ else -}}
nodeAffinity:
  requiredDuringSchedulingIgnoredDuringExecution:
    nodeSelectorTerms:
      - matchExpressions:
          - {key: type, operator: NotIn, values: [virtual-kubelet]}
          - {key: eks.amazonaws.com/compute-type, operator: NotIn, values: [fargate]}
          - {key: liqo.io/type, operator: NotIn, values: [virtual-node]}
{{- end }}
{{- end }}
