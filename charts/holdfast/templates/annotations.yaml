{{- /*
Warnings for annotations that are misspelt, or have no effect where they are: `kubectl apply` prints
them, and nothing is refused. The API server evaluates this by itself, so no webhook is asked. The
pods that a controller creates end at the first conditions.
*/ -}}
{{- $definitions := or .Values.multus.multusCNI.install .Values.multus.enableMultusConfig | ternary (list "NetworkAttachmentDefinition") list -}}
{{- /* The annotations that people write, and the kinds on which each is in its place. Pod includes pod templates. */ -}}
{{- $places := dict -}}
{{- $keys := list -}}
{{- $ofPods := list
  "ipam.spidernet.io/ippool" "ipam.spidernet.io/ippools" "ipam.spidernet.io/routes" "ipam.spidernet.io/default-route-nic"
  "ipam.spidernet.io/subnet" "ipam.spidernet.io/subnets" "ipam.spidernet.io/ippool-ip-number" "ipam.spidernet.io/ippool-reclaim"
  "holdfast.dev/addresses" "holdfast.dev/keep-address" "holdfast.dev/node-affinity"
  "v1.multus-cni.io/default-network" "k8s.v1.cni.cncf.io/networks" -}}
{{- $groups := list "cni.spidernet.io/rdma-resource-inject" "cni.spidernet.io/network-resource-inject" -}}
{{- $ofNetworks := concat $groups (list
  "multus.spidernet.io/cr-name" "multus.spidernet.io/cni-version" "cni.spidernet.io/cniconfig-name" "k8s.v1.cni.cncf.io/resourceName") -}}
{{- /* A rendered definition has the annotations of its SpiderMultusConfig, and an automatic pool has its size.
Other projects' controllers read the networks of a Service. */ -}}
{{- range $row := list
  (list "Pod" (concat $ofPods $groups))
  (list "Namespace" (concat $groups (list "ipam.spidernet.io/default-ipv4-ippool" "ipam.spidernet.io/default-ipv6-ippool")))
  (list "StatefulSet" (list "holdfast.dev/address-retention"))
  (list "Service" (list "holdfast.dev/endpoints-of" "holdfast.dev/interface" "holdfast.dev/pool" "k8s.v1.cni.cncf.io/networks"))
  (list "NetworkPolicy" (list "holdfast.dev/uncovered-networks"))
  (list "SpiderIPPool" (list "holdfast.dev/routed" "holdfast.dev/delete-in-use" "holdfast.dev/keep-pool" "ipam.spidernet.io/ippool-ip-number"))
  (list "SpiderSubnet" (list "holdfast.dev/routed"))
  (list "SpiderMultusConfig" $ofNetworks)
  (list (first $definitions) ($definitions | empty | ternary list $ofNetworks))
-}}
{{- $keys = concat $keys (last $row) -}}
{{- range last $row }}{{ $_ := set $places . (append (get $places . | default list) (first $row)) }}{{ end -}}
{{- end -}}
{{- /* The annotations that programs write, or that only other projects read. */ -}}
{{- $others := list -}}
{{- range $domain, $names := dict
  "holdfast.dev" (list "added-affinity" "assigned-node-number" "borrowed-from" "chart-fields" "exported-addresses" "file" "history"
    "inherited" "jobs" "pending-edits" "plugins" "preferred-holder" "refused" "request-stage" "retained-after" "retained-orphan"
    "retained-since" "subnet-closed" "surplus" "write")
  "ipam.spidernet.io" (list "cdi-version" "iaas-provider" "network-status" "pair-pool" "parent-nic" "parent-nics")
  "k8s.v1.cni.cncf.io" (list "network-status" "networks-status")
-}}
{{- range $names }}{{ $others = append $others (printf "%s/%s" $domain .) }}{{ end -}}
{{- end -}}
{{- /* One object gets at most this many warnings about its keys. */ -}}
{{- $warnings := 4 -}}
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: holdfast-annotations
  labels: {{- include "holdfast.labels" . | nindent 4 }}
