//go:build e2e

package neighbours

import (
	"context"
	"fmt"
	"strings"
	"time"
)

// startIstio installs or upgrades Istio's own chart istio-cni.
func (s *site) startIstio(args ...string) {
	s.prepare("image", "istio")
	source := s.prepare("source", "istio.io/istio")
	s.Log("Istio", source[strings.LastIndex(source, "@")+1:])
	s.run("helm", append([]string{
		"upgrade", "--install", "istio-cni", source + "/manifests/charts/istio-cni", "--namespace=istio-system", "--create-namespace",
		"--set=image=docker.io/library/holdfast-istio,pullPolicy=Never,useAppArmorAnnotation=false",
	}, args...)...)
	s.awaitRollout("istio-system", "daemonset/istio-cni-node")
}

// giveIstioItsOwnFile uses the name that sorts before Multus' file. The setting needs the mode ambient. Istio's chart
// puts the name into another variable than the installer reads, so the test sets that variable too.
func (s *site) giveIstioItsOwnFile() {
	const name = "00-istio-cni.conflist"
	s.startIstio("--set=ambient.enabled=true,istioOwnedCNIConfig=true,istioOwnedCNIConfigFileName=" + name + ",env.ISTIO_OWNED_CNI_CONFIG_FILENAME=" + name)
	s.onNode(worker, "test -e /etc/cni/net.d/"+name)
}

// sidecarPod has the annotation and the container by which Istio's plugin knows a pod of the mesh. The
// container is no proxy: the test looks only at the rules that would lead to one.
const sidecarPod = `
---
apiVersion: v1
kind: Pod
metadata:
  name: mesh-%s
  labels: {group: mesh}
  annotations: {sidecar.istio.io/status: "{}", %s}
spec:
  nodeSelector: {kubernetes.io/hostname: %s}
  terminationGracePeriodSeconds: 0
  containers:
    - {name: nginx, image: nginx, imagePullPolicy: Never, securityContext: {capabilities: {add: [NET_ADMIN, NET_RAW]}}}
    - {name: istio-proxy, image: nginx, imagePullPolicy: Never, command: [sleep, infinity]}
`

// joinMesh checks that the node's files have come to rest, and that a pod of each kind passes both Multus and
// Istio's plugin.
func (s *site) joinMesh() {
	s.awaitSettledFiles()
	manifest := lan
	for _, kind := range podKinds() {
		manifest += fmt.Sprintf(sidecarPod, kind.name, kind.annotation, worker)
	}
	s.apply(manifest)
	for _, pod := range s.awaitPods("group=mesh", len(podKinds())) {
		rules := s.kubectl("exec", pod.Name, "--container=nginx", "--", "bash", "-c", "iptables-nft-save; iptables-legacy-save")
		if n := strings.Count(rules, "-A PREROUTING -p tcp -j ISTIO_INBOUND"); n != 1 {
			s.Errorf("%s has Istio's redirection %d times", pod.Name, n)
		}
		addresses := s.addresses(pod)
		onLAN := strings.HasPrefix(addresses[len(addresses)-1], "10.6.40.")
		if onLAN != strings.HasSuffix(pod.Name, "-on-lan") {
			s.Errorf("%s has the addresses %v", pod.Name, addresses)
		}
	}
	s.kubectl("delete", "pods", "--selector=group=mesh")
	s.awaitRollout("istio-system", "daemonset/istio-cni-node")
	s.checkRecords()
}

// awaitSettledFiles waits until no installer has written a CNI configuration for ten seconds.
func (s *site) awaitSettledFiles() {
	s.Helper()
	s.await(time.Minute, "the node's CNI configurations come to rest", func(ctx context.Context) error {
		changed, err := s.cluster.OnNode(ctx, worker, "find /etc/cni/net.d -maxdepth 1 -name '*.conf*' -newermt '10 seconds ago' -printf '%f has %s bytes. '")
		if err == nil && changed != "" {
			err = fmt.Errorf("these have just changed: %s", changed)
		}
		return err
	})
	s.Log("CNI files:", s.onNode(worker, `cd /etc/cni/net.d; for f in *.conf*; do echo -n "$f $(jq -c '[.. | .type? | strings]' "$f") "; done`))
}
