// Package kube is the layer that talks to the API server, and reads what Kubernetes' objects say. It may import base.
//
// The package itself has typed clients for the kinds that an agent uses, and for Multus' NetworkAttachmentDefinition. It
// replaces client-go's clientset, which links the types of all kinds and would take a quarter of an agent's memory.
//
//	application  reads which workload a pod or an automatic pool belongs to
//	cluster      stores the blocks and endpoints of package lease, and reads the state of pods and nodes
//	daemon       has the settings, the connection and the health server of agent and controller
//	dra          names the NICs that pods get by Dynamic Resource Allocation
//	helmedits    keeps an administrator's edits of the chart's objects when Helm 4 applies them
//	identity     says from a pod's owners whether it keeps its addresses, and under which name
//	ipamclaim    has the type IPAMClaim
//	ipblock      converts between an IPBlock and a block of package lease
//	ownership    changes which field managers own the fields of an object
//	restore      detects a restore of etcd
//	watch        makes caches and feeds of changes
//	workloads    reads single fields of the objects of any kind that makes pods
package kube
