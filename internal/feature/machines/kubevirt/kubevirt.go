// Package kubevirt reads the networks of KubeVirt's virtual machines (kubevirt.io/api/core/v1). A launcher pod
// shows neither the names nor the bindings of these networks.
package kubevirt

import (
	"context"
	"fmt"
	"slices"

	"k8s.io/client-go/rest"

	"github.com/holdfast-ipam/holdfast/internal/base/bounded"
	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
)

// Machine holds the UID and the networks of a VirtualMachine or a VirtualMachineInstance.
type Machine struct {
	UID      string
	Networks []Network
}

// Network is an element of a machine's spec.networks, together with the binding of its interface.
type Network struct {
	Name string
	// Attachment names a NetworkAttachmentDefinition, as [NAMESPACE/]NAME. It is empty for the pod network.
	Attachment string
	// Primary is set for the network of the pod's first interface.
	Primary bool
	// Bridged is set for the binding "bridge", which hands the pod's interface and address to the guest.
	Bridged bool
}

// machineSpec is the spec of a VirtualMachineInstance. The spec of a VirtualMachine has only Template.
type machineSpec struct {
	Template *struct{ Spec machineSpec }
	Networks []struct {
		Name   string
		Multus *struct {
			NetworkName string
			Default     bool
		}
	}
	Domain struct {
		Devices struct{ Interfaces []interfaceSpec }
	}
}

type interfaceSpec struct {
	Name   string
	Bridge *struct{}
}

// FetchMachine reads a VirtualMachineInstance if kind is [identity.KindMachine], and otherwise a VirtualMachine.
// The client may belong to any API group.
func FetchMachine(ctx context.Context, client rest.Interface, kind, namespace, name string) (Machine, error) {
	resource := "virtualmachines"
	if kind == identity.KindMachine {
		resource = "virtualmachineinstances"
	}
	text, err := client.Get().AbsPath("/apis", identity.KubeVirtGroup, "v1").Namespace(namespace).Resource(resource).Name(name).
		SetHeader("Accept", "application/json").DoRaw(ctx)
	var machine Machine
	if err == nil {
		machine, err = ParseMachine(text)
	}
	if err != nil {
		return Machine{}, fmt.Errorf("read %s %s/%s: %w", kind, namespace, name, err)
	}
	return machine, nil
}

// ParseMachine decodes the JSON of a VirtualMachine or a VirtualMachineInstance.
func ParseMachine(text []byte) (Machine, error) {
	var stored struct {
		Metadata struct{ UID string }
		Spec     machineSpec
	}
	if err := bounded.Object(text, bounded.ObjectValues, &stored); err != nil {
		return Machine{}, err
	}
	spec := &stored.Spec
	if spec.Template != nil {
		spec = &spec.Template.Spec
	}
	bridged := map[string]bool{}
	for _, i := range spec.Domain.Devices.Interfaces {
		bridged[i.Name] = bridged[i.Name] || i.Bridge != nil
	}
	networks := slices.Grow([]Network(nil), len(spec.Networks))
	for _, n := range spec.Networks {
		network := Network{Name: n.Name, Primary: true, Bridged: bridged[n.Name]}
		if n.Multus != nil {
			network.Attachment, network.Primary = n.Multus.NetworkName, n.Multus.Default
		}
		networks = append(networks, network)
	}
	return Machine{UID: stored.Metadata.UID, Networks: networks}, nil
}
