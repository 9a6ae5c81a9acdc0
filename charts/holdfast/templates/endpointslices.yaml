{{- /*
The controller writes EndpointSlices for Services with the annotation holdfast.dev/endpoints-of. Whoever writes
a slice decides where a Service's traffic goes, and RBAC cannot limit that right to some slices. Two policies do.
*/ -}}
{{- if .Values.spiderpoolController.endpointSlices.enabled }}
{{- $name := "holdfast-endpointslices" }}
{{ include "holdfast.policyHead" (dict "context" . "name" $name "account" "holdfast-controller") }}
  matchConstraints:
    resourceRules:
      - apiGroups: [discovery.k8s.io]
        apiVersions: [v1]
        resources: [endpointslices]
        operations: [CREATE, UPDATE, DELETE]
  variables:
    - name: managers
      expression: >-
        [oldObject, object].map(o, o == null ? '' : o.metadata.?labels[?'endpointslice.kubernetes.io/managed-by'].orValue(''))
    - name: service
      expression: "object == null ? '' : object.metadata.?labels[?'kubernetes.io/service-name'].orValue('')"
  validations:
    # By its name, the controller repairs a slice whose label was edited. Kubernetes' slices have no dot in theirs.
    - expression: oldObject == null || variables.managers[0] == 'holdfast.dev' || oldObject.metadata.name.endsWith('.holdfast.dev')
      reason: Forbidden
      message: the controller changes and deletes only its own EndpointSlices.
    - expression: |-
        object == null || variables.managers[1] == 'holdfast.dev' &&
        object.metadata.name.startsWith(variables.service + '.') && object.metadata.name.endsWith('.holdfast.dev')
      reason: Forbidden
      message: an EndpointSlice of the controller has the label endpointslice.kubernetes.io/managed-by=holdfast.dev, and is named after its Service.
    # The garbage collector deletes a slice whose Service does not exist, which the second policy cannot notice.
    - expression: |-
        object == null || object.metadata.?ownerReferences.orValue([]).size() == 1 &&
        object.metadata.ownerReferences.all(o, o.apiVersion == 'v1' && o.kind == 'Service' && o.name == variables.service) &&
        object.metadata.?finalizers.orValue([]).all(f, oldObject != null && f in oldObject.metadata.?finalizers.orValue([]))
      reason: Forbidden
      message: an EndpointSlice of the controller has its Service as the only owner, and gets no finalizer.
---
{{- /* The API server evaluates this policy once for each Service of the slice's namespace, from its cache. The
objectSelector spares all other slices that cost. Updates are spared too, so that readiness is followed quickly: the
first policy ties a slice to its Service by the name, which no update can change. */}}
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $name }}-services
  labels: {{- include "holdfast.labels" . | nindent 4 }}
spec:
  failurePolicy: Fail
  paramKind: {apiVersion: v1, kind: Service}
  matchConstraints:
    objectSelector:
      matchLabels: {endpointslice.kubernetes.io/managed-by: holdfast.dev}
    resourceRules:
      - apiGroups: [discovery.k8s.io]
        apiVersions: [v1]
        resources: [endpointslices]
        operations: [CREATE]
  matchConditions:
    - name: account
      expression: request.userInfo.username == 'system:serviceaccount:{{ .Release.Namespace }}:holdfast-controller'
  validations:
    - expression: |-
        params.metadata.name != object.metadata.?labels[?'kubernetes.io/service-name'].orValue('') ||
        'holdfast.dev/endpoints-of' in params.metadata.?annotations.orValue({}) && params.spec.?selector.orValue({}).size() == 0
      reason: Forbidden
      message: the controller creates EndpointSlices only for a Service with the annotation holdfast.dev/endpoints-of and without a selector.
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ $name }}-services
  labels: {{- include "holdfast.labels" . | nindent 4 }}
spec:
  policyName: {{ $name }}-services
  validationActions: [Deny]
  # Deny would apply to every account, such as that of a restore which creates slices before Services.
  paramRef: {selector: {}, parameterNotFoundAction: Allow}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $name }}
  labels: {{- include "holdfast.labels" . | nindent 4 }}
rules:
  - apiGroups: [""]
    resources: [services]
    verbs: [get, list, watch]
  - apiGroups: [discovery.k8s.io]
    resources: [endpointslices]
    verbs: [get, list, watch, create, update, delete]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ $name }}
  labels: {{- include "holdfast.labels" . | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: {{ $name }}
subjects:
  - kind: ServiceAccount
    name: holdfast-controller
    namespace: {{ .Release.Namespace }}
{{- end }}
