package daemon

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"sigs.k8s.io/yaml"

	"github.com/holdfast-ipam/holdfast/internal/kube/application"
	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
)

// Config is the configuration of agents and controllers. It is read once at start from the ConfigMap's files
// conf.yml and the files beside it. A setting that also exists in Spiderpool has the same key here.
type Config struct {
	// EnableIPv4 and EnableIPv6 turn an IP family on or off for the whole cluster.
	EnableIPv4 bool `json:"enableIPv4"`
	EnableIPv6 bool `json:"enableIPv6"`
	// EnableStatefulSet lets the pods of StatefulSets keep their addresses. Otherwise they
	// are treated as stateless.
	EnableStatefulSet bool `json:"enableStatefulSet"`
	// EnableKubevirtStaticIP lets KubeVirt's virtual machines keep their addresses. The addresses are pinned
	// to the name of the VirtualMachineInstance.
	EnableKubevirtStaticIP bool `json:"enableKubevirtStaticIP"`
	// StableOwners lists additional owner kinds whose pods keep their addresses, nil for none. It is a
	// pointer so that Config stays comparable.
	StableOwners *identity.StablePodOwnerKinds `json:"stableOwners"`
	// StatefulSetPoolChange decides the address of a restarted StatefulSet pod whose annotation now names
	// other pools: "keep" retains the old address, and "switch" assigns an address from the new pools.
	StatefulSetPoolChange string `json:"statefulSetPoolChange"`
	// ClusterNetwork is the default network, as namespace/name, for pods that name no network.
	ClusterNetwork string `json:"clusterNetwork"`
	// ProbeAddresses makes the plugin and the container node-network look for external hosts that use a pod's address.
	ProbeAddresses bool `json:"probeAddresses"`
	// EnableIPConflictDetection makes each pod wait for the long probe, also without ProbeAddresses.
	// EnableGatewayDetection makes the plugin probe whether the gateway answers.
	EnableIPConflictDetection bool `json:"enableIPConflictDetection"`
	EnableGatewayDetection    bool `json:"enableGatewayDetection"`
	// EnableLinkDetection makes the plugin refuse a pod while the parent interface on the node is down or has
	// no carrier.
	EnableLinkDetection bool `json:"enableLinkDetection"`
	// ConflictRest is how long an address stays in quarantine after an external host was found to use it.
	ConflictRest Duration `json:"conflictRest"`
	// CoolDown is how long a released address cools down before another pod gets it.
	CoolDown Duration `json:"coolDown"`
	// HoldDown is how long a node must be gone before its leases end. An agent that has not reached the API
	// server for half of this time assigns no new address.
	HoldDown Duration `json:"holdDown"`
	// Endpoints selects the pods that get a SpiderEndpoint: "all", or "statefulset" for only the pods that
	// keep their addresses.
	Endpoints string `json:"endpoints"`
	// CiliumConfigMap is namespace/name of Cilium's ConfigMap, which has its pod CIDRs.
	CiliumConfigMap string `json:"ciliumConfigMap"`
	// PluginNamespaces lists, separated by commas, the namespaces whose SpiderMultusConfigs may choose
	// plugins that run as root on the nodes. If it is empty, all namespaces may.
	PluginNamespaces string `json:"pluginNamespaces"`
	// SharedNamespaces lists, separated by commas, the namespaces whose networks any pod may use. If it is
	// empty, all namespaces are shared.
	SharedNamespaces string `json:"sharedNamespaces"`
	// RoutedNetwork names the network for which each node gets routes to the pods of other nodes. If it is
	// empty, no routes are installed.
	RoutedNetwork string `json:"routedNetwork"`
	// PodResourceInject lets a pod name a group of networks. The webhook then adds these networks and their
	// devices to the pod (internal/controller/admission/group.go).
	PodResourceInject bool `json:"podResourceInject"`
	// EnforceNetworkPolicies applies NetworkPolicies to the interfaces on a LAN. The chart sets it by default.
	EnforceNetworkPolicies bool `json:"enforceNetworkPolicies"`
	// Subnets configures SpiderSubnets and automatic pools. It is read from subnets.yml.
	Subnets application.Settings `json:"-"`
	// GC configures how leaked addresses are released.
	GC LeakedAddressGC `json:"gc"`
}

// LeakedAddressGC configures how leaked addresses are released.
type LeakedAddressGC struct {
	// Interval is how often the controller rechecks every object, even if no event has arrived.
	Interval Duration `json:"interval"`
	// ZombieOnReadyNode releases the addresses of a finished pod even if no CNI DEL has arrived. The kubelet
	// must have reported that every container has ended, and the pod's grace period must have passed. The
	// risk is that a leftover sandbox keeps answering on the released address. The setting has no effect
	// where the agent can see the sandbox's network namespace (agent/netns.go).
	ZombieOnReadyNode bool `json:"zombieOnReadyNode"`
	// Delay is an additional wait after a pod's grace period, before its addresses are released without a CNI
	// DEL. It applies to ZombieOnReadyNode and to force-deleted pods.
	Delay Duration `json:"delay"`
}

// Duration is a time.Duration written as in "5s".
type Duration struct{ time.Duration }

// UnmarshalText parses a duration (time.ParseDuration).
func (d *Duration) UnmarshalText(text []byte) (err error) {
	d.Duration, err = time.ParseDuration(string(text))
	return err
}

