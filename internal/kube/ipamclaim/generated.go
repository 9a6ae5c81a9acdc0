package ipamclaim

import (
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
)

// KubeVirt's ipam-extensions generate one IPAMClaim for each network of a virtual machine. They never update
// it, and delete it only with the machine. They create it again if it is missing.

const (
	// MachineLabel is the label that names the virtual machine of a generated IPAMClaim.
	MachineLabel = "kubevirt.io/vm"
	// MachineFinalizer is the finalizer that keeps a generated IPAMClaim as long as its virtual machine exists.
	MachineFinalizer = "kubevirt.io/persistent-ipam"
)

// GeneratedName returns the name of the IPAMClaim that is generated for a network of a virtual machine. The
// name is in lower case, and has a dot for each run of underscores.
func GeneratedName(machine, network string) string {
	var labels []string
	for part := range strings.FieldsFuncSeq(strings.ToLower(machine+"."+network), func(r rune) bool { return r == '.' || r == '_' }) {
		if part = strings.Trim(part, "-"); part != "" {
			labels = append(labels, part)
		}
	}
	name := strings.Join(labels, ".")
	return name[:min(len(name), validation.DNS1123SubdomainMaxLength)]
}

// OwningMachine returns the VirtualMachine or VirtualMachineInstance for which the IPAMClaim was generated. It
// returns nil for an IPAMClaim that a user or another tool has written.
func (c *IPAMClaim) OwningMachine() *metav1.OwnerReference {
	owner := metav1.GetControllerOf(c)
	if owner == nil || !strings.HasPrefix(owner.APIVersion, identity.KubeVirtGroup+"/") || c.Labels[MachineLabel] != owner.Name {
		return nil
	}
	isMachine := owner.Kind == "VirtualMachine" || owner.Kind == identity.KindMachine
	if !isMachine || len(validation.IsDNS1123Subdomain(owner.Name)) > 0 {
		return nil
	}
	return owner
}
