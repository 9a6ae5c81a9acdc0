{{- /*
An agent's token lies on its node. RBAC gives the same rights to all agents. These policies leave
each of them the writes of its own node: the API server compares the object before and after with
the node that the token names. Package lease has the table of writers that the policies follow, and
the simulation of package agent is judged by them.

Each policy judges the writes of one account, and not those of people or of Kubernetes' controllers.
failurePolicy is Fail: with Ignore, a write that the API server cannot judge would be allowed, and a
stolen node could choose its writes so. With Fail, the agents' writes wait until the API server
evaluates policies again, and pods whose addresses need no write start all the same.

The expressions use no comprehension with two variables, which API servers before 1.33 refuse.
*/ -}}

{{- /* What all policies have in common. Argument: a dict of `context`, `name` and `account`. */ -}}
{{- define "holdfast.policyHead" -}}
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ .name }}
  labels: {{- include "holdfast.labels" .context | nindent 4 }}
spec:
  policyName: {{ .name }}
  validationActions: [Deny]
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ .name }}
  labels: {{- include "holdfast.labels" .context | nindent 4 }}
spec:
  failurePolicy: Fail
  matchConditions:
    - name: account
      expression: request.userInfo.username == 'system:serviceaccount:{{ .context.Release.Namespace }}:{{ .account }}'
{{- end }}

{{- /* The node of the token: name and UID. Both are empty if the token is not that of a pod. */ -}}
{{- define "holdfast.policyNode" -}}
- name: node
  expression: request.userInfo.?extra[?'authentication.kubernetes.io/node-name'][?0].orValue('')
- name: uid
  expression: request.userInfo.?extra[?'authentication.kubernetes.io/node-uid'][?0].orValue('')
{{- end }}

{{- define "holdfast.policyNodeRule" -}}
- expression: variables.node != '' && variables.uid != ''
  reason: Forbidden
  message: the token names no node. Only a pod of the DaemonSet may use this account.
{{- end }}

{{- /* The volume with the token of a pod, and where a container has it. By default a token is up to 50
minutes old, and so is the UID of the Node in it: after the Node was deleted and created again, the
API server would refuse the writes of its agent for so long. */ -}}
{{- define "holdfast.tokenVolume" -}}
- name: token
  projected:
    sources:
      - serviceAccountToken: {path: token, expirationSeconds: 600}
      - configMap:
          name: kube-root-ca.crt
          items: [{key: ca.crt, path: ca.crt}]
      - downwardAPI:
          items: [{path: namespace, fieldRef: {fieldPath: metadata.namespace}}]
{{- end }}

{{- define "holdfast.tokenMount" -}}
- name: token
  mountPath: /var/run/secrets/kubernetes.io/serviceaccount
  readOnly: true
{{- end }}

{{- /* Finalizers could hold an object for good, and by their labels and annotations deployment tools
delete objects. So an agent changes only the labels and annotations that are its own. */ -}}
{{- define "holdfast.policyMetadata" -}}
- name: metadata
  expression: "[oldObject == null ? {} : oldObject.metadata, object == null ? oldObject.metadata : object.metadata]"
- name: labels
  expression: variables.metadata.map(m, m.?labels.orValue({}))
- name: annotations
  expression: variables.metadata.map(m, m.?annotations.orValue({}))
{{- end }}

{{- define "holdfast.policyMetadataRule" -}}
- expression: |-
    variables.labels.all(m, m.all(k, variables.labels[0][?k] == variables.labels[1][?k] ||
      k.startsWith('lessee.holdfast.dev/') || k.startsWith('former.holdfast.dev/') ||
      k in ['room.holdfast.dev/region', 'routes.holdfast.dev/addresses'])) &&
    variables.annotations.all(m, m.all(k, variables.annotations[0][?k] == variables.annotations[1][?k] ||
      k in ['holdfast.dev/write', 'holdfast.dev/history', 'k8s.v1.cni.cncf.io/network-status'])) &&
    variables.metadata[1].?finalizers.orValue([]).all(f, f in variables.metadata[0].?finalizers.orValue([]))
  reason: Forbidden
  message: this account adds no finalizer, and changes no label or annotation that is not its own.
{{- end }}

