package multus

import (
	"encoding/json"
	"errors"
	"fmt"

	"github.com/containernetworking/cni/pkg/types"

	"github.com/holdfast-ipam/holdfast/cni/ifacer"
	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
)

// BondOptionFaults returns an error for each option of a network's bond that the kernel would refuse, change or ignore.
// Each begins with the field. [Render] accepts such options, so that a stored network keeps its definition.
func BondOptionFaults(smc *v2beta1.SpiderMultusConfig) (errs []error) {
	sub := SubInterfaceOf(&smc.Spec)
	if sub == nil || sub.Bond == nil {
		return nil
	}
	conf, err := json.Marshal(ifacerPlugin{Interfaces: sub.Master, Bond: &bondConf{Name: sub.Bond.Name, Mode: sub.Bond.Mode, Options: sub.Bond.Options}})
	if err != nil {
		return []error{err}
	}
	for _, err := range ifacer.BondOptionFaults(conf) {
		if fault, ok := errors.AsType[*types.Error](err); ok {
			errs = append(errs, fmt.Errorf("spec.%s.%s: %s", smc.Spec.CNIType, fault.Msg, fault.Details))
		}
	}
	return errs
}

// SubInterfaceOf returns the section macvlan, ipvlan or vlan of a network, or nil.
func SubInterfaceOf(spec *v2beta1.MultusConfigSpec) *v2beta1.SubInterface {
	switch {
	case spec.Vlan != nil:
		return &spec.Vlan.SubInterface
	case spec.Macvlan != nil:
		return spec.Macvlan
	}
	return spec.IPvlan
}
