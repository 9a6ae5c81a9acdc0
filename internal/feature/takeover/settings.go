package takeover

import (
	"fmt"

	"sigs.k8s.io/yaml"

	"github.com/holdfast-ipam/holdfast/internal/kube/application"
)

// SubnetSettings are the settings from which Holdfast's controller computes the automatic pools.
type SubnetSettings struct {
	application.Settings
	// NoIPv4 and NoIPv6 are set if the IP version is switched off.
	NoIPv4, NoIPv6 bool
}

// subnetValues holds the Helm values that decide the [SubnetSettings]. A field with an older name is nil
// unless a values file sets it.
type subnetValues struct {
	IPAM struct {
		EnableIPv4, EnableIPv6        bool
		EnableSpiderSubnet            *bool
		SubnetDefaultFlexibleIPNumber *int64
		SpiderSubnet                  struct {
			Enable   bool
			AutoPool struct {
				Enable                   bool
				DefaultRedundantIPNumber int64
				Owners                   []application.Kind
			}
		}
	}
	ClusterDefaultPool struct{ SubnetDefaultFlexibleIPNumber *int64 }
}

// ReadSubnetSettings returns the settings that Holdfast's chart derives from a values file, which may be nil. The
// chart's templates/_subnets.tpl has the same rules.
func ReadSubnetSettings(file []byte) (SubnetSettings, error) {
	var defaults subnetValues
	if err := readChartFile("values.yaml", &defaults); err != nil {
		return SubnetSettings{}, err
	}
	v := defaults
	auto, defaultAuto := &v.IPAM.SpiderSubnet.AutoPool, &defaults.IPAM.SpiderSubnet.AutoPool
	auto.Owners = nil // The decoder would merge the file's elements into the default ones.
	if err := yaml.Unmarshal(file, &v); err != nil {
		return SubnetSettings{}, fmt.Errorf("read the values: %w", err)
	}
	if auto.Owners == nil {
		auto.Owners = defaultAuto.Owners
	}
	for _, older := range []*int64{v.IPAM.SubnetDefaultFlexibleIPNumber, v.ClusterDefaultPool.SubnetDefaultFlexibleIPNumber} {
		if older != nil && auto.DefaultRedundantIPNumber == defaultAuto.DefaultRedundantIPNumber {
			auto.DefaultRedundantIPNumber = *older
		}
	}
	enabled := v.IPAM.SpiderSubnet.Enable
	if older := v.IPAM.EnableSpiderSubnet; older != nil {
		enabled = enabled && *older
	}
	return SubnetSettings{
		EnableSubnets: enabled, EnableAutomaticPools: enabled && auto.Enable, SpareAddresses: auto.DefaultRedundantIPNumber, OperatorKinds: &auto.Owners,
		NoIPv4: !v.IPAM.EnableIPv4, NoIPv6: !v.IPAM.EnableIPv6,
	}, nil
}