{{- /* An address in CEL as its place in its block, a hexadecimal digit. The API server has checked
that the address is in its usual form. */ -}}
{{- define "holdfast.digit" -}}
({{ . }}.contains('.') ? '0123456789abcdef'.charAt(int({{ . }}.substring({{ . }}.lastIndexOf('.') + 1)) % 16) : {{ . }}.charAt({{ . }}.size() - 1).replace(':', '0'))
{{- end }}

{{- /* The addresses of the lease l as digits: 0123f for 10.6.168.96-10.6.168.99 and 10.6.168.111. */ -}}
{{- define "holdfast.digits" -}}
l.addresses.map(r, r.split('-').map(a, {{ include "holdfast.digit" "a" }}))
  .map(r, r[0] + '0123456789abcdef'.substring('0123456789abcdef'.indexOf(r[0]) + 1, '0123456789abcdef'.indexOf(r[r.size() - 1]) + 1)).join('')
{{- end -}}

{{ include "holdfast.policyHead" (dict "context" . "name" "holdfast-ipblocks" "account" "holdfast") }}
  matchConstraints:
    resourceRules:
      - apiGroups: [holdfast.dev]
        apiVersions: [v1alpha1]
        resources: [ipblocks]
        operations: [CREATE, UPDATE]
  # A list of two elements has the state before the write and the one after it.
  variables:
    {{- include "holdfast.policyNode" . | nindent 4 }}
    - name: digits
      expression: "'0123456789abcdef'.split('')"
    - name: specs
      expression: "[oldObject == null ? {} : oldObject.spec, object.spec]"
    # The addresses that the agent's node leases, and the leases of the other nodes.
    - name: own
      expression: |-
        variables.specs.map(s, s.?leases.orValue([]).filter(l, l.nodeUID == variables.uid).map(l, {{ include "holdfast.digits" . | nindent 10 }}).join(''))
    - name: others
      expression: variables.specs.map(s, s.?leases.orValue([]).filter(l, l.nodeUID != variables.uid))
    - name: othersDigits
      expression: |-
        variables.others.map(leases, leases.map(l, [string(l.node) + ' ' + string(l.nodeUID), {{ include "holdfast.digits" . | nindent 10 }}]))
    # Each pin has the digit of its address, its identity, and its mark.
    - name: pins
      expression: |-
        variables.specs.map(s, s.?pins.orValue([]).map(p, {'digit': {{ include "holdfast.digit" "p.address" }},
          'pod': string(p.pod), 'interface': string(p.interface), 'kind': string(p.?kind.orValue('')),
          'mark': p.?releasing.orValue(false) ? 'releasing' : ''}))
    # The position of a digit in this string is the position of its pin in the list.
    - name: pinned
      expression: variables.pins.map(pins, pins.map(p, p.digit).join(''))
    - name: samePins
      expression: variables.specs[0].?pins.orValue([]) == variables.specs[1].?pins.orValue([])
    # The pinned addresses whose lease moves to the agent's node.
    - name: takenOver
      expression: |-
        variables.specs[0].?pins.orValue([]).map(p, {{ include "holdfast.digit" "p.address" }})
          .filter(d, variables.own[1].contains(d) && !variables.own[0].contains(d))
    # The leases of the other nodes without them.
    - name: left
      expression: |-
        variables.othersDigits[0].map(l, [l[0], variables.digits.filter(d, l[1].contains(d) && !(d in variables.takenOver)).join('')]).filter(l, l[1] != '')
    {{- include "holdfast.policyMetadata" . | nindent 4 }}
    # The addresses to which other nodes make routes.
    - name: routed
      expression: variables.metadata.map(m, string(m.?labels[?'routes.holdfast.dev/addresses'].orValue('')))
  validations:
    {{- include "holdfast.policyNodeRule" . | nindent 4 }}
    - expression: |-
        variables.specs[1].?leases.orValue([]).all(l, l.nodeUID != variables.uid || l.node == variables.node) &&
        (variables.others[0] == variables.others[1] ||
          variables.left.size() == variables.othersDigits[1].size() && variables.othersDigits[1].all(l, l in variables.left))
      reason: Forbidden
      messageExpression: |-
        'an agent changes no lease of another node, except to take over a pinned address. This token is that of node ' + variables.node + ' with UID ' + variables.uid +
        '. If the Node object was replaced, the token follows within ten minutes, or at once if you delete the pod of the agent.'
    - expression: variables.takenOver.size() <= 1
      reason: Forbidden
      message: an agent takes over one pinned address at a time.
    - expression: |-
        variables.takenOver.all(d, variables.pins[0][variables.pinned[0].indexOf(d)].kind != 'Pod' ||
          !variables.othersDigits[0].exists(l, l[1].contains(d)))
      reason: Forbidden
      message: an agent takes over no address that is pinned to a single pod while another node leases it.
    # An address of the agent's node may move to another interface of its pod, and from an IPAMClaim to the
    # virtual machine or StatefulSet's pod that gets it.
    - expression: |-
        variables.samePins || variables.pins[0].all(was, variables.pinned[1].contains(was.digit)
          ? [variables.pins[1][variables.pinned[1].indexOf(was.digit)]].all(is, was == is ||
            was.interface == 'kind:IPAMClaim' && variables.own.all(own, own.contains(was.digit)) && is.mark == '' &&
            is.kind in ['', 'VirtualMachineInstance'] && is.pod.matches('^[^/]+/[^/]+$') && is.interface != '' ||
            variables.own[1].contains(was.digit) && (variables.own[0].contains(was.digit) || is.mark == '') &&
            was.pod == is.pod && was.kind == is.kind &&
            (was.interface == is.interface || variables.own[0].contains(was.digit) && was.kind != 'Pod' && is.interface != ''))
          : variables.own[0].contains(was.digit) && was.mark != '')
      reason: Forbidden
      message: an agent marks and removes pins only of addresses that its node leases, and removes only marked ones.
    - expression: |-
        variables.samePins || variables.pins[1].all(is, variables.pinned[0].contains(is.digit) ||
          is.mark == '' && (is.kind == 'Pod' || !variables.othersDigits[1].exists(l, l[1].contains(is.digit))))
      reason: Forbidden
      message: an agent pins no address that another node leases, except for a single pod that waits for it.
    # The collector trusts only a list of bearers without a question mark. The node that a virtual
    # machine leaves records its pod again.
    - expression: |-
        variables.samePins || variables.specs[1].?pins.orValue([]).all(p, !has(p.bearers) || string(p.bearers).startsWith('?') ||
          variables.own[1].contains({{ include "holdfast.digit" "p.address" }}) ||
          variables.specs[0].?pins.orValue([]).all(was, was.address != p.address ||
            has(was.bearers) && (string(p.bearers) + ' ').startsWith(string(was.bearers) + ' ')))
      reason: Forbidden
      message: an agent removes no bearer from a pin, and calls no list of bearers complete, unless its node leases the address.
    - expression: variables.specs[0].?named.orValue([]) == variables.specs[1].?named.orValue([])
      reason: Forbidden
      message: only the controller keeps an address for a workload.
    - expression: |-
        variables.specs[0].?former.orValue([]) == variables.specs[1].?former.orValue([]) ||
        variables.specs[1].?former.orValue([]).all(f, f in variables.specs[0].?former.orValue([])) &&
        variables.specs[0].?former.orValue([]).all(f, f in variables.specs[1].?former.orValue([]) ||
          variables.own[1].contains({{ include "holdfast.digit" "f.address" }}))
      reason: Forbidden
      message: an agent adds no former holder, and removes only those of addresses that its node leases.
    # An agent that cannot read a block uses none of its addresses.
    - expression: |-
        variables.own[1].size() == variables.digits.filter(d, variables.own[1].contains(d)).size() &&
        (variables.samePins || variables.pinned[1].size() == variables.digits.filter(d, variables.pinned[1].contains(d)).size() &&
          variables.pins[1].all(is, variables.pinned[0].contains(is.digit) || is.pod.matches('^[^/]+/[^/]+$') && is.interface != ''))
      reason: Forbidden
      message: an address is in a lease twice or has two pins, or a pin has no pod like namespace/name or no interface.
    # Each agent finds its blocks by a label.
    - expression: |-
        variables.specs[1].?leases.orValue([]).all(l, ('lessee.holdfast.dev/' + l.nodeUID) in object.metadata.?labels.orValue({})) &&
        object.metadata.?labels.orValue({}).filter(k, k.startsWith('lessee.holdfast.dev/')).size() == variables.specs[1].?leases.orValue([]).size()
      reason: Forbidden
      message: the labels lessee.holdfast.dev/UID have to name the lessees.
    # The value is empty for a node that needs no routes, or has not written the block yet.
    - expression: |-
        variables.labels[1].all(k, !k.startsWith('lessee.holdfast.dev/') || k == 'lessee.holdfast.dev/' + variables.uid ||
          variables.labels[1][k] in ['', variables.labels[0][?k].orValue('')])
      reason: Forbidden
      message: an agent tells only of its own node by which address others reach it.
    - expression: |-
        variables.routed[0] == variables.routed[1] || variables.othersDigits[1].all(l,
          variables.digits.all(d, !l[1].contains(d) || variables.routed[0].contains(d) == variables.routed[1].contains(d)))
      reason: Forbidden
      message: the label routes.holdfast.dev/addresses has to stay as it is for addresses that another node leases.
    - expression: variables.metadata[0].?ownerReferences.orValue([]) == variables.metadata[1].?ownerReferences.orValue([])
      reason: Forbidden
      message: a block has no owner. Garbage collection would delete it with the owner.
    {{- include "holdfast.policyMetadataRule" . | nindent 4 }}
