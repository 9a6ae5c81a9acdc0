{{- /*
The webhook that validates pools, subnets, reservations and networks (package internal/controller/admission).
The controller serves it.

failurePolicy is Ignore, and the timeout short, because

- no pod start may depend on it: API servers send it only objects that administrators
  write, never blocks, endpoints or a status, and of workloads only those that ask for
  static addresses or say how long theirs are kept, without the pods that a controller
  creates;
- this release creates pools before a controller runs, and an administrator must be able to
  repair a cluster without one;
- an object that it misses does no harm to pods. Nodes lease single addresses, so each
  address of overlapping pools still goes to one pod, and a pod keeps an address that its
  pool loses. The controller sets the condition Conflicting of such a pool, and the
  defaults that the webhook would have set.

The entry affinity.holdfast.dev gets the pods that name a pool, a network or a static address, and adds
node affinity to them (package internal/feature/placement/affinity). A pod that it misses is scheduled without it, and
replaced if it cannot start.

The entry workloads.holdfast.dev only warns (package internal/ipam/forecast). It gets the workloads and bare pods that
have one of the annotations, when a user creates or changes them.

The webhook also gets the deletions of pools, subnets and networks, and warns about what stays. It refuses
only the deletion of a subnet that pools still name as their owner.

caBundle and the data of the Secret are absent here, because the job in
webhook-certificate.yaml writes them. An upgrade keeps them, since it changes only what differs
between two versions of this file.
*/ -}}
{{- if .Values.spiderpoolAgent.webhookPort }}
{{- $resources := list "spiderippools" "spiderreservedips" "spidermultusconfigs" }}
{{- if (include "holdfast.subnets" . | fromJson).enableSpiderSubnet }}
{{- $resources = append $resources "spidersubnets" }}
{{- end }}
apiVersion: v1
kind: Service
metadata:
  name: holdfast-webhook
  namespace: {{ .Release.Namespace }}
  labels: {{- include "holdfast.labels" . | nindent 4 }}
spec:
  selector: {{- include "holdfast.controllerSelector" . | nindent 4 }}
  ports:
    - name: webhook
      port: 443
      targetPort: {{ .Values.spiderpoolAgent.webhookPort }}
---
# The certificate. It is deleted with the release.
apiVersion: v1
kind: Secret
metadata:
  name: holdfast-webhook
  namespace: {{ .Release.Namespace }}
  labels: {{- include "holdfast.labels" . | nindent 4 }}
type: Opaque
---
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingWebhookConfiguration
metadata:
  name: holdfast
  labels: {{- include "holdfast.labels" . | nindent 4 }}
webhooks:
  {{- range $resources }}
  - name: {{ . }}.holdfast.dev
    clientConfig: {service: {name: holdfast-webhook, namespace: {{ $.Release.Namespace }}, path: /mutate, port: 443}}
    rules:
      - {apiGroups: [spiderpool.spidernet.io], apiVersions: [v2beta1], resources: [{{ . }}], operations: [CREATE, UPDATE], scope: "*"}
    {{- if eq . "spiderippools" }}{{ include "holdfast.skipAutomaticPools" $ | nindent 4 }}{{ end }}
    admissionReviewVersions: [v1]
    sideEffects: None
    failurePolicy: Ignore
    timeoutSeconds: 5
  {{- end }}
  {{- $inject := .Values.spiderpoolController.podResourceInject }}
  {{- if $inject.enabled }}
  {{- /* A pod that names a group of networks is not created without them. One whose namespace names the
  group is, while no controller answers: an API server cannot tell it from all other pods. */}}
  {{- range $name, $rule := dict
    "pods" (dict "policy" "Fail" "seconds" 5 "condition" "variables.own")
    "namespaces" (dict "policy" "Ignore" "seconds" 2 "condition" "!variables.own && !object.spec.?hostNetwork.orValue(false)")
  }}
  - name: {{ $name }}.networks.holdfast.dev
    clientConfig: {service: {name: holdfast-webhook, namespace: {{ $.Release.Namespace }}, path: /mutate, port: 443}}
    rules:
      - {apiGroups: [""], apiVersions: [v1], resources: [pods], operations: [CREATE], scope: "*"}
    namespaceSelector:
      matchExpressions:
        - {key: kubernetes.io/metadata.name, operator: NotIn, values: {{ append ($inject.namespacesExclude | default list) $.Release.Namespace | uniq | toJson }}}
        {{- with $inject.namespacesInclude }}
        - {key: kubernetes.io/metadata.name, operator: In, values: {{ toJson . }}}
        {{- end }}
    matchConditions:
      - name: names-a-group
        expression: >-
          {{ $rule.condition | replace "variables.own" "object.metadata.?annotations.orValue({}).exists(k, k in ['cni.spidernet.io/rdma-resource-inject', 'cni.spidernet.io/network-resource-inject'])" }}
    admissionReviewVersions: [v1]
    sideEffects: None
    failurePolicy: {{ $rule.policy }}
    timeoutSeconds: {{ $rule.seconds }}
  {{- end }}
  {{- end }}
  {{- if .Values.spiderpoolController.podNodeAffinity.enabled }}
  {{- /* This entry comes last, so that it sees the networks of a group. It is never reinvoked, because a
  controller that hangs would then delay a pod twice. */}}
  - name: affinity.holdfast.dev
    clientConfig: {service: {name: holdfast-webhook, namespace: {{ .Release.Namespace }}, path: /affinity, port: 443}}
    rules:
      - {apiGroups: [""], apiVersions: [v1], resources: [pods], operations: [CREATE, UPDATE], scope: "*"}
    namespaceSelector:
      matchExpressions:
        - {key: kubernetes.io/metadata.name, operator: NotIn, values: [{{ .Release.Namespace | quote }}]}
    matchConditions:
      {{- /* A new pod that has the added affinity already is a copy. An update is sent only if it would
      undo the added affinity, as `kubectl apply` of a bare pod does. */}}
      - name: names-a-pool-or-network
        expression: >-
          request.operation == 'UPDATE'
          ? oldObject.metadata.?annotations[?'holdfast.dev/added-affinity'].hasValue()
          && object.spec.?affinity.?nodeAffinity.orValue(null) != oldObject.spec.?affinity.?nodeAffinity.orValue(null)
          : object.metadata.?annotations[?'holdfast.dev/added-affinity'].hasValue()
          || {{ include "holdfast.placedAnnotations" . }}
          .exists(key, object.metadata.?annotations[?key].orValue('') != '')
          && object.metadata.?annotations[?'holdfast.dev/node-affinity'].orValue('') != 'none'
          && object.spec.?nodeName.orValue('') == '' && !object.spec.?hostNetwork.orValue(false)
          && !object.metadata.?ownerReferences.orValue([]).exists(owner, owner.kind == 'DaemonSet')
    admissionReviewVersions: [v1]
    sideEffects: None
    failurePolicy: Ignore
    reinvocationPolicy: Never
    timeoutSeconds: 1
  {{- end }}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingWebhookConfiguration
