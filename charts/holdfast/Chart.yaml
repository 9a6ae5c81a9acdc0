apiVersion: v2
name: holdfast
description: Addresses for pods from pools you own. A StatefulSet pod keeps its address.
type: application
version: 0.6.0
appVersion: 0.6.0
kubeVersion: ">=1.31.0-0"
keywords: [cni, ipam, statefulset, underlay, macvlan]