---
{{ include "holdfast.policyHead" (dict "context" . "name" "holdfast-endpoints" "account" "holdfast") }}
  matchConstraints:
    resourceRules:
      - apiGroups: [spiderpool.spidernet.io]
        apiVersions: [v2beta1]
        resources: [spiderendpoints]
        operations: [CREATE, UPDATE, DELETE]
  variables:
    {{- include "holdfast.policyNode" . | nindent 4 }}
    # An endpoint that no pod owns is that of a StatefulSet's pod or a virtual machine. It is there
    # for the next pod of the name, which may be on any node.
    - name: stays
      expression: oldObject != null && !oldObject.metadata.?ownerReferences.orValue([]).exists(o, o.kind == 'Pod')
    # An agent that finds an endpoint that is being deleted removes Spiderpool's finalizer.
    - name: ends
      expression: |-
        object != null && oldObject != null && has(oldObject.metadata.deletionTimestamp) && object.?status == oldObject.?status
    # The spec before the write, and the one after it.
    - name: specs
      expression: "[oldObject, object].map(o, o == null ? {} : dyn(o).?spec.orValue({}))"
    {{- include "holdfast.policyMetadata" . | nindent 4 }}
  validations:
    {{- include "holdfast.policyNodeRule" . | nindent 4 }}
    - expression: object == null || variables.ends || object.?status.?current.?node.orValue('') == variables.node
      reason: Forbidden
      message: an agent writes the endpoints of pods on its own node.
    - expression: |-
        oldObject == null || variables.ends || oldObject.?status.?current.?node.orValue('') == variables.node || object != null && variables.stays
      reason: Forbidden
      message: an agent changes no endpoint of a pod on another node, unless a StatefulSet's pod or a virtual machine has moved.
    - expression: object != null || !variables.stays
      reason: Forbidden
      message: the endpoint of a StatefulSet's pod or a virtual machine is deleted by the controller.
    # The spec takes effect when a restore has dropped the status and the owners.
    - expression: |-
        object == null || variables.specs[0].?requested == variables.specs[1].?requested &&
          (!has(variables.specs[1].backup) || variables.specs[0].?backup == variables.specs[1].?backup ||
            !object.metadata.?ownerReferences.orValue([]).exists(o, o.kind == 'Pod') &&
            variables.specs[1].backup.ownerKind == object.?status.?ownerControllerType.orValue('') &&
            variables.specs[1].backup.ips == object.?status.?current.?ips.orValue([]))
      reason: Forbidden
      message: an agent leaves spec.requested as it is, and writes spec.backup only as a copy of a status that outlives its pod.
    {{- include "holdfast.policyMetadataRule" . | nindent 4 }}
