// Package application reads what pods, pools and the settings say about applications. An application is a workload
// that can have pools of its own, which are called automatic.
//
// A pod template asks for such pools by annotations (request.go). A pool's labels name its application (label.go), and
// a pod's owner reference names the same application or one of its members (pod.go). So an agent finds a pod's pool in
// its cache of pools, and watches neither subnets nor workloads.
//
// The feature subnets makes these pools. They are closed to other applications whoever has made them, so the rules
// of selection need this package also without that feature.
package application

import (
	"crypto/sha256"
	"encoding/hex"
	"strings"

	"k8s.io/apimachinery/pkg/api/validate/content"
)

// ID identifies an application. It has no UID, so a workload that is created again is the same application.
type ID struct {
	Group, Kind, Namespace string
	// Name is the workload's name, shortened if it is too long for a label.
	Name string
}

// NewID returns the ID of a workload.
func NewID(apiVersion, kind, namespace, name string) ID {
	return ID{Group: APIGroupOf(apiVersion), Kind: kind, Namespace: namespace, Name: labelValue(name)}
}

// String returns the kind, namespace and name for a message, such as "Deployment shop/web".
func (id ID) String() string { return id.Kind + " " + id.Namespace + "/" + id.Name }

// APIGroupOf returns the group in an apiVersion.
func APIGroupOf(apiVersion string) string {
	group, _ := splitAPIVersion(apiVersion)
	return group
}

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
	if len(name) <= content.LabelValueMaxLength {
		return name
	}
	return name[:content.LabelValueMaxLength-hashDigits-1] + "-" + Hash(name)[:hashDigits]
}

// Hash returns the SHA-256 of a text, in hexadecimal digits.
func Hash(text string) string {
	sum := sha256.Sum256([]byte(text))
	return hex.EncodeToString(sum[:])
}
