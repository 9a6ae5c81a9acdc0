package cluster

import "context"

// snapshot is a copy of etcd's data on the control plane's node.
const snapshot = "/root/etcd-snapshot"

// SaveEtcd copies the cluster's state. The API server is away meanwhile.
func (c *Cluster) SaveEtcd(ctx context.Context) error {
	return c.withoutEtcd(ctx, "rm -rf "+snapshot+" && cp -a /var/lib/etcd "+snapshot)
}

// RestoreEtcd sets the cluster's state back to that of SaveEtcd, as a restored snapshot
// without a bumped revision does. RestoreEtcd also restarts kube-proxy and Multus, as the manual
// advises. Their watches could otherwise wait for a later revision. Meanwhile no pod would reach
// the API server by its Service, and Multus' daemon would find no new pod.
func (c *Cluster) RestoreEtcd(ctx context.Context) error {
	if err := c.withoutEtcd(ctx, "rm -rf /var/lib/etcd/member && cp -a "+snapshot+"/member /var/lib/etcd/"); err != nil {
		return err
	}
	if _, err := c.Kubectl(ctx, "", "delete", "pods", "--namespace=kube-system", "--selector=k8s-app=kube-proxy"); err != nil {
		return err
	}
	_, err := c.Kubectl(ctx, "", "delete", "pods", "--namespace", Namespace, "--selector=app.kubernetes.io/component=multus")
	return err
}

// withoutEtcd runs a script on the control plane's node while neither the API server nor etcd
// runs.
func (c *Cluster) withoutEtcd(ctx context.Context, script string) error {
	if err := c.StopAPIServer(ctx); err != nil {
		return err
	}
	_, failed := c.OnNode(ctx, c.controlPlane(), `
set -e
mv /etc/kubernetes/manifests/etcd.yaml /etc/kubernetes/etcd.yaml.parked
trap 'mv /etc/kubernetes/etcd.yaml.parked /etc/kubernetes/manifests/etcd.yaml' EXIT
for _ in $(seq 600); do
  [[ -n $(crictl ps --quiet --state Running --name '^etcd$') ]] || break
  sleep 0.1
done
[[ -z $(crictl ps --quiet --state Running --name '^etcd$') ]] || { echo "etcd is still there after a minute" >&2; exit 1; }
`+script)
	if err := c.StartAPIServer(ctx); err != nil {
		return err
	}
	return failed
}