metadata:
  name: holdfast
  labels: {{- include "holdfast.labels" . | nindent 4 }}
webhooks:
  {{- range $resources }}
  - name: {{ . }}.holdfast.dev
    clientConfig: {service: {name: holdfast-webhook, namespace: {{ $.Release.Namespace }}, path: /validate, port: 443}}
    rules:
      - {apiGroups: [spiderpool.spidernet.io], apiVersions: [v2beta1], resources: [{{ . }}], operations: [CREATE, UPDATE{{ if eq . "spiderippools" "spidersubnets" }}, DELETE{{ end }}], scope: "*"}
    {{- if eq . "spiderippools" }}{{ include "holdfast.skipAutomaticPools" $ | nindent 4 }}{{ end }}
    admissionReviewVersions: [v1]
    sideEffects: None
    failurePolicy: Ignore
    timeoutSeconds: 5
  {{- end }}
  {{- if or .Values.multus.multusCNI.install .Values.multus.enableMultusConfig }}
  # This webhook only warns, about the faults and the missing pools of a network that is written by hand.
  - name: networks.holdfast.dev
    clientConfig: {service: {name: holdfast-webhook, namespace: {{ $.Release.Namespace }}, path: /validate, port: 443}}
    rules:
      - {apiGroups: [k8s.cni.cncf.io], apiVersions: [v1], resources: [network-attachment-definitions], operations: [CREATE, UPDATE], scope: "*"}
    matchConditions:
      - name: is-for-holdfast
        expression: >-
          !has(object.metadata.ownerReferences) && object.?spec.?config.orValue('').matches('(?i)_ippool|spiderpool|holdfast')
          && (oldObject == null || object.spec.config != oldObject.?spec.?config.orValue(''))
    admissionReviewVersions: [v1]
    sideEffects: None
    failurePolicy: Ignore
    timeoutSeconds: 2
  {{- end }}
  {{- /* Kubernetes' own controllers and Holdfast's would only log a warning. */}}
  {{- $isPerson := printf "!request.userInfo.?groups.orValue([]).exists(g, g in ['system:nodes', 'system:serviceaccounts:kube-system']) && !(request.userInfo.?username.orValue('') in ['system:kube-controller-manager', 'system:serviceaccount:%s:holdfast-controller'])" .Release.Namespace }}
  # This webhook only warns, about the pods of a network that is deleted. A rendered definition comes back.
  - name: deletions.networks.holdfast.dev
    clientConfig: {service: {name: holdfast-webhook, namespace: {{ $.Release.Namespace }}, path: /validate, port: 443}}
    rules:
      - {apiGroups: [spiderpool.spidernet.io], apiVersions: [v2beta1], resources: [spidermultusconfigs], operations: [DELETE], scope: "*"}
      {{- if or .Values.multus.multusCNI.install .Values.multus.enableMultusConfig }}
      - {apiGroups: [k8s.cni.cncf.io], apiVersions: [v1], resources: [network-attachment-definitions], operations: [DELETE], scope: "*"}
      {{- end }}
    matchConditions:
      - name: no-controller
        expression: {{ quote $isPerson }}
      - name: no-owner
        expression: "oldObject != null && !has(oldObject.metadata.ownerReferences)"
    admissionReviewVersions: [v1]
    sideEffects: None
    failurePolicy: Ignore
    timeoutSeconds: 2
  {{- $annotations := include "holdfast.placedAnnotations" . | trimSuffix "]" | printf "%s, 'ipam.spidernet.io/routes', 'ipam.spidernet.io/default-route-nic']" }}
  # This webhook only warns, about a workload whose pods would not start, or not as their annotations ask.
  - name: workloads.holdfast.dev
    clientConfig: {service: {name: holdfast-webhook, namespace: {{ $.Release.Namespace }}, path: /forecast, port: 443}}
    rules:
      - {apiGroups: [apps], apiVersions: [v1], resources: [deployments, statefulsets, daemonsets, replicasets], operations: [CREATE, UPDATE], scope: "*"}
      - {apiGroups: [batch], apiVersions: [v1], resources: [jobs, cronjobs], operations: [CREATE, UPDATE], scope: "*"}
      - {apiGroups: [""], apiVersions: [v1], resources: [pods, replicationcontrollers], operations: [CREATE, UPDATE], scope: "*"}
    matchConditions:
      - name: no-controller
        expression: {{ quote $isPerson }}
      - name: has-an-annotation
        expression: >-
          (request.kind.kind == 'Pod' ? object : request.kind.kind == 'CronJob' ? object.spec.jobTemplate.spec.template : object.spec.?template.orValue({}))
          .?metadata.?annotations.orValue({}).exists(key, key in {{ $annotations }})
      {{- /* The owner of a new pod, ReplicaSet or Job has got the warnings. */}}
      - name: is-new-or-changed
        expression: >-
          oldObject == null ? !has(object.metadata.ownerReferences) || !(request.kind.kind in ['Pod', 'ReplicaSet', 'Job'])
          : request.kind.kind != 'Pod' ? object.spec != oldObject.spec
          : {{ $annotations }}.exists(key, object.metadata.?annotations[?key] != oldObject.metadata.?annotations[?key])
    admissionReviewVersions: [v1]
    sideEffects: None
    failurePolicy: Ignore
    timeoutSeconds: 2
  # This webhook only warns, about underlay interfaces that a NetworkPolicy does not cover.
  - name: networkpolicies.holdfast.dev
    clientConfig: {service: {name: holdfast-webhook, namespace: {{ $.Release.Namespace }}, path: /validate, port: 443}}
    rules:
      - {apiGroups: [networking.k8s.io], apiVersions: [v1], resources: [networkpolicies], operations: [CREATE, UPDATE], scope: "*"}
    matchConditions:
      - name: new-spec
        expression: "oldObject == null || object.spec != oldObject.spec"
    admissionReviewVersions: [v1]
    sideEffects: None
    failurePolicy: Ignore
    timeoutSeconds: 1
  - name: addresses.holdfast.dev
    clientConfig: {service: {name: holdfast-webhook, namespace: {{ $.Release.Namespace }}, path: /validate, port: 443}}
    rules:
      - {apiGroups: [apps], apiVersions: [v1], resources: [statefulsets], operations: [CREATE, UPDATE], scope: "*"}
      - {apiGroups: [""], apiVersions: [v1], resources: [pods], operations: [CREATE], scope: "*"}
    matchConditions:
      - name: new-annotation
        expression: >-
          request.kind.kind == 'Pod'
          ? object.?metadata.?annotations[?'holdfast.dev/addresses'].hasValue() && !object.?metadata.?ownerReferences.hasValue()
          : [
          [object, oldObject].map(o, o == null ? null : o.?spec.?template.?metadata.?annotations[?'holdfast.dev/addresses'].orValue(null)),
          [object, oldObject].map(o, o == null ? null : o.?metadata.?annotations[?'holdfast.dev/address-retention'].orValue(null))
          ].exists(v, v[0] != null && v[0] != v[1])
          || oldObject != null && object.?spec.?template.?metadata.?annotations[?'holdfast.dev/addresses'].hasValue()
          && (object.spec.?replicas.orValue(1) != oldObject.spec.?replicas.orValue(1)
          || object.spec.?ordinals.?start.orValue(0) != oldObject.spec.?ordinals.?start.orValue(0))
    admissionReviewVersions: [v1]
    sideEffects: None
    failurePolicy: Ignore
    timeoutSeconds: 5
{{- end }}
