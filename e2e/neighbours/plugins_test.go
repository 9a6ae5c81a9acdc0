//go:build e2e

package neighbours

// startFlannel runs flannel with VXLAN. Its CNI plugin is the last one that containernetworking/plugins had.
func (s *site) startFlannel() {
	s.applyProject("flannel", "github.com/flannel-io/flannel", "Documentation/kube-flannel.yml")
	s.awaitRollout("kube-flannel", "daemonset/kube-flannel-ds")
	s.awaitCoreDNS()
}

// startKubeRouter runs kube-router with BGP and network policies, beside kube-proxy. Without hairpinMode, no pod
// of its network reaches itself through a Service.
func (s *site) startKubeRouter() {
	s.applyProject("kube-router", "github.com/cloudnativelabs/kube-router/v2", "daemonset/kubeadm-kuberouter.yaml",
		`"isDefaultGateway":true,`, `"isDefaultGateway":true, "hairpinMode":true,`)
	s.awaitRollout("kube-system", "daemonset/kube-router")
	s.awaitCoreDNS()
}

func (s *site) awaitCoreDNS() {
	_, err := s.cluster.AwaitPods(s.ctx, patience, "kube-system", "k8s-app=kube-dns", 2)
	s.must(err)
}
