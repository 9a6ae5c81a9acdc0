# The configuration of that name lies on the nodes. custom is the default type.
apiVersion: spiderpool.spidernet.io/v2beta1
kind: SpiderMultusConfig
metadata:
  name: k8s-pod-network
  namespace: kube-system
spec:
  enableCoordinator: false
