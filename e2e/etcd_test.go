//go:build e2e

//scenario:covers lease/ agent/ examples/etcd.yaml
//scenario:takes 90s

package e2e

import (
	"context"
	"encoding/base64"
	"fmt"
	"strings"
	"testing"
	"time"
)

func TestEtcdFindsItsMembersAgainAtTheirAddresses(t *testing.T) {
	s := begin(t, "etcd")
	s.volumes(3)
	s.applyExample("etcd.yaml")
	before := s.ready("etcd", 3) // its probe asks for a quorum
	s.etcd(before[0].Status.PodIP, "put", `{"key": "%s", "value": "%s"}`, "town", "Hirschberg")
	for range 3 {
		started := time.Now()
		s.deletePods(before...)
		after := s.ready("etcd", 3, before...)
		s.Logf("all members have a quorum again %.1f s after they were deleted", time.Since(started).Seconds())
		s.keeps(before, after)
		for i := range after {
			if got := s.etcd(after[i].Status.PodIP, "range", `{"key": "%s"}`, "town"); !strings.Contains(got, encoded("Hirschberg")) {
				t.Errorf("%s answers %s", after[i].Name, got)
			}
		}
		before = after
	}
	s.removeWorkloads() // before its volumes
}

// volumes makes volumes on the workers, for a cluster without a storage class.
func (s *scenario) volumes(n int) {
	s.Helper()
	workers := s.workers()
	for i := range n {
		name, node := fmt.Sprintf("%s-%d", s.namespace, i), workers[i%len(workers)]
		path := "/var/local/" + name
		s.must(s.kubectl(fmt.Sprintf(`
apiVersion: v1
kind: PersistentVolume
metadata: {name: %s}
spec:
  accessModes: [ReadWriteOnce]
  capacity: {storage: 1Gi}
  hostPath: {path: %s, type: DirectoryOrCreate}
  nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/hostname, operator: In, values: [%s]}]}]}}
`, name, path, node), "apply", "-f", "-"))
		s.Cleanup(func() {
			_, err := s.cluster.OnNode(s.ctx, node, "rm -r "+path)
			if deleted := s.kubectl("", "delete", "persistentvolume", name, "--wait=false"); err != nil || deleted != nil {
				s.Errorf("remove the volume: %v, %v", err, deleted)
			}
		})
	}
}

func encoded(text string) string { return base64.StdEncoding.EncodeToString([]byte(text)) }

// etcd sends a request to a member from a node, and returns the answer. values stand in the body.
func (s *scenario) etcd(addr, method, body string, values ...string) string {
	s.Helper()
	var all []any
	for _, v := range values {
		all = append(all, encoded(v))
	}
	var printed string
	s.await(grace, "etcd answers", func(ctx context.Context) (err error) {
		printed, err = s.cluster.OnNode(ctx, s.workers()[0],
			fmt.Sprintf("curl --silent --show-error --fail --max-time 5 http://%s:2379/v3/kv/%s --data '%s'", addr, method, fmt.Sprintf(body, all...)))
		return err
	})
	return printed
}
