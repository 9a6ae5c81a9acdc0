# What distributions of Kubernetes have elsewhere than others, by the value `platform`.
k3s:
  cniBinHostPath: /var/lib/rancher/k3s/data/cni
  cniConfHostPath: /var/lib/rancher/k3s/agent/etc/cni/net.d
  programHostPaths: [/var/lib/rancher/k3s/data/current/bin, /var/lib/rancher/k3s/data/current/bin/aux]
  podNetwork: 10.42.0.0/16
  podNetworkPattern: ^10\.42\.
  seLinuxOptions: {type: spc_t}
# K3s moves its CNI directories only for its own flannel.
k3s-no-flannel:
  programHostPaths: [/var/lib/rancher/k3s/data/current/bin, /var/lib/rancher/k3s/data/current/bin/aux]
  podNetwork: 10.42.0.0/16
  podNetworkPattern: ^10\.42\.
  seLinuxOptions: {type: spc_t}
  hasOtherPlugin: true
rke2:
  podNetwork: 10.42.0.0/16
  podNetworkPattern: ^10\.42\.
  seLinuxOptions: {type: spc_t}
openshift:
  cniBinHostPath: /var/lib/cni/bin
  cniConfHostPath: /etc/kubernetes/cni/net.d
  podNetwork: 10.128.0.0/14
  podNetworkPattern: ^10\.1(28|29|30|31)\.
  seLinuxOptions: {type: spc_t}
  hasMultus: true
microk8s:
  cniBinHostPath: /var/snap/microk8s/current/opt/cni/bin
  cniConfHostPath: /var/snap/microk8s/current/args/cni-network
  runtimeSocketHostPath: /var/snap/microk8s/common/run/containerd.sock
  linkedHostPaths: [/snap]
  programHostPaths: [/snap/microk8s/current/usr/sbin, /snap/microk8s/current/sbin]
  podNetwork: 10.1.0.0/16
  podNetworkPattern: ^10\.1\.
