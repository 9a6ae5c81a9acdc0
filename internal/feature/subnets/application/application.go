// Package application describes the applications that get an automatic pool: a pool that the controller takes
// from a SpiderSubnet for one workload, interface and IP version.
//
// A pod template asks for such pools by annotations (request.go). A workload object says how many pods it runs
// (workload.go). A pool's labels name its application (label.go), and the pod's owner reference names the same
// application or one of its members (pod.go, members.go). So an agent finds a pod's pool in its cache of pools, and
// watches neither subnets nor workloads.
//
// The package contains only pure functions. Package subnetplan decides which addresses each pool has.
package application

import (
	"crypto/sha256"
	"encoding/hex"
	"strings"

	"k8s.io/apimachinery/pkg/util/validation"
)

// ID identifies an application. It has no UID, so a workload that is created again is the same application.
type ID struct {
	Group, Kind, Namespace string
	// Name is the workload's name, shortened if it is too long for a label.
	Name string
}

// NewID returns the ID of a workload.
func NewID(apiVersion, kind, namespace, name string) ID {
	group, _ := splitAPIVersion(apiVersion)
	return ID{Group: group, Kind: kind, Namespace: namespace, Name: labelValue(name)}
}

// String returns the kind, namespace and name for a message, such as "Deployment shop/web".
func (id ID) String() string { return id.Kind + " " + id.Namespace + "/" + id.Name }

func splitAPIVersion(apiVersion string) (group, version string) {
	if group, version, found := strings.Cut(apiVersion, "/"); found {
		return group, version
	}
	return "", apiVersion // The core group has no name.
}

// labelValue returns an object's name as the value of a label. A name that is too long keeps its beginning, and
// ends with a hash of the whole name.
func labelValue(name string) string {
	const hashDigits = 16
	if len(name) <= validation.LabelValueMaxLength {
		return name
	}
	return name[:validation.LabelValueMaxLength-hashDigits-1] + "-" + hash(name)[:hashDigits]
}

func hash(text string) string {
	sum := sha256.Sum256([]byte(text))
	return hex.EncodeToString(sum[:])
}
