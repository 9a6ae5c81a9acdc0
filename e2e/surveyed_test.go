//go:build e2e

//scenario:covers internal/controller/pins/ internal/ipam/survey/ agent/errors.go

package e2e

import (
	"fmt"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
)

func TestFirstUpdateAfterASwitchFromStaticGetsItsAddressAtOnce(t *testing.T) {
	const addr = "10.6.197.10"
	s := begin(t, "surveyed")
	network := func(ipam string) {
		s.must(s.kubectl(fmt.Sprintf(`{apiVersion: k8s.cni.cncf.io/v1, kind: NetworkAttachmentDefinition, metadata: {name: iot}, spec: {config:
  '{"cniVersion": "0.3.1", "name": "iot", "type": "macvlan", "master": "ens192", "capabilities": {"ips": true}, "ipam": %s}'}}`, ipam), "apply", "-f", "-"))
	}
	network(`{"type": "static"}`)
	s.deployment("home", 1, template("home", "", func(t *corev1.PodTemplateSpec) {
		t.Annotations = map[string]string{"k8s.v1.cni.cncf.io/networks": `[{"name": "iot", "ips": ["` + addr + `/16"]}]`}
	}))
	s.must(s.kubectl("", "patch", "deployment", "home", "--patch", `{"spec": {"strategy": {"type": "Recreate", "rollingUpdate": null}}}`))
	before := s.ready("home", 1)
	pool := s.wholePool("p", addr)
	network(`{"type": "spiderpool", "default_ipv4_ippool": ["` + pool + `"]}`)
	s.counts(patience, pool, 1)

	began := time.Now()
	s.must(s.kubectl("", "rollout", "restart", "deployment/home"))
	after := s.ready("home", 1, before...)
	t.Logf("the update took %.0f s", time.Since(began).Seconds())
	if status := after[0].Annotations["k8s.v1.cni.cncf.io/network-status"]; !strings.Contains(status, addr) {
		t.Errorf("the new pod lacks %s: %s", addr, status)
	}
	if warnings := s.warningEvents(); strings.Contains(warnings, "is taken") || strings.Contains(warnings, "Recreate") {
		t.Errorf("the new pod has waited for its predecessor's address: %s", warnings)
	}
}