---
{{- /* The controller believes a NodeReport about its node's own addresses, and about those that the node leases. */}}
{{ include "holdfast.policyHead" (dict "context" . "name" "holdfast-nodereports" "account" "holdfast") }}
  matchConstraints:
    resourceRules:
      - apiGroups: [holdfast.dev]
        apiVersions: [v1alpha1]
        resources: [nodereports]
        operations: [CREATE, UPDATE, DELETE]
  variables:
    {{- include "holdfast.policyNode" . | nindent 4 }}
    {{- include "holdfast.policyMetadata" . | nindent 4 }}
  validations:
    {{- include "holdfast.policyNodeRule" . | nindent 4 }}
    - expression: variables.metadata[1].name == variables.node && (object == null || object.spec.nodeUID == variables.uid)
      reason: Forbidden
      message: an agent writes only the report of its own node.
    - expression: object == null || object.metadata.?ownerReferences.orValue([]).map(o, o.uid) == [variables.uid]
      reason: Forbidden
      message: a report has its Node as its only owner, and so ends with it.
    {{- include "holdfast.policyMetadataRule" . | nindent 4 }}
---
{{ include "holdfast.policyHead" (dict "context" . "name" "holdfast-ipamclaims" "account" "holdfast") }}
  matchConstraints:
    resourceRules:
      - apiGroups: [k8s.cni.cncf.io]
        apiVersions: [v1alpha1]
        resources: [ipamclaims/status]
        operations: [UPDATE]
  variables:
    {{- include "holdfast.policyNode" . | nindent 4 }}
    - name: ips
      expression: "[oldObject, object].map(o, o.?status.?ips.orValue([]))"
  validations:
    {{- include "holdfast.policyNodeRule" . | nindent 4 }}
    - expression: |-
        variables.ips[0] == variables.ips[1] || variables.ips[0].all(a, a in variables.ips[1]) &&
        [true, false].all(six, variables.ips[1].filter(a, a.contains(':') == six).size() <= 1)
      reason: Forbidden
      message: an agent replaces no address of an IPAMClaim, and adds one only for an IP version that the claim lacks.
