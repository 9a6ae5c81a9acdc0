//go:build e2e

package neighbours

// startFlannel runs flannel with VXLAN. Its CNI plugin is the last one that containernetworking/plugins had.
func (s *site) startFlannel() {
	s.applyProject("flannel", "github.com/flannel-io/flannel", "Documentation/kube-flannel.yml")
	s.awaitRollout("kube-flannel", "daemonset/kube-flannel-ds")
	s.awaitRollout("kube-system", "deployment/coredns")
}

// startKubeRouter runs kube-router with BGP and network policies, beside kube-proxy.
func (s *site) startKubeRouter() {
	// The manifest mounts a kubeconfig of the node. With an empty directory in its place, kube-router uses its
	// service account.
	s.applyProject("kube-router", "github.com/cloudnativelabs/kube-router/v2", "daemonset/kubeadm-kuberouter.yaml")
	s.awaitRollout("kube-system", "daemonset/kube-router")
	s.awaitRollout("kube-system", "deployment/coredns")
}
