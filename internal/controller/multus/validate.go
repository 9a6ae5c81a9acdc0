package multus

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/containernetworking/cni/pkg/types"

	"github.com/holdfast-ipam/holdfast/cni/ifacer"
	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
)

// These checks repeat part of the schema of SpiderMultusConfig: an object may predate the schema, if another
// program served the kind before.

// maxVLANID is the highest VLAN ID (IEEE 802.1Q, section 9.6: 4095 is reserved).
const maxVLANID = 4094

func checkMasterInterfaceName(field, name, example string) error {
	if name == "" {
		return fmt.Errorf("%s names no interface: name the node's interface, like %s", field, example)
	}
	// The kernel rejects these interface names (dev_valid_name in net/core/dev.c).
	if strings.ContainsAny(name, "/: \t\n\v\f\r") || name == "." || name == ".." {
		return fmt.Errorf("%s is %q, which no interface can be called: name the node's interface, like %s", field, name, example)
	}
	return nil
}

func checkVLAN(field string, id *int32) error {
	if n := valueOrZero(id); n < 0 || n > maxVLANID {
		return fmt.Errorf("%s is %d: use a VLAN from 1 to %d, or 0 for none", field, n, maxVLANID)
	}
	return nil
}

func checkMTU(field string, mtu int32) error {
	if mtu < 0 {
		return fmt.Errorf("%s is %d: use the MTU in bytes, or 0 to leave it alone", field, mtu)
	}
	return nil
}

func checkResourceName(section, name string) error {
	if name == "" {
		return fmt.Errorf("spec.%s.resourceName is empty: name the resource of the device plugin that has the virtual functions, like spidernet.io/sriov1", section)
	}
	return nil
}

// checkSubInterface validates spec.macvlan, spec.ipvlan or spec.vlan. The section needs a master, and a bond
// if it has several masters.
func checkSubInterface(section string, sub *v2beta1.SubInterface) error {
	field := "spec." + section + "."
	if len(sub.Master) == 0 {
		return checkMasterInterfaceName(field+"master", "", "ens192")
	}
	for i, name := range sub.Master {
		if err := checkMasterInterfaceName(fmt.Sprintf("%smaster[%d]", field, i), name, "ens192"); err != nil {
			return err
		}
		if slices.Contains(sub.Master[:i], name) {
			return fmt.Errorf("%smaster[%d] names %s a second time: name each interface once", field, i, name)
		}
	}
	hasBond := sub.Bond != nil && sub.Bond.Name != ""
	if len(sub.Master) > 1 && !hasBond {
		return fmt.Errorf("%smaster names several interfaces: name in %sbond the bond they make", field, field)
	}
	return cmp.Or(checkVLAN(field+"vlanID", sub.VlanID), checkMTU(field+"mtu", sub.MTU))
}

// checkIfacerConfig rejects a configuration that the ifacer plugin would reject for every pod.
func checkIfacerConfig(section string, p ifacerPlugin) error {
	conf, err := json.Marshal(p)
	if err == nil {
		err = ifacer.Validate(conf)
	}
	if cniErr, ok := errors.AsType[*types.Error](err); ok {
		return fmt.Errorf("spec.%s cannot be made on a node: %s: %s", section, cniErr.Msg, cniErr.Details)
	}
	return err
}

// checkIPvlanHasIPAM rejects an ipvlan network without addresses. Of all main plugins, only ipvlan insists on an IPAM.
func checkIPvlanHasIPAM(spec *v2beta1.MultusConfigSpec) error {
	if HasIPAM(spec) {
		return nil
	}
	setting := "spec.disableIPAM is true"
	if spec.IPAM != nil && spec.IPAM.Enabled != nil {
		setting = "spec.ipam.enabled is false"
	}
	return fmt.Errorf("%s, and the plugin ipvlan starts no pod without an address: remove the field, or use cniType macvlan", setting)
}

func checkSRIOV(spec *v2beta1.SRIOVNetwork) error {
	if err := cmp.Or(checkResourceName("sriov", spec.ResourceName), checkVLAN("spec.sriov.vlanID", spec.VlanID)); err != nil {
		return err
	}
	if spec.MinTxRateMbps < 0 || spec.MaxTxRateMbps < 0 {
		return errors.New("spec.sriov.minTxRateMbps and spec.sriov.maxTxRateMbps are rates in Mbit/s: use 0 for no bound")
	}
	if spec.MaxTxRateMbps > 0 && spec.MinTxRateMbps > spec.MaxTxRateMbps {
		return fmt.Errorf("spec.sriov.minTxRateMbps is %d, above maxTxRateMbps %d: lower it", spec.MinTxRateMbps, spec.MaxTxRateMbps)
	}
	return checkMTU("spec.sriov.mtu", spec.MTU)
}

func checkOVS(spec *v2beta1.OVSNetwork) error {
	if spec.Bridge == "" {
		return errors.New("spec.ovs.bridge is empty: name the nodes' Open vSwitch bridge, like br1")
	}
	if err := checkVLAN("spec.ovs.vlan", spec.Vlan); err != nil {
		return err
	}
	for i, trunk := range spec.Trunk {
		for _, id := range []*int64{trunk.MinID, trunk.MaxID, trunk.ID} {
			if id != nil && (*id < 0 || *id > maxVLANID) {
				return fmt.Errorf("spec.ovs.trunk[%d] has VLAN %d: use VLANs up to %d", i, *id, maxVLANID)
			}
		}
		if trunk.MinID != nil && trunk.MaxID != nil && *trunk.MinID > *trunk.MaxID {
			return fmt.Errorf("spec.ovs.trunk[%d].minID is %d, above maxID %d: lower it", i, *trunk.MinID, *trunk.MaxID)
		}
	}
	return nil
}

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

// checkSpecMatchesCNIType rejects a spec that lacks the section for its cniType, such as spec.macvlan, or
// that has the section of another type.
func checkSpecMatchesCNIType(spec *v2beta1.MultusConfigSpec) error {
	for _, b := range []struct {
		name, cniType string
		set           bool
	}{
		{"macvlan", v2beta1.CNITypeMacvlan, spec.Macvlan != nil},
		{"ipvlan", v2beta1.CNITypeIPvlan, spec.IPvlan != nil},
		{"vlan", v2beta1.CNITypeVlan, spec.Vlan != nil},
		{"sriov", v2beta1.CNITypeSRIOV, spec.SRIOV != nil},
		{"ibsriov", v2beta1.CNITypeIBSRIOV, spec.IBSRIOV != nil},
		{"ipoib", v2beta1.CNITypeIPoIB, spec.IPoIB != nil},
		{"ovs", v2beta1.CNITypeOVS, spec.OVS != nil},
		{"bridge", v2beta1.CNITypeBridge, spec.Bridge != nil},
		{"customCNI", v2beta1.CNITypeCustom, spec.CustomCNI != ""},
	} {
		switch own := cmp.Or(spec.CNIType, v2beta1.CNITypeCustom) == b.cniType; {
		case own && !b.set && !isCustomNetwork(spec):
			// A custom network needs no section: its configuration may be in files on the nodes.
			return fmt.Errorf("spec.%s is missing: a network of type %s needs it", b.name, b.cniType)
		case !own && b.set:
			return fmt.Errorf("spec.%s does not belong to a network of type %s: remove it or change spec.cniType", b.name, cmp.Or(spec.CNIType, v2beta1.CNITypeCustom))
		}
	}
	return nil
}