---
{{ include "holdfast.policyHead" (dict "context" . "name" "holdfast-lease" "account" "holdfast") }}
  matchConstraints:
    resourceRules:
      - apiGroups: [coordination.k8s.io]
        apiVersions: [v1]
        resources: [leases]
        resourceNames: [holdfast] # and not the heartbeats of the nodes
        operations: [CREATE, UPDATE]
  variables:
    {{- include "holdfast.policyNode" . | nindent 4 }}
    {{- include "holdfast.policyMetadata" . | nindent 4 }}
    # The record of package era before and after the write. It is JSON, which CEL cannot decode.
    - name: records
      expression: variables.metadata.map(m, string(m.?annotations[?'holdfast.dev/history'].orValue('')))
    - name: renewals
      expression: variables.records[0].find('"renewals":[0-9]+')
    - name: began
      expression: variables.records[0].find('"began":[0-9]+')
    - name: marks
      expression: variables.records[0].find('"marks":.*\\]')
    # How the record of a new era ends: it begins at the present number of renewals, and has the
    # marks of the one before.
    - name: rest
      expression: |-
        (variables.renewals == '' ? '' : ',' + variables.renewals + ',' + variables.renewals.replace('renewals', 'began')) +
        (variables.marks == '' ? '' : ',' + variables.marks) + '}'
  validations:
    {{- include "holdfast.policyNodeRule" . | nindent 4 }}
    {{- include "holdfast.policyMetadataRule" . | nindent 4 }}
    - expression: |-
        oldObject != null && object.?spec == oldObject.?spec && variables.metadata[0].?ownerReferences == variables.metadata[1].?ownerReferences
      reason: Forbidden
      message: the election is the controller's. An agent only tells in the Lease that etcd was restored.
    - expression: |-
        variables.records[1].endsWith(variables.rest) &&
        variables.records[1].substring(0, variables.records[1].size() - variables.rest.size()).matches('^\\{"era":"[A-Z2-7]{8}","number":[0-9]{1,9}$')
      reason: Forbidden
      message: the annotation holdfast.dev/history has to begin a new era, and to leave the record of renewals as it is.
    # The Lease is renewed every ten seconds. All agents assign nothing new for 90 seconds after the
    # beginning of an era, so one agent may not begin the next one soon. The controller may.
    - expression: |-
        !variables.records[0].contains('"era"') ||
        (variables.renewals == '' ? 0 : int(variables.renewals.substring(11))) - (variables.began == '' ? 0 : int(variables.began.substring(8))) >= 8640
      reason: Forbidden
      message: agents begin a new era once a day at most. The controller does so at any time.