// These are the valid values of Config.StatefulSetPoolChange and Config.Endpoints.
const (
	PoolChangeKeepsAddress    = "keep"
	PoolChangeSwitchesAddress = "switch"

	EndpointsForAllPods          = "all"
	EndpointsForStatefulSetsOnly = "statefulset"
)

// minGCInterval is the shortest allowed GC.Interval, because each round visits every cached block and
// endpoint of the cluster.
const minGCInterval = 10 * time.Second

// minConflictQuarantine is the shortest allowed quarantine for an address that an external host uses
// (Config.ConflictRest). After a conflict, a CNI ADD tries one address after another. The quarantine outlasts
// that ADD, so that the ADD never gets the conflicting address again.
const minConflictQuarantine = time.Minute

// DefaultConfig returns the defaults for keys that the configuration files omit.
func DefaultConfig() Config {
	return Config{
		EnableIPv4: true, EnableIPv6: true, EnableStatefulSet: true, EnableKubevirtStaticIP: true,
		ProbeAddresses:        true,
		EnableLinkDetection:   true,
		StatefulSetPoolChange: PoolChangeKeepsAddress,
		ConflictRest:          Duration{10 * time.Minute},
		CoolDown:              Duration{5 * time.Second},
		HoldDown:              Duration{5 * time.Minute},
		Endpoints:             EndpointsForAllPods,
		CiliumConfigMap:       "kube-system/cilium-config",
		GC:                    LeakedAddressGC{Interval: Duration{10 * time.Minute}},
	}
}

// These files are beside conf.yml. subnetsFile has [Config.Subnets], and the others have further keys of [Config].
const (
	settingsFile = "settings.yml"
	probesFile   = "probes.yml"
	policiesFile = "policies.yml"
	subnetsFile  = "subnets.yml"
)

// LoadConfig reads the file at path, and the other files beside it if they exist; an empty path
// gives the defaults. It returns an error for an unknown key or an invalid value.
func LoadConfig(path string) (Config, error) {
	c := DefaultConfig()
	if path == "" {
		return c, nil
	}
	beside := func(name string) string { return filepath.Join(filepath.Dir(path), name) }
	for _, f := range []struct {
		path string
		into any
	}{{path, &c}, {beside(settingsFile), &c}, {beside(probesFile), &c}, {beside(policiesFile), &c}, {beside(subnetsFile), &c.Subnets}} {
		text, err := os.ReadFile(f.path)
		if errors.Is(err, os.ErrNotExist) && f.path != path {
			continue
		}
		if err != nil {
			return c, fmt.Errorf("read the configuration: %w", err)
		}
		if err := yaml.UnmarshalStrict(text, f.into); err != nil {
			return c, fmt.Errorf("configuration %s: %w", f.path, err)
		}
	}
	if err := c.validate(); err != nil {
		return c, fmt.Errorf("configuration %s: %w", path, err)
	}
	return c, nil
}

// Identities returns the rules that decide which pods keep their addresses.
func (c *Config) Identities() identity.AddressKeepingRules {
	return identity.NewRules(c.EnableStatefulSet, c.EnableKubevirtStaticIP, c.StableOwners)
}

func (c *Config) validate() error {
	if err := c.Subnets.Validate(); err != nil {
		return err
	}
	if c.StableOwners != nil {
		if err := c.StableOwners.Validate(); err != nil {
			return fmt.Errorf("stableOwners%w", err)
		}
	}
	switch {
	case !c.EnableIPv4 && !c.EnableIPv6:
		return fmt.Errorf("enableIPv4 and enableIPv6 are both false: switch one on")
	case c.StatefulSetPoolChange != PoolChangeKeepsAddress && c.StatefulSetPoolChange != PoolChangeSwitchesAddress:
		return fmt.Errorf("statefulSetPoolChange is %q: want %q or %q", c.StatefulSetPoolChange, PoolChangeKeepsAddress, PoolChangeSwitchesAddress)
	case c.Endpoints != EndpointsForAllPods && c.Endpoints != EndpointsForStatefulSetsOnly:
		return fmt.Errorf("endpoints is %q: want %q or %q", c.Endpoints, EndpointsForAllPods, EndpointsForStatefulSetsOnly)
	case strings.Count(c.CiliumConfigMap, "/") != 1 || strings.HasPrefix(c.CiliumConfigMap, "/") || strings.HasSuffix(c.CiliumConfigMap, "/"):
		return fmt.Errorf("ciliumConfigMap is %q: want namespace/name, like kube-system/cilium-config", c.CiliumConfigMap)
	case c.ConflictRest.Duration < minConflictQuarantine:
		return fmt.Errorf("conflictRest is %s: want at least %s, or a pod may get the address again that it has just left", c.ConflictRest, minConflictQuarantine)
	case c.CoolDown.Duration < 0:
		return fmt.Errorf("coolDown is %s: it cannot be negative", c.CoolDown)
	case c.GC.Interval.Duration < minGCInterval:
		return fmt.Errorf("gc.interval is %s: want at least %s", c.GC.Interval, minGCInterval)
	case c.GC.Delay.Duration < 0:
		return fmt.Errorf("gc.delay is %s: it cannot be negative", c.GC.Delay)
	case c.HoldDown.Duration < time.Minute:
		return fmt.Errorf("holdDown is %s: want at least 1m, or a busy API server is mistaken for a lost one", c.HoldDown)
	}
	return nil
}
