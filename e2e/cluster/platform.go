package cluster

import (
	"context"
	"fmt"
)

// configuration is the runtime's, and usual a copy of it as it was.
const (
	configuration = "/etc/containerd/config.toml"
	usual         = "/etc/containerd/config.toml.usual"
)

// MoveCNI has the runtime of every node look for network plugins and their configurations elsewhere, as
// distributions of Kubernetes do. As there, the node brings few plugins, and these are links to the directory bundle.
func (c *Cluster) MoveCNI(ctx context.Context, plugins, configurations, bundle string) error {
	return c.onEveryNode(ctx, fmt.Sprintf(`
set -e
mkdir -p %[1]s %[2]s %[5]s
for name in bandwidth host-local loopback portmap; do cp "/opt/cni/bin/$name" %[5]s && ln -sf "%[5]s/$name" %[1]s; done
[[ -e %[4]s ]] || cp %[3]s %[4]s
printf '\n[plugins."io.containerd.grpc.v1.cri".cni]\n  bin_dir = "%[1]s"\n  conf_dir = "%[2]s"\n' | cat %[4]s - >%[3]s
systemctl restart containerd
`, plugins, configurations, configuration, usual, bundle))
}

// RestoreCNI takes back what [Cluster.MoveCNI] has changed.
func (c *Cluster) RestoreCNI(ctx context.Context, plugins, configurations, bundle string) error {
	return c.onEveryNode(ctx, fmt.Sprintf(`
set -e
mv %[4]s %[3]s
systemctl restart containerd
rm -rf %[1]s %[2]s %[5]s
`, plugins, configurations, configuration, usual, bundle))
}
