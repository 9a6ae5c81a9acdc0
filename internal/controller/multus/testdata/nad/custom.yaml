# Verbatim, with nothing chained.
apiVersion: spiderpool.spidernet.io/v2beta1
kind: SpiderMultusConfig
metadata:
  name: custom
  namespace: kube-system
spec:
  cniType: custom
  enableCoordinator: true
  chainCNIJsonData: ['{"type":"tuning"}']
  customCNI: '{ "cniVersion": "1.0.0", "name": "x", "plugins": [ {"type": "bridge"} ] }'
