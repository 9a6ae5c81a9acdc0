{{- /*
Warnings for annotations that have no effect where they are: `kubectl apply` prints them, and
nothing is refused. The API server evaluates this by itself, for workloads and namespaces only:
no pod start pays for it, and no webhook is asked.
*/ -}}
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: holdfast-annotations
  labels: {{- include "holdfast.labels" . | nindent 4 }}
spec:
  failurePolicy: Ignore
  matchConstraints:
    resourceRules:
      - {apiGroups: [apps], apiVersions: [v1], resources: [deployments, statefulsets, daemonsets], operations: [CREATE, UPDATE]}
      - {apiGroups: [batch], apiVersions: [v1], resources: [jobs, cronjobs], operations: [CREATE, UPDATE]}
      - {apiGroups: [""], apiVersions: [v1], resources: [namespaces], operations: [CREATE, UPDATE]}
  matchConditions:
    # Kubernetes' own controllers update workloads too, and log each warning.
    - name: no-controller
      expression: "!has(request.userInfo.groups) || !('system:serviceaccounts:kube-system' in request.userInfo.groups)"
  variables:
    - name: ofPods
      expression: >-
        ['ipam.spidernet.io/ippool', 'ipam.spidernet.io/ippools', 'ipam.spidernet.io/routes',
        'ipam.spidernet.io/default-route-nic', 'ipam.spidernet.io/subnet', 'ipam.spidernet.io/subnets',
        'ipam.spidernet.io/ippool-ip-number', 'ipam.spidernet.io/ippool-reclaim',
        'holdfast.dev/addresses', 'holdfast.dev/keep-address', 'v1.multus-cni.io/default-network', 'k8s.v1.cni.cncf.io/networks']
    - name: ofNamespaces
      expression: "['ipam.spidernet.io/default-ipv4-ippool', 'ipam.spidernet.io/default-ipv6-ippool']"
    - name: own
      expression: "has(object.metadata.annotations) ? object.metadata.annotations : {}"
    - name: template
      expression: >-
        request.kind.kind == 'Namespace' ? {} :
        request.kind.kind == 'CronJob' ? object.spec.jobTemplate.spec.template : object.spec.template
    - name: ofTemplate
      expression: >-
        has(variables.template.metadata) && has(variables.template.metadata.annotations) ?
        variables.template.metadata.annotations : {}
    # On the workload and not on its pods.
    - name: beside
      expression: "variables.ofPods.filter(k, k in variables.own && !(k in variables.ofTemplate))"
    # Elsewhere than on a StatefulSet, which decides how long the addresses of its pods are kept.
    - name: ofSets
      expression: "'holdfast.dev/address-retention'"
    # On pods whose names are generated.
    - name: keep
      expression: "'holdfast.dev/keep-address'"
    # On pods, where no agent looks for it.
    - name: unknown
      expression: "variables.ofTemplate.filter(k, k.startsWith('ipam.spidernet.io/') && !(k in variables.ofPods))"
  validations:
    - expression: "variables.beside.size() == 0"
      messageExpression: >-
        'annotation ' + variables.beside[0] + ' has no effect on a ' + request.kind.kind +
        (request.kind.kind == 'Namespace' ? ': annotate the pods, or name pools for all pods of the namespace in ' + variables.ofNamespaces[0] :
        ': pods get those of the pod template, ' + (request.kind.kind == 'CronJob' ? 'spec.jobTemplate.' : '') + 'spec.template.metadata.annotations')
    - expression: >-
        !(variables.ofSets in variables.ofTemplate) && (!(variables.ofSets in variables.own) || request.kind.kind == 'StatefulSet')
      messageExpression: >-
        'annotation ' + variables.ofSets + ' has an effect only on a StatefulSet itself, metadata.annotations'
    - expression: "!(variables.keep in variables.ofTemplate) || request.kind.kind == 'StatefulSet'"
      messageExpression: >-
        'annotation ' + variables.keep + ' has no effect on the pods of a ' + request.kind.kind +
        ': their names are generated, and no other pod gets them'
    - expression: "variables.unknown.size() == 0"
      messageExpression: >-
        'annotation ' + variables.unknown[0] + ' has no effect on pods: ' +
        (variables.unknown[0] in variables.ofNamespaces ? 'it is for their Namespace' : 'known are ' + variables.ofPods.join(', '))
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: holdfast-annotations
  labels: {{- include "holdfast.labels" . | nindent 4 }}
spec:
  policyName: holdfast-annotations
  validationActions: [Warn]
