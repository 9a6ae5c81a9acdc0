{{- /*
The rights of the controller. Its token is only on nodes that the administrator trusts.
*/ -}}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: holdfast-controller
  namespace: {{ .Release.Namespace }}
  labels: {{- include "holdfast.labels" . | nindent 4 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: holdfast-controller
  labels: {{- include "holdfast.labels" . | nindent 4 }}
rules:
  # An address is given back when no pod has it: of a StatefulSet that no longer has the pod's
  # ordinal, of a node that is gone, or of a pool before its first use.
  - apiGroups: [""]
    resources: [pods]
    verbs: [get, list, watch]
  - apiGroups: [""]
    resources: [nodes]
    verbs: [get, list, watch]
  # A new node loses the taint holdfast.dev/agent-not-ready, and gets its number for pools with spec.perNode.
  # The policy holdfast-nodes refuses every other change.
  - apiGroups: [""]
    resources: [nodes]
    verbs: [patch]
  - apiGroups: [apps]
    resources: [statefulsets]
    verbs: [get, list, watch]
  {{- if .Values.spiderpoolController.watchWorkloads.enabled }}
  # The addresses that a workload names are kept from other pods.
  - apiGroups: [apps]
    resources: [deployments, daemonsets, replicasets]
    verbs: [list, watch]
  - apiGroups: [batch]
    resources: [jobs, cronjobs]
    verbs: [list, watch]
  - apiGroups: [""]
    resources: [replicationcontrollers]
    verbs: [list, watch]
  {{- if .Values.ipam.enableKubevirtStaticIP }}
  - apiGroups: [kubevirt.io]
    resources: [virtualmachines]
    verbs: [list, watch]
  {{- end }}
  {{- end }}
  # Pods that wait for an address are counted. Their namespace may name pools.
  - apiGroups: [""]
    resources: [namespaces]
    verbs: [get]
  {{- if or .Values.spiderpoolAgent.webhookPort .Values.spiderpoolController.podNodeAffinity.enabled }}
  # A new pod's namespace and networks may name the pools that decide its node affinity, and the warnings about its workload.
  - apiGroups: [""]
    resources: [namespaces]
    verbs: [list, watch]
  {{- end }}
  {{- if .Values.spiderpoolController.podNodeAffinity.enabled }}
  - apiGroups: [k8s.cni.cncf.io]
    resources: [network-attachment-definitions]
    verbs: [list, watch]
  {{- end }}
  {{- if include "holdfast.replacesPods" . }}
  # A pod that cannot start where it is placed is deleted, unless its Job would fail. The policy
  # holdfast-placement keeps this right from all pods that have started.
  - apiGroups: [""]
    resources: [pods]
    verbs: [delete]
  - apiGroups: [batch]
    resources: [jobs]
    verbs: [get]
  # A pod is not deleted if its volume ties its successor to the same node.
  - apiGroups: [""]
    resources: [persistentvolumeclaims, persistentvolumes]
    verbs: [get]
  {{- end }}
  - apiGroups: [holdfast.dev]
    resources: [ipblocks]
    verbs: [get, list, watch, create, patch, delete]
  - apiGroups: [spiderpool.spidernet.io]
    resources: [spiderendpoints]
    verbs: [get, list, watch, create, patch, delete]
  {{- if .Values.ipam.enableKubevirtStaticIP }}
  # Is KubeVirt installed, and does a virtual machine still exist?
  - apiGroups: [kubevirt.io]
    resources: [virtualmachineinstances, virtualmachines]
    verbs: [get]
  - apiGroups: [apiextensions.k8s.io]
    resources: [customresourcedefinitions]
    resourceNames: [virtualmachineinstances.kubevirt.io, virtualmachines.kubevirt.io]
    verbs: [get]
  # The IPAMClaim of a network that a virtual machine has left loses its finalizer, and is deleted.
  - apiGroups: [k8s.cni.cncf.io]
    resources: [ipamclaims]
    verbs: [patch, delete]
  - apiGroups: [k8s.cni.cncf.io]
    resources: [network-attachment-definitions]
    verbs: [get]
  {{- end }}
  # The addresses that IPAMClaims name are kept from other pods.
  - apiGroups: [k8s.cni.cncf.io]
    resources: [ipamclaims]
    verbs: [list, watch]
  - apiGroups: [apiextensions.k8s.io]
    resources: [customresourcedefinitions]
    resourceNames: [ipamclaims.k8s.cni.cncf.io]
    verbs: [get, watch]
  {{- range .Values.ipam.stableOwners }}
  {{- if or .replicas .pods }}
  # Which pods does a {{ .kind }} have?
  - apiGroups: [{{ contains "/" .apiVersion | ternary (dir .apiVersion) "" | quote }}]
    resources: [{{ .resource }}]
    verbs: [get]
  {{- end }}
  {{- end }}
  # The status of pools, defaults that the webhook could not set, and the finalizer of a pool in
  # use. A deletion is taken back by creating the pool again.
  - apiGroups: [spiderpool.spidernet.io]
    resources: [spiderippools, spiderreservedips]
    verbs: [get, list, watch, patch]
  - apiGroups: [spiderpool.spidernet.io]
    resources: [spiderippools]
    verbs: [create]
  {{- $subnets := include "holdfast.subnets" . | fromJson }}
  {{- if $subnets.enableSpiderSubnet }}
  # The status of subnets, their defaults, and the finalizer that Spiderpool sets on them.
  - apiGroups: [spiderpool.spidernet.io]
    resources: [spidersubnets]
    verbs: [get, list, watch, patch]
  - apiGroups: [spiderpool.spidernet.io]
    resources: [spidersubnets/status]
    verbs: [update]
  {{- end }}
  {{- if $subnets.enableAutoPoolForApplication }}
  # Automatic pools follow their workloads, in the namespaces that their subnet serves.
  - apiGroups: [spiderpool.spidernet.io]
    resources: [spiderippools]
    verbs: [update, delete]
  - apiGroups: [apps]
    resources: [deployments, daemonsets, replicasets]
    verbs: [get, list, watch]
  - apiGroups: [batch]
    resources: [jobs, cronjobs]
    verbs: [get, list, watch]
  - apiGroups: [""]
    resources: [replicationcontrollers, namespaces, pods]
    verbs: [get, list, watch]
  {{- range $subnets.autoPoolOwners }}
  - apiGroups: [{{ contains "/" .apiVersion | ternary (dir .apiVersion) "" | quote }}]
    resources: [{{ .resource | quote }}]
    verbs: [get, list, watch]
  {{- end }}
  {{- end }}
  # A pool in use stays no longer than its kind.
  - apiGroups: [apiextensions.k8s.io]
    resources: [customresourcedefinitions]
    resourceNames: [spiderippools.spiderpool.spidernet.io]
    verbs: [get]
  - apiGroups: [spiderpool.spidernet.io]
    resources: [spiderippools/status]
    verbs: [update]
  # The networks of pods and services, from the settings of the cluster and its network plugin,
  # and the finalizer that Spiderpool sets on a SpiderCoordinator.
  - apiGroups: [spiderpool.spidernet.io]
    resources: [spidercoordinators]
    verbs: [get, list, watch, patch]
  - apiGroups: [spiderpool.spidernet.io]
    resources: [spidercoordinators/status]
    verbs: [update]
  - apiGroups: [networking.k8s.io]
    resources: [servicecidrs]
    verbs: [list]
  - apiGroups: [crd.projectcalico.org, projectcalico.org]
    resources: [ippools]
    verbs: [list]
  - apiGroups: [cilium.io]
    resources: [ciliumpodippools]
    verbs: [list]
  - apiGroups: [""]
    resources: [configmaps]
    resourceNames: [kubeadm-config, kube-flannel-cfg, {{ .Values.global.ciliumConfigMap | base }}]
    verbs: [get]
  # SpiderMultusConfigs are validated by the webhook, and rendered if that is enabled.
  - apiGroups: [spiderpool.spidernet.io]
    resources: [spidermultusconfigs]
    verbs: [get, list, watch]
  {{- if .Values.multus.enableMultusConfig }}
  - apiGroups: [k8s.cni.cncf.io]
    resources: [network-attachment-definitions]
    verbs: [get, list, watch, create, update, delete]
  # Where OwnerReferencesPermissionEnforcement is on, an owner reference that
  # blocks its owner's deletion needs this.
  - apiGroups: [spiderpool.spidernet.io]
    resources: [spidermultusconfigs/finalizers]
    verbs: [update]
  {{- end }}
  # The selectors of NetworkPolicies become sets of addresses. A policy gets a warning where its rules cannot hold.
  - apiGroups: [holdfast.dev]
    resources: [addresssets]
    verbs: [list, watch, create, update, delete]
  - apiGroups: [holdfast.dev]
    resources: [nodereports]
    verbs: [list, watch]
  - apiGroups: [""]
    resources: [namespaces]
    verbs: [list, watch]
  - apiGroups: [networking.k8s.io]
    resources: [networkpolicies]
    verbs: [list, watch]
  - apiGroups: [""]
    resources: [pods]
    verbs: [watch]
  {{- if or .Values.multus.multusCNI.install .Values.multus.enableMultusConfig .Values.ipam.enableKubevirtStaticIP }}
  - apiGroups: [k8s.cni.cncf.io]
    resources: [network-attachment-definitions]
    verbs: [get, list, watch]
  {{- end }}
  # An event says why a pool is not reached or a SpiderMultusConfig not rendered, or what is wrong
  # with the annotation of a StatefulSet.
  - apiGroups: [""]
    resources: [events]
    verbs: [create, patch]
  {{- if .Values.spiderpoolController.noNetworkEvents.enabled }}
  # A kubelet's event says why a pod got no network.
  - apiGroups: [""]
    resources: [events]
    verbs: [list, watch]
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: holdfast-controller
  labels: {{- include "holdfast.labels" . | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: holdfast-controller
subjects:
  - kind: ServiceAccount
    name: holdfast-controller
    namespace: {{ .Release.Namespace }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: holdfast-controller
  namespace: {{ .Release.Namespace }}
  labels: {{- include "holdfast.labels" . | nindent 4 }}
rules:
  # Leader election. RBAC cannot restrict create to a name.
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    verbs: [create]
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    resourceNames: [holdfast]
    # RBAC allows list and watch by name.
    verbs: [get, list, watch, update]
  {{- if .Values.spiderpoolAgent.webhookPort }}
  # The certificate of the webhook, with its key.
  - apiGroups: [""]
    resources: [secrets]
    resourceNames: [holdfast-webhook]
    verbs: [list, watch]
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: holdfast-controller
  namespace: {{ .Release.Namespace }}
  labels: {{- include "holdfast.labels" . | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: holdfast-controller
subjects:
  - kind: ServiceAccount
    name: holdfast-controller
    namespace: {{ .Release.Namespace }}