spec:
  failurePolicy: Ignore
  matchConstraints:
    resourceRules:
      - {apiGroups: [apps], apiVersions: [v1], resources: [deployments, statefulsets, daemonsets, replicasets], operations: [CREATE, UPDATE]}
      - {apiGroups: [batch], apiVersions: [v1], resources: [jobs, cronjobs], operations: [CREATE, UPDATE]}
      - {apiGroups: [""], apiVersions: [v1], resources: [namespaces, nodes, pods, replicationcontrollers, services], operations: [CREATE, UPDATE]}
      - {apiGroups: [networking.k8s.io], apiVersions: [v1], resources: [networkpolicies], operations: [CREATE, UPDATE]}
      {{- if $definitions }}
      - {apiGroups: [k8s.cni.cncf.io], apiVersions: [v1], resources: [network-attachment-definitions], operations: [CREATE, UPDATE]}
      {{- end }}
      - {apiGroups: [kubevirt.io], apiVersions: [v1], resources: [virtualmachines, virtualmachineinstances], operations: [CREATE, UPDATE]}
      - apiGroups: [spiderpool.spidernet.io]
        apiVersions: [v2beta1]
        resources: [spiderippools, spidersubnets, spiderreservedips, spidermultusconfigs]
        operations: [CREATE, UPDATE]
  matchConditions:
    # Kubernetes' own controllers update workloads too, and log each warning.
    - name: no-controller
      expression: "!has(request.userInfo.groups) || !('system:serviceaccounts:kube-system' in request.userInfo.groups)"
    # These objects have the annotations of their owner. It got the warning, or is an operator's and copies them to all.
    - name: no-copy
      expression: >-
        !has(object.metadata.ownerReferences) ||
        request.kind.kind.startsWith('Spider') || request.kind.kind in ['Namespace', 'Node']
  variables:
    - name: places
      expression: {{ toJson $places | quote }}
    - name: others
      expression: {{ toJson $others | quote }}
    - name: labelKeys
      expression: "['holdfast.dev/node-number', 'holdfast.dev/rendered']"
    - name: kind
      expression: "request.kind.kind == 'VirtualMachineInstance' ? 'Pod' : request.kind.kind"
    - name: hasTemplate
      expression: "variables.kind in ['Deployment', 'StatefulSet', 'DaemonSet', 'ReplicaSet', 'ReplicationController', 'Job', 'CronJob', 'VirtualMachine']"
    # The object's pod or pod template, and that of its former version.
    - name: pods
      expression: >-
        [object, oldObject].map(o, o == null ? dyn({}) : variables.kind == 'Pod' ? o : !variables.hasTemplate ? dyn({}) :
        variables.kind == 'CronJob' ? o.spec.jobTemplate.spec.template : o.?spec.?template.orValue({}))
    - name: ofPod
      expression: "variables.pods[0].?metadata.?annotations.orValue({})"
    - name: own
      expression: "variables.kind == 'Pod' ? dyn({}) : object.metadata.?annotations.orValue({})"
    # Each key with the kind that it is on. A key on both a workload and its pods counts for the pods.
    - name: written
      expression: >-
        variables.ofPod.map(k, [string(k), 'Pod']) +
        variables.own.filter(k, !(k in variables.ofPod)).map(k, [string(k), string(variables.kind)])
    # The unknown keys that have a part of a known domain, or a known name. A single slip leaves one of them.
    - name: unknown
      expression: >-
        variables.written.filter(w,
        w[0].matches('(?i)holdfast|spider|multus|cni|cncf|ippool|(^|/)({{ range $i, $key := uniq $keys }}{{ if $i }}|{{ end }}{{ base $key }}{{ end }})$')
        && !(w[0] in variables.places) && !(w[0] in variables.others) && !(w[0] in variables.labelKeys))
    # Up to 16 of them, each with its spelling without case and punctuation.
    - name: suspects
      expression: >-
        {{ until 16 | toJson }}.filter(i, i < variables.unknown.size()).map(i, variables.unknown[i] +
        [variables.unknown[i][0].lowerAscii().replace('.', '').replace('/', '').replace('-', '').replace('_', '')])
    - name: spellings
      expression: >-
        [{{ range $i, $key := uniq $keys }}{{ if $i }}, {{ end }}{{ list $key (regexReplaceAll "[./-]" (lower $key) "") (base $key) | toJson }}{{ end }}]
    # Each suspect with the keys that it may stand for: those that differ in one run of up to two letters, and those
    # whose name it has behind a related domain, or without a domain if no other project would use that name.
    - name: guessed
      expression: >-
        variables.suspects.map(s, [s[0], s[1], variables.spellings.filter(known,
        s[2].size() <= known[1].size() + 2 && s[2].size() >= known[1].size() - 2
        && {{ until 40 | toJson }}.exists(i, i + 2 <= known[1].size()
        && s[2].startsWith(known[1].substring(0, i)) && s[2].endsWith(known[1].substring(i + 2)))
        || s[0].endsWith('/' + known[2])
        && s[0].matches('^([a-z0-9-]+[.])*(holdfast|spidernet|spiderpool|multus|multus-cni|cni[.]cncf)([.][a-z]+)?/')
        || s[0] == known[2] && s[0].matches('ippool|-address|address-|-inject')
        ).map(known, known[0]).join(' or ')])
    # In these domains, every unknown key is a mistake. Other projects add keys to that of Multus' networks.
    - name: misspelt
      expression: >-
        variables.guessed.filter(g, g[2] != '' || g[0].matches('^(holdfast[.]dev|(ipam|cni|multus)[.]spidernet[.]io|v1[.]multus-cni[.]io)/')).map(g,
        'annotation ' + g[0] + ' has no effect on ' + (g[1] == 'Pod' ? 'pods' : 'a ' + g[1]) +
        [variables.spellings.map(known, known[0]).filter(k, g[1] in variables.places[k] && k.startsWith(g[0].split('/')[0] + '/'))]
        .map(known, known.size() == 0 ? '' : ': known are ' + known.join(', '))[0] +
        (g[2] == '' ? '' : '. Did you mean ' + g[2] + '?'))
    - name: misplaced
      expression: >-
        variables.written.filter(w, w[0] in variables.places && !(w[1] in variables.places[w[0]])).map(w,
        'annotation ' + w[0] + (
        'StatefulSet' in variables.places[w[0]] ? ' has an effect only on a StatefulSet itself, metadata.annotations' :
        w[1] == 'Pod' && 'Namespace' in variables.places[w[0]] ? ' has no effect on pods: it is for their Namespace' :
        w[1] == 'Pod' ? ' has no effect on pods: it is for a ' + variables.places[w[0]][0] :
        ' has no effect on a ' + w[1] + (
        !('Pod' in variables.places[w[0]]) ? ': it is for a ' + variables.places[w[0]][0] :
        w[1] == 'Namespace' ? ': annotate the pods, or name pools for all pods of the namespace in ipam.spidernet.io/default-ipv4-ippool' :
        !variables.hasTemplate ? ': it is for pods' :
        ': pods get those of the pod template, ' + (w[1] == 'CronJob' ? 'spec.jobTemplate.' : '') + 'spec.template.metadata.annotations')))
    # Spiderpool's kinds and the definitions of networks have some of its keys as labels too.
    - name: amongLabels
      expression: >-
        (variables.pods[0].?metadata.?labels.orValue({}).filter(k, k in variables.places && 'Pod' in variables.places[k] && !(k in variables.ofPod)) +
        object.metadata.?labels.orValue({}).filter(k, variables.kind != 'Pod' && k in variables.places && variables.kind in variables.places[k]
        && !(k in variables.own) && !(k.contains('spidernet') && variables.kind.matches('^Spider|^NetworkAttachment'))))
        .map(k, 'label ' + string(k) + ' has no effect: move it to the annotations') +
        variables.written.filter(w, w[0] in variables.labelKeys).map(w, 'annotation ' + w[0] + ' has no effect: move it to the labels')
    - name: mistakes
      expression: "variables.misspelt + variables.misplaced + variables.amongLabels"
    {{- /* With these values, Holdfast may serve the pods that name no network. */}}
    {{- $needsNetwork := not (or .Values.cni.install .Values.multus.multusCNI.defaultCniCRName) }}
    {{- if $needsNetwork }}
    # The keys that newly name pools or addresses for an interface whose network the pod does not name. A group,
    # a ResourceClaim or the networks of a virtual machine may bring one.
    - name: withoutNetwork
      expression: >-
        ['ipam.spidernet.io/ippool', 'ipam.spidernet.io/ippools', 'ipam.spidernet.io/subnet', 'ipam.spidernet.io/subnets', 'holdfast.dev/addresses']
        .filter(k, k in variables.ofPod && variables.ofPod != variables.pods[1].?metadata.?annotations.orValue({})
        && variables.ofPod[?'v1.multus-cni.io/default-network'].orValue('') == ''
        && (variables.ofPod[?'k8s.v1.cni.cncf.io/networks'].orValue('') == '' || variables.ofPod[k].contains('"eth0"'))
        && variables.pods[0].?spec.?resourceClaims.orValue([]).size() == 0
        && !variables.pods[0].?spec.?networks.orValue([]).exists(network, has(network.multus))
        && !{{ toJson $groups }}.exists(group, group in variables.ofPod
        || namespaceObject != null && has(namespaceObject.metadata.annotations) && group in namespaceObject.metadata.annotations))
    {{- end }}
  validations:
    {{- range until $warnings }}
    - expression: "variables.mistakes.size() <= {{ . }}"
      messageExpression: "variables.mistakes[{{ . }}]"
    {{- end }}
    - expression: >-
        !('holdfast.dev/keep-address' in variables.ofPod) || variables.kind in ['StatefulSet', 'Pod', 'VirtualMachine'] ||
        variables.kind.endsWith('Job') && 'holdfast.dev/addresses' in variables.ofPod || 'helm.sh/hook' in variables.own
      messageExpression: >-
        'annotation holdfast.dev/keep-address has no effect on the pods of a ' + request.kind.kind +
        ': their names are generated, and no other pod gets them'
    {{- if $needsNetwork }}
    - expression: "variables.withoutNetwork.size() == 0"
      messageExpression: >-
        'annotation ' + variables.withoutNetwork[0] + ' chooses no network, so eth0 stays in the default network of the nodes. ' +
        'Unless Holdfast serves that one, ' + (request.kind.kind.startsWith('VirtualMachine') ? 'add a Multus network to the machine' :
        'name a network in v1.multus-cni.io/default-network for eth0, or in k8s.v1.cni.cncf.io/networks for net1')
    {{- end }}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: holdfast-annotations
  labels: {{- include "holdfast.labels" . | nindent 4 }}
spec:
  policyName: holdfast-annotations
  validationActions: [Warn]
