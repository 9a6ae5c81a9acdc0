package subnetdemand

import (
	"fmt"
	"strings"

	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/kube/application"
)

// NewPool returns an automatic pool for a workload, without a name, a network and addresses.
func NewPool(w *Workload, use application.Use) *v2beta1.SpiderIPPool {
	return application.PoolKey{Application: w.ID(), Use: use}.EmptyPool(w.APIVersion)
}

// PoolName returns the name of a new automatic pool, such as auto4-web-eth0-9a2b3. The suffix comes from the
// workload's UID, unless that name is taken. Two controllers therefore choose the same name.
func PoolName(w *Workload, use application.Use, isTaken func(name string) bool) string {
	const suffixLength = 5
	suffix := string(w.UID)[strings.LastIndexByte(string(w.UID), '-')+1:]
	head := fmt.Sprintf("auto%d-", use.IPVersion)
	ifname := strings.ToLower(strings.NewReplacer("_", "-", ".", "-").Replace(use.Interface))
	room := validation.DNS1123SubdomainMaxLength - len(head) - len(ifname) - len("--") - suffixLength
	workload := strings.TrimRight(strings.ToLower(w.Name[:min(len(w.Name), room)]), ".")
	for {
		name := head + workload + "-" + ifname + "-" + strings.ToLower(suffix[:min(len(suffix), suffixLength)])
		if suffix != "" && !isTaken(name) {
			return name
		}
		suffix = application.Hash(suffix + use.Subnet)
	}
}
