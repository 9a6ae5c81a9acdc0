name: k8s-pod-network
config: ''
