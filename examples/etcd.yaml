# An etcd cluster whose members know each other by address. It needs a default StorageClass, and leaves out TLS.
apiVersion: spiderpool.spidernet.io/v2beta1
kind: SpiderIPPool
metadata: {name: etcd}
spec:
  subnet: 10.6.0.0/16                  # replace: your LAN's subnet,
  gateway: 10.6.0.1                    # its router,
  ips: [10.6.105.21-10.6.105.30]       # and addresses that nothing else uses
---
apiVersion: spiderpool.spidernet.io/v2beta1
kind: SpiderMultusConfig
metadata: {name: etcd, namespace: kube-system}
spec:
  cniType: macvlan
  macvlan:
    master: [ens192]                   # replace: the nodes' interface in that LAN
    ippools: {ipv4: [etcd]}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: etcd
spec:
  replicas: 3
  podManagementPolicy: Parallel
  serviceName: etcd
  selector:
    matchLabels: {app: etcd}
  template:
    metadata:
      labels: {app: etcd}
      annotations:
        v1.multus-cni.io/default-network: kube-system/etcd
        # replace, here and in --initial-cluster: three addresses of the pool
        holdfast.dev/addresses: '{"eth0": ["10.6.105.21", "10.6.105.22", "10.6.105.23"]}'
    spec:
      containers:
        - name: etcd
          image: registry.k8s.io/etcd:3.7.0-0
          env:
            - {name: POD, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: ADDRESS, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
          command:
            - etcd
            - --name=$(POD)
            - --data-dir=/data/etcd
            - --listen-peer-urls=http://$(ADDRESS):2380
            - --initial-advertise-peer-urls=http://$(ADDRESS):2380
            - --listen-client-urls=http://$(ADDRESS):2379
            - --advertise-client-urls=http://$(ADDRESS):2379
            - --initial-cluster=etcd-0=http://10.6.105.21:2380,etcd-1=http://10.6.105.22:2380,etcd-2=http://10.6.105.23:2380
          readinessProbe:
            httpGet: {path: /health, port: 2379}
            periodSeconds: 1
          volumeMounts:
            - {name: data, mountPath: /data}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        resources: {requests: {storage: 1Gi}}
