//go:build e2e

//scenario:covers internal/feature/placement/ internal/feature/placement/affinity/

package e2e

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// Helm creates the pool and the network after the Deployment, whose pods prefer the node that the pool excludes.
func TestChartWithAPoolForOneNodeInstalls(t *testing.T) {
	s := begin(t, "helm-order")
	nodes, chart, pod := s.workers(), t.TempDir(), template("web", "")
	pod.Annotations = map[string]string{networkAnnotation: s.namespace + "/iot"}
	pod.Spec.Affinity = &corev1.Affinity{NodeAffinity: &corev1.NodeAffinity{PreferredDuringSchedulingIgnoredDuringExecution: []corev1.PreferredSchedulingTerm{{
		Weight: 100, Preference: corev1.NodeSelectorTerm{MatchExpressions: []corev1.NodeSelectorRequirement{
			{Key: corev1.LabelHostname, Operator: corev1.NodeSelectorOpIn, Values: nodes[1:2]},
		}},
	}}}}
	podJSON, err := json.Marshal(pod)
	s.must(err)
	s.must(os.Mkdir(filepath.Join(chart, "templates"), 0o700))
	s.must(os.WriteFile(filepath.Join(chart, "Chart.yaml"), []byte("{apiVersion: v2, name: shop, version: 1.0.0}"), 0o600))
	s.must(os.WriteFile(filepath.Join(chart, "templates", "all.yaml"), fmt.Appendf(nil, `
apiVersion: spiderpool.spidernet.io/v2beta1
kind: SpiderIPPool
metadata: {name: helm-order}
spec: {subnet: 10.6.0.0/16, ips: [10.6.152.33-10.6.152.40], nodeName: [%s]}
---
apiVersion: spiderpool.spidernet.io/v2beta1
kind: SpiderMultusConfig
metadata: {name: iot}
spec: {cniType: macvlan, macvlan: {master: [ens192], ippools: {ipv4: [helm-order]}}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec: {replicas: 2, selector: {matchLabels: {app: web}}, template: %s}
`, nodes[0], podJSON), 0o600))
	helm := func(args ...string) {
		if out, err := s.cluster.Command(s.ctx, "helm", append(args, "--namespace", s.namespace, "--wait", "--timeout=100s")...).CombinedOutput(); err != nil {
			s.Errorf("helm %s: %v: %s", args[0], err, out)
		}
	}
	defer helm("uninstall", "shop")
	helm("install", "shop", chart)
	s.within("10.6.152.33", "10.6.152.40", s.ready("web", 2))

	// Kubernetes can be slower than Helm, so the pool's move makes sure that pods are replaced.
	move := func(node string) {
		s.must(s.kubectl("", "patch", "spiderippool", "helm-order", "--type=merge", "-p", fmt.Sprintf(`{"spec": {"nodeName": [%q]}}`, node)))
	}
	move("misspelt")
	s.scale("deployment/web", 3)
	s.await(grace, "the third pod has an event about the misspelt node", func(ctx context.Context) error {
		events, err := s.cluster.Kube.CoreV1().Events(s.namespace).List(ctx, metav1.ListOptions{FieldSelector: "reason=Misplaced"})
		if err == nil && !strings.Contains(events.String(), "names misspelt") {
			return fmt.Errorf("the events are %s", events)
		}
		return err
	})
	move(nodes[0])
	s.ready("web", 3)
	s.logScheduling("kubectl get events --field-selector reason=PodReplaced")
}

// The pod's local volume is on the node that its pool, which comes later, excludes.
func TestPodWithALocalVolumeStaysAndIsToldWhy(t *testing.T) {
	s := begin(t, "local-volume")
	nodes, pod := s.workers(), template("db", "local-volume")
	s.Cleanup(func() {
		s.must(s.kubectl("", "delete", "persistentvolume/local-volume", "persistentvolumeclaim/data", "--wait=false", "--ignore-not-found"))
	})
	s.must(s.kubectl(fmt.Sprintf(`
apiVersion: v1
kind: PersistentVolume
metadata: {name: local-volume}
spec:
  accessModes: [ReadWriteOnce]
  capacity: {storage: 1Mi}
  local: {path: /mnt}
  nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/hostname, operator: In, values: [%s]}]}]}}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: data}
spec: {accessModes: [ReadWriteOnce], storageClassName: "", volumeName: local-volume, resources: {requests: {storage: 1Mi}}}
`, nodes[1]), "apply", "-f", "-"))
	pod.Spec.Volumes = []corev1.Volume{{Name: "data", PersistentVolumeClaim: &corev1.PersistentVolumeClaimVolumeSource{ClaimName: "data"}}}
	s.statefulSet("db", 1, pod)
	s.must(s.kubectl("", "wait", "pod/db-0", "--for=create"))
	s.must(s.kubectl("", "wait", "pod/db-0", "--for=condition=PodScheduled", "--timeout=1m"))
	first, err := s.cluster.Kube.CoreV1().Pods(s.namespace).Get(s.ctx, "db-0", metav1.GetOptions{})
	s.must(err)
	limit := func(node string) {
		s.must(s.kubectl(fmt.Sprintf(`{"apiVersion": "spiderpool.spidernet.io/v2beta1", "kind": "SpiderIPPool", "metadata": {"name": "local-volume"},
"spec": {"subnet": "10.6.0.0/16", "ips": ["10.6.13.110"], "nodeName": [%q]}}`, node), "apply", "-f", "-"))
	}
	s.pools = append(s.pools, "local-volume")
	limit(nodes[0])
	s.complains(first, "the volume of PersistentVolumeClaim data cannot be used", "a node of the volume ("+nodes[1]+")")
	s.logScheduling("kubectl get events --field-selector reason=Misplaced")
	if out, _ := s.plugin("why", "db-0"); !strings.Contains(out, "kubectl delete pvc data") { // It fails for a pod that cannot start.
		s.Error("why does not name the volume")
	}
	limit(nodes[1])
	if now := s.ready("db", 1)[0]; now.UID != first.UID {
		s.Error("the pod was replaced")
	}
}
