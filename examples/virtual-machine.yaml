# A KubeVirt virtual machine with a static address in a VLAN. Each node needs a bridge in that VLAN.
apiVersion: spiderpool.spidernet.io/v2beta1
kind: SpiderIPPool
metadata: {name: machines}
spec:
  subnet: 10.120.0.0/24                # replace: the VLAN's subnet,
  gateway: 10.120.0.1                  # its router,
  ips: [10.120.0.10-10.120.0.99]       # and addresses that nothing else uses
---
apiVersion: spiderpool.spidernet.io/v2beta1
kind: SpiderMultusConfig
metadata: {name: vlan-120, namespace: kube-system}
spec:
  cniType: bridge
  bridge:
    name: br120                        # replace: the nodes' bridge. If it filters VLANs, add vlanID: 120
    ippools: {ipv4: [machines]}
---
apiVersion: kubevirt.io/v1
kind: VirtualMachine
metadata: {name: erp}
spec:
  runStrategy: Always
  template:
    metadata:
      annotations:
        holdfast.dev/addresses: '{"lan": ["10.120.0.15"]}'   # replace: an address of the pool
    spec:
      dnsPolicy: None
      dnsConfig: {nameservers: [10.120.0.2]}                 # replace: a DNS server that the VLAN reaches
      networks: [{name: lan, multus: {networkName: kube-system/vlan-120}}]
      domain:
        memory: {guest: 2Gi}
        devices: {interfaces: [{name: lan, bridge: {}}]}
      volumes: [{name: root, containerDisk: {image: quay.io/containerdisks/fedora}}]
