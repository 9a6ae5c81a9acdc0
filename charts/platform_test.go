package charts_test

import (
	"testing"

	corev1 "k8s.io/api/core/v1"
	rbacv1 "k8s.io/api/rbac/v1"
)

func hasCNIDirectories(t *testing.T, r release, pod, bin, conf string) {
	t.Helper()
	equal(t, "the volume cni-bin of "+pod, r.hostPath(t, pod, "cni-bin"), bin)
	equal(t, "the volume cni-conf of "+pod, r.hostPath(t, pod, "cni-conf"), conf)
}

// assumesPodNetwork checks that the coordinator is told the network of pods, and does not look for it.
func assumesPodNetwork(t *testing.T, r release, network string) {
	t.Helper()
	equal(t, "podCIDRType", r.coordinator(t).PodCIDRType, "none")
	equal(t, "hijackCIDR", r.coordinator(t).HijackCIDR, []string{"169.254.0.0/16", network})
}

func platformClaims(t *testing.T, c *chart) {
	const k3sConf = "/var/lib/rancher/k3s/agent/etc/cni/net.d"
	claim(t, "K3s has its own directories and an SELinux type", func(t *testing.T) {
		r := c.render(t, "platform=k3s")
		hasCNIDirectories(t, r, agent, "/var/lib/rancher/k3s/data/cni", k3sConf)
		hasCNIDirectories(t, r, multus, "/var/lib/rancher/k3s/data/cni", k3sConf)
		assumesPodNetwork(t, r, "10.42.0.0/16")
		unconfined := where(r.pods(), func(pod corev1.PodSpec) bool {
			security := pod.SecurityContext
			return security != nil && security.SELinuxOptions != nil && security.SELinuxOptions.Type == "spc_t"
		})
		equal(t, "pods of the type spc_t", unconfined, []string{agent, multus, controller})
	})
	claim(t, "K3s without its flannel has the usual directories, and the pod CIDRs of its plugin", func(t *testing.T) {
		r := c.render(t, "platform=k3s-no-flannel")
		hasCNIDirectories(t, r, agent, "/opt/cni/bin", "/etc/cni/net.d")
		hasCNIDirectories(t, r, multus, "/opt/cni/bin", "/etc/cni/net.d")
		equal(t, "podCIDRType", r.coordinator(t).PodCIDRType, "auto")
		equal(t, "the SELinux type", r.pod(t, agent).SecurityContext.SELinuxOptions.Type, "spc_t")
		assumesPodNetwork(t, c.render(t, "platform=k3s-no-flannel", ownCNI), "10.42.0.0/16")
	})
	claim(t, "RKE2 has the usual directories", func(t *testing.T) {
		r := c.render(t, "platform=rke2")
		hasCNIDirectories(t, r, agent, "/opt/cni/bin", "/etc/cni/net.d")
		hasCNIDirectories(t, r, multus, "/opt/cni/bin", "/etc/cni/net.d")
		assumesPodNetwork(t, r, "10.42.0.0/16")
	})
	claim(t, "OpenShift has its own Multus and admits the pods", func(t *testing.T) {
		r := c.render(t, "platform=openshift")
		equal(t, "DaemonSets", r.keys("DaemonSet/"), []string{agent})
		equal(t, "roleRef.name", get[rbacv1.RoleBinding](t, r, "RoleBinding/holdfast-scc").RoleRef.Name, "system:openshift:scc:privileged")
		hasCNIDirectories(t, r, agent, "/var/lib/cni/bin", "/etc/kubernetes/cni/net.d")
		assumesPodNetwork(t, r, "10.128.0.0/14")
	})
	claim(t, "on MicroK8s Multus follows the link to the present revision", func(t *testing.T) {
		r := c.render(t, "platform=microk8s")
		hasCNIDirectories(t, r, agent, "/var/snap/microk8s/current/opt/cni/bin", "/var/snap/microk8s/current/args/cni-network")
		hasCNIDirectories(t, r, multus, "/var/snap/microk8s/current/opt/cni/bin", "/var/snap/microk8s")
		assumesPodNetwork(t, r, "10.1.0.0/16")
	})
	claim(t, "no container has two mounts at one path, which the API server refuses", func(t *testing.T) {
		for _, platform := range []string{"k3s", "k3s-no-flannel", "rke2", "openshift", "microk8s"} {
			for name, container := range c.render(t, "platform="+platform, thickMultus).containers() {
				isTaken := map[string]bool{}
				for _, mount := range container.VolumeMounts {
					if isTaken[mount.MountPath] {
						t.Errorf("on %s, %s has two mounts at %s", platform, name, mount.MountPath)
					}
					isTaken[mount.MountPath] = true
				}
			}
		}
	})
	claim(t, "values have precedence over the platform", func(t *testing.T) {
		r := c.render(t, "platform=k3s", "global.cniBinHostPath=/opt/own", "coordinator.podCIDRType=calico")
		hasCNIDirectories(t, r, agent, "/opt/own", k3sConf)
		hasCNIDirectories(t, r, multus, "/opt/own", k3sConf)
		equal(t, "podCIDRType", r.coordinator(t).PodCIDRType, "calico")
	})
}