---
{{ include "holdfast.policyHead" (dict "context" . "name" "holdfast-events" "account" "holdfast") }}
  matchConstraints:
    resourceRules:
      - apiGroups: [""]
        apiVersions: [v1]
        resources: [events]
        operations: [CREATE, UPDATE]
  variables:
    {{- include "holdfast.policyNode" . | nindent 4 }}
  validations:
    {{- include "holdfast.policyNodeRule" . | nindent 4 }}
    - expression: |-
        [object, oldObject].all(o, o == null || o.?source.?component.orValue('') == 'holdfast' && o.?source.?host.orValue('') == variables.node)
      reason: Forbidden
      message: an agent writes and counts only its own events.
{{- with .Values.multus.multusCNI }}
{{- if .install }}
{{- $installer := printf "%s-installer" .name }}
{{- /* The thick plugin's daemon has the token of its pod, which is that of the installer. */ -}}
{{- range $name, $account := dict .name .name (printf "%s-daemon" .name) $installer }}
---
{{ include "holdfast.policyHead" (dict "context" $ "name" $name "account" $account) }}
  matchConstraints:
    resourceRules:
      - apiGroups: [""]
        apiVersions: [v1]
        resources: [pods/status]
        operations: [UPDATE]
  # The rest of a pod's status is that of the node's kubelet, which a stolen node has too.
  variables:
    {{- include "holdfast.policyNode" $ | nindent 4 }}
    {{- include "holdfast.policyMetadata" $ | nindent 4 }}
  validations:
    {{- include "holdfast.policyNodeRule" $ | nindent 4 }}
    {{- include "holdfast.policyMetadataRule" $ | nindent 4 }}
    - expression: oldObject.spec.?nodeName.orValue('') == variables.node
      reason: Forbidden
      message: Multus writes only the status of pods on its own node.
{{- end }}
---
{{ include "holdfast.policyHead" (dict "context" $ "name" $installer "account" $installer) }}
  matchConstraints:
    resourceRules:
      - apiGroups: [""]
        apiVersions: [v1]
        resources: [serviceaccounts/token]
        operations: [CREATE]
  variables:
    {{- include "holdfast.policyNode" $ | nindent 4 }}
  validations:
    {{- include "holdfast.policyNodeRule" $ | nindent 4 }}
    # A token that is bound to no object names no node, and may write nothing.
    - expression: |-
        object.spec.?boundObjectRef.kind.orValue('') == '' ||
        object.spec.boundObjectRef.kind == 'Node' && object.spec.boundObjectRef.?name.orValue('') == variables.node
      reason: Forbidden
      message: the tokens of Multus are bound to the node that they are for.
{{- end }}
{{- end }}
{{- /*
RBAC cannot limit the controller's patches of Nodes to some fields. With other labels and taints it could draw
any pod to a node or evict all pods, and with an owner it could have a Node deleted.
*/}}
---
{{ include "holdfast.policyHead" (dict "context" . "name" "holdfast-nodes" "account" "holdfast-controller") }}
  matchConstraints:
    resourceRules:
      - apiGroups: [""]
        apiVersions: [v1]
        resources: [nodes]
        operations: [UPDATE]
  variables:
    {{- include "holdfast.policyMetadata" . | nindent 4 }}
    - name: specs
      expression: "[oldObject, object].map(o, dyn(o).?spec.orValue({}))"
    - name: taints
      expression: variables.specs.map(s, s.?taints.orValue([]))
  validations:
    - expression: |-
        variables.labels.all(m, m.all(k, k == 'holdfast.dev/node-number' || variables.labels[0][?k] == variables.labels[1][?k])) &&
        variables.annotations.all(m, m.all(k, k == 'holdfast.dev/assigned-node-number' || variables.annotations[0][?k] == variables.annotations[1][?k]))
      reason: Forbidden
      message: the controller changes no label or annotation of a Node but those of its number.
    - expression: |-
        variables.taints[1] == variables.taints[0] ||
        variables.taints[1] == variables.taints[0].filter(t, t.key != 'holdfast.dev/agent-not-ready')
      reason: Forbidden
      message: the controller adds no taint, and removes only holdfast.dev/agent-not-ready.
    - expression: |-
        variables.specs.all(s, s.all(k, k == 'taints' || variables.specs[0][?k] == variables.specs[1][?k])) &&
        variables.metadata[0].?finalizers.orValue([]) == variables.metadata[1].?finalizers.orValue([]) &&
        variables.metadata[0].?ownerReferences.orValue([]) == variables.metadata[1].?ownerReferences.orValue([])
      reason: Forbidden
      message: the controller leaves the owners, the finalizers and the rest of the spec of a Node as they are.
{{- /*
The controller deletes a pod that cannot start because its node affinity is missing or out of date (package
internal/feature/placement). RBAC cannot limit that right to some pods, so a policy does. The controller has no
right to evict, because a policy does not see the pod of an eviction.
*/}}
{{- if include "holdfast.replacesPods" . }}
---
{{ include "holdfast.policyHead" (dict "context" . "name" "holdfast-placement" "account" "holdfast-controller") }}
  matchConstraints:
    resourceRules:
      - apiGroups: [""]
        apiVersions: [v1]
        resources: [pods]
        operations: [DELETE]
  validations:
    - expression: |-
        oldObject.status.?phase.orValue('') == 'Pending' && oldObject.status.?podIP.orValue('') == '' &&
        !oldObject.status.?conditions.orValue([]).exists(c, c.type == 'PodReadyToStartContainers' && c.status == 'True') &&
        oldObject.status.?initContainerStatuses.orValue([]).all(c, c.?containerID.orValue('') == '') &&
        oldObject.status.?containerStatuses.orValue([]).all(c, c.?containerID.orValue('') == '')
      reason: Forbidden
      message: the controller deletes only a pod that has never started.
    - expression: |-
        oldObject.metadata.?ownerReferences.orValue([]).exists(o,
          o.?controller.orValue(false) && !(o.kind in ['DaemonSet', 'Node', 'VirtualMachineInstance']))
      reason: Forbidden
      message: the controller deletes only a pod whose owner can create it again on another node.
    - expression: |-
        {{ include "holdfast.placedAnnotations" . }}
        .exists(key, oldObject.metadata.?annotations[?key].orValue('') != '') &&
        oldObject.metadata.?annotations[?'holdfast.dev/node-affinity'].orValue('') != 'none' &&
        !oldObject.spec.?hostNetwork.orValue(false) && request.namespace != '{{ .Release.Namespace }}'
      reason: Forbidden
      message: the controller deletes only a pod that gets node affinity for its addresses.
{{- end }}
