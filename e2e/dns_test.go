//go:build e2e

//scenario:covers internal/feature/dns/ charts/holdfast/templates/endpointslices.yaml

package e2e

import (
	"context"
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

const servicesForNet1 = `
apiVersion: v1
kind: Service
metadata: {name: db}
spec: {clusterIP: None, selector: {app: db}, ports: [{name: http, port: 80}]}
---
apiVersion: v1
kind: Service
metadata:
  name: db-lan
  annotations: {holdfast.dev/endpoints-of: db, holdfast.dev/interface: net1}
spec: {clusterIP: None}
---
apiVersion: v1
kind: Service
metadata:
  name: db-vip
  annotations: {holdfast.dev/endpoints-of: db, holdfast.dev/interface: net1}
spec: {ports: [{port: 8080, targetPort: 80}]}
---
apiVersion: v1
kind: Service
metadata:
  name: hostile
  annotations: {holdfast.dev/endpoints-of: kube-system/kube-dns, holdfast.dev/interface: eth0}
spec: {clusterIP: None}
`

// readinessGate is a condition by which the scenario changes a pod's readiness without waiting for a probe.
const readinessGate = "e2e.holdfast.dev/ready"

func TestSecondInterfaceHasANameAndAClusterIP(t *testing.T) {
	s := begin(t, "dns", "the real CoreDNS and kube-proxy serve the controller's slices")
	four := s.pool("four", "10.6.151.1-10.6.151.8")
	six := s.poolIn("six", "fd00:151::/64", "", "fd00:151::1-fd00:151::8")
	gated := func(t *corev1.PodTemplateSpec) {
		t.Spec.ReadinessGates = []corev1.PodReadinessGate{{ConditionType: readinessGate}}
	}
	s.statefulSet("db", 2, template("db", "", defaultNetwork, gated, attached([]string{"kube-system/macvlan-ens192"},
		forInterface{Interface: "eth0", IPv4: []string{"default-v4-ippool"}},
		forInterface{Interface: "net1", IPv4: []string{four}, IPv6: []string{six}})))
	s.bare("client", template("client", "", noAnnotations))
	s.Logf("$ kubectl apply -f - <<EOF%sEOF", servicesForNet1)
	s.must(s.kubectl(servicesForNet1, "apply", "-f", "-"))
	s.setReadinessGate("db-0", "True")
	s.setReadinessGate("db-1", "True")
	pods, client := s.ready("db", 2), s.ready("client", 1)[0]
	has := s.interfaces(&pods[1])
	ipv4, ipv6 := has["net1 IPv4"].Addr(), has["net1 IPv6"].Addr()
	s.awaitPublished("db-1", ipv4, true)
	s.Log("$ kubectl get endpointslices")
	s.must(s.kubectl("", "get", "endpointslices"))
	// getent's database "hosts" asks for AAAA first, also in a pod without IPv6.
	s.awaitOutput(&client, ipv4.String(), "getent", "ahostsv4", "db-1.db-lan")
	s.awaitOutput(&client, ipv6.String(), "getent", "hosts", "db-1.db-lan")
	s.awaitOutput(&client, "200", "curl", "-sS", "-m", "3", "-o", "/dev/null", "-w", "%{http_code}", "http://db-vip:8080")

	for _, status := range []string{"False", "True"} {
		s.setReadinessGate("db-1", status)
		s.awaitPodReadiness("db-1", status)
		changed := time.Now()
		s.awaitPublished("db-1", ipv4, status == "True")
		took := time.Since(changed)
		s.Logf("the slice followed Ready=%s within %s (polled every 250 ms)", status, took.Round(time.Millisecond))
		if took > 2*time.Second {
			t.Errorf("the slice followed Ready=%s after %s, want two seconds", status, took)
		}
		// kubeadm's CoreDNS does not cache the cluster's names.
		answer := map[string]string{"False": "no such name", "True": ipv4.String()}[status]
		s.awaitOutput(&client, answer, "sh", "-c", "getent ahostsv4 db-1.db-lan.e2e-dns.svc.cluster.local. || echo no such name")
		s.Logf("CoreDNS followed within %s, including kubectl exec", time.Since(changed).Round(time.Millisecond))
	}

	// The pod claims the client's address, and then changes its readiness, so that its slice is written again.
	forged := fmt.Sprintf(`k8s.v1.cni.cncf.io/network-status=[{"name":"kube-system/macvlan-ens192","interface":"net1","ips":[%q]}]`, client.Status.PodIP)
	s.Logf("$ kubectl annotate --overwrite pod db-1 '%s'", forged)
	s.must(s.kubectl("", "annotate", "--overwrite", "pod", "db-1", forged))
	s.setReadinessGate("db-1", "False")
	s.awaitPublished("db-1", ipv4, false)
	s.await(grace, "the Service that names another namespace has an event", func(ctx context.Context) error {
		printed, err := s.cluster.Kubectl(ctx, "", "--namespace", s.namespace, "events", "--for", "service/hostile")
		if err != nil || !strings.Contains(printed, "has to be in this namespace") {
			return fmt.Errorf("it has %q (%v)", printed, err)
		}
		s.Logf("$ kubectl events --for service/hostile\n%s", printed)
		return nil
	})

	s.cordon(pods[1].Spec.NodeName)
	s.must(s.kubectl("", "delete", "pod", "db-1"))
	s.setReadinessGate("db-1", "True")
	if moved := s.ready("db", 2, pods[1]); moved[1].Spec.NodeName == pods[1].Spec.NodeName {
		t.Errorf("db-1 is still on %s", pods[1].Spec.NodeName)
	}
	s.awaitPublished("db-1", ipv4, true)
	s.awaitOutput(&client, ipv4.String(), "getent", "ahostsv4", "db-1.db-lan")
}

// setReadinessGate sets the condition readinessGate of a pod, once the pod exists.
func (s *scenario) setReadinessGate(pod, status string) {
	s.Helper()
	patch := fmt.Sprintf(`{"status": {"conditions": [{"type": %q, "status": %q}]}}`, readinessGate, status)
	s.await(grace, "the readiness gate of "+pod+" is set", func(ctx context.Context) error {
		_, err := s.cluster.Kube.CoreV1().Pods(s.namespace).Patch(ctx, pod, "application/strategic-merge-patch+json", []byte(patch), metav1.PatchOptions{}, "status")
		return err
	})
}

// awaitPodReadiness waits until the kubelet has reported this status of the condition Ready.
func (s *scenario) awaitPodReadiness(name, status string) {
	s.Helper()
	s.await(grace, name+" has Ready="+status, func(ctx context.Context) error {
		pod, err := s.cluster.Kube.CoreV1().Pods(s.namespace).Get(ctx, name, metav1.GetOptions{})
		if err != nil {
			return err
		}
		for _, c := range pod.Status.Conditions {
			if c.Type == corev1.PodReady && string(c.Status) == status {
				return nil
			}
		}
		return fmt.Errorf("its conditions are %v", pod.Status.Conditions)
	})
}

// awaitPublished waits until the Service db-lan has exactly this IPv4 address for a pod, with this readiness.
func (s *scenario) awaitPublished(pod string, addr netip.Addr, ready bool) {
	s.Helper()
	s.await(grace, "db-lan follows "+pod, func(ctx context.Context) error {
		list, err := s.cluster.Kube.DiscoveryV1().EndpointSlices(s.namespace).List(ctx, metav1.ListOptions{LabelSelector: "kubernetes.io/service-name=db-lan"})
		if err != nil {
			return err
		}
		var got string
		for _, slice := range list.Items {
			for _, e := range slice.Endpoints {
				if slice.AddressType == "IPv4" && e.TargetRef.Name == pod {
					got += fmt.Sprintf("%s ready=%t", e.Addresses[0], *e.Conditions.Ready)
				}
			}
		}
		if want := fmt.Sprintf("%s ready=%t", addr, ready); got != want {
			return fmt.Errorf("it has %q, want %q", got, want)
		}
		return nil
	})
}

// awaitOutput repeats a command in a pod until it prints want, and logs both. It outlasts the TTL of CoreDNS' cache.
func (s *scenario) awaitOutput(pod *corev1.Pod, want string, command ...string) {
	s.Helper()
	s.await(2*grace, strings.Join(command, " ")+" prints "+want, func(ctx context.Context) error {
		printed, err := s.cluster.Kubectl(ctx, "", append([]string{"--namespace", s.namespace, "exec", pod.Name, "--"}, command...)...)
		if err != nil || !strings.Contains(printed, want) {
			return fmt.Errorf("it prints %q (%v)", printed, err)
		}
		s.Logf("$ kubectl exec %s -- %s\n%s", pod.Name, strings.Join(command, " "), printed)
		return nil
	})
}
