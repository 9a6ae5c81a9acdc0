//go:build e2e

package neighbours

import (
	"fmt"
	"time"
)

// The entry is the one in docs/statefulsets.md.
const postgresOwner = `ipam.stableOwners=[{"apiVersion": "postgresql.cnpg.io/v1", "kind": "Cluster", "resource": "clusters", "pods": ".status.instanceNames"}]`

// CloudNativePG reads the version of PostgreSQL from the image's tag, or from a catalogue.
const postgresCluster = `
---
apiVersion: postgresql.cnpg.io/v1
kind: ImageCatalog
metadata: {name: debian}
spec: {images: [{major: 15, image: holdfast-cloudnative-pg}]}
---
apiVersion: postgresql.cnpg.io/v1
kind: Cluster
metadata: {name: pg}
spec:
  instances: 2
  imageCatalogRef: {apiGroup: postgresql.cnpg.io, kind: ImageCatalog, name: debian, major: 15}
  imagePullPolicy: Never
  smartShutdownTimeout: 1
  storage: {size: 1Gi, storageClass: local}
  inheritedMetadata:
    annotations: {v1.multus-cni.io/default-network: kube-system/lan}
`

const localVolume = `
---
apiVersion: v1
kind: PersistentVolume
metadata: {name: %[1]s}
spec:
  storageClassName: local
  capacity: {storage: 1Gi}
  accessModes: [ReadWriteOnce]
  local: {path: /var/local/pg}
  nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/hostname, operator: In, values: [%[1]s]}]}]}}
`

// runPostgres runs a primary and a replica on the LAN. The operator is in the cluster's own network.
func (s *site) runPostgres(helm string) {
	s.applyProject("cloudnative-pg", "github.com/cloudnative-pg/cloudnative-pg", "releases/cnpg-1.30.2.yaml")
	s.awaitRollout("cnpg-system", "deployment/cnpg-controller-manager")
	s.upgrade(helm, "--set-json", postgresOwner)
	manifest := lan
	for _, node := range []string{worker, otherWorker} {
		s.onNode(node, "mkdir -p /var/local/pg")
		manifest += fmt.Sprintf(localVolume, node)
	}
	s.apply(manifest + postgresCluster)
	awaitInstances := func(n int) {
		s.Helper()
		s.awaitOutput(2*patience, fmt.Sprintf("^%d Cluster in healthy state$", n), "get", "cluster", "pg", "--output=jsonpath={.status.readyInstances} {.status.phase}")
	}
	awaitEndpoints := func(names string) {
		s.Helper()
		s.awaitOutput(2*time.Minute, "^"+names+"$", "get", "spiderendpoints", `--output=jsonpath={.items[?(@.status.ownerControllerName=="pg")].metadata.name}`)
	}
	awaitInstances(2)
	s.restartKeepsAddresses("cnpg.io/podRole=instance", 2)
	awaitInstances(2)
	awaitEndpoints("pg-1 pg-2")
	s.checkRecords()
	s.kubectl("patch", "cluster", "pg", "--type=merge", "--patch", `{"spec":{"instances":1}}`)
	awaitInstances(1)
	awaitEndpoints("pg-[12]")
	s.kubectl("delete", "cluster", "pg")
	awaitEndpoints("")
	s.awaitPods("cnpg.io/cluster=pg", 0)
	s.checkRecords()
}
