name: ovs-device
annotations:
  k8s.v1.cni.cncf.io/resourceName: "ovs-cni.network.kubevirt.io/br1"
config: '{"cniVersion":"0.3.1","name":"ovs-device","plugins":[{"vlan":7,"type":"ovs","bridge":"br1","deviceID":"0000:03:00.0","ipam":{"type":"spiderpool"},"trunk":[{"id":19},{"minID":42,"maxID":50}]}]}'
