package daemon

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"sigs.k8s.io/yaml"

	"github.com/holdfast-ipam/holdfast/internal/identity"
)

// Config is the configuration of agents and controllers, read once at start from the files conf.yml and
// settings.yml of the ConfigMap. Keys that Spiderpool has too keep its names.
type Config struct {
	// EnableIPv4 and EnableIPv6 switch a family off for the whole cluster.
	EnableIPv4 bool `json:"enableIPv4"`
	EnableIPv6 bool `json:"enableIPv6"`
	// EnableStatefulSet lets the pods of StatefulSets keep their addresses. Otherwise they
	// are treated as stateless.
	EnableStatefulSet bool `json:"enableStatefulSet"`
	// EnableKubevirtStaticIP lets KubeVirt's virtual machines keep their addresses, by the
	// name of the VirtualMachineInstance.
	EnableKubevirtStaticIP bool `json:"enableKubevirtStaticIP"`
	// StableOwners are further kinds whose pods keep their addresses, nil for none. It is a pointer
	// so that a Config can be compared.
	StableOwners *identity.Kinds `json:"stableOwners"`
	// StatefulSetPoolChange is what a restarted StatefulSet pod gets if its annotation names
	// other pools by now: "keep" its old address, or "switch" to one of the new pools.
	StatefulSetPoolChange string `json:"statefulSetPoolChange"`
	// ClusterNetwork is namespace/name of the network of pods that name none.
	ClusterNetwork string `json:"clusterNetwork"`
	// EnableIPConflictDetection makes the plugin probe, before a pod gets an address, whether
	// another machine uses it, and EnableGatewayDetection whether its gateway answers.
	EnableIPConflictDetection bool `json:"enableIPConflictDetection"`
	EnableGatewayDetection    bool `json:"enableGatewayDetection"`
	// EnableLinkDetection makes the plugin refuse a pod while the node's interface below that of
	// the pod is down or has no carrier.
	EnableLinkDetection bool `json:"enableLinkDetection"`
	// ConflictRest is how long no pod gets an address that another machine was found to use.
	ConflictRest Duration `json:"conflictRest"`
	// CoolDown is how long an address rests between two pods.
	CoolDown Duration `json:"coolDown"`
	// HoldDown is how long a node must be gone before its leases end. An agent that cannot
	// reach the API server for half of it assigns nothing new.
	HoldDown Duration `json:"holdDown"`
	// Endpoints is "all", or "statefulset" to write no SpiderEndpoint for
	// other pods.
	Endpoints string `json:"endpoints"`
	// CiliumConfigMap is namespace/name of Cilium's ConfigMap, which has its pod CIDRs.
	CiliumConfigMap string `json:"ciliumConfigMap"`
	// PluginNamespaces are the namespaces, separated by commas, in which SpiderMultusConfigs may
	// choose plugins that run as root on the nodes; empty for all.
	PluginNamespaces string `json:"pluginNamespaces"`
	// SharedNamespaces are the namespaces, separated by commas, with networks for the pods of all
	// namespaces; empty for all.
	SharedNamespaces string `json:"sharedNamespaces"`
	// RoutedNetwork is the name of a network. Each node gets routes to the pods that other nodes have
	// in it. Empty for no routes.
	RoutedNetwork string `json:"routedNetwork"`
	// PodResourceInject makes the webhook add the networks and devices of a group to pods that name
	// the group (internal/controller/admission/group.go).
	PodResourceInject bool `json:"podResourceInject"`
	// GC configures how leaked addresses are released.
	GC GC `json:"gc"`
}

// GC configures how leaked addresses are released.
type GC struct {
	// Interval is how often the controller checks every object without an event.
	Interval Duration `json:"interval"`
	// ZombieOnReadyNode releases the addresses of a finished pod without a DEL, once its
	// kubelet has reported that every container has ended and the grace period has passed.
	// If the pod's sandbox still exists, it answers for the address all the same. Where the
	// node shows the sandbox (netns.go), this has no effect.
	ZombieOnReadyNode bool `json:"zombieOnReadyNode"`
	// Delay is added to the grace period, here and for a pod that was deleted by force.
	Delay Duration `json:"delay"`
}

// Duration is a time.Duration written as in "5s".
type Duration struct{ time.Duration }

// UnmarshalText parses a duration (time.ParseDuration).
func (d *Duration) UnmarshalText(text []byte) (err error) {
	d.Duration, err = time.ParseDuration(string(text))
	return err
}

// The values of the settings that have names.
const (
	PoolChangeKeep   = "keep"
	PoolChangeSwitch = "switch"

	EndpointsAll         = "all"
	EndpointsStatefulSet = "statefulset"
)

// minInterval is the shortest GC.Interval. Each round goes through every block and endpoint
// of the cluster in the caches.
const minInterval = 10 * time.Second

// minConflictRest is longer than an ADD that tries one address after another.
const minConflictRest = time.Minute

// DefaultConfig returns the values of keys that the file does not have.
func DefaultConfig() Config {
	return Config{
		EnableIPv4: true, EnableIPv6: true, EnableStatefulSet: true, EnableKubevirtStaticIP: true,
		EnableLinkDetection:   true,
		StatefulSetPoolChange: PoolChangeKeep,
		ConflictRest:          Duration{10 * time.Minute},
		CoolDown:              Duration{5 * time.Second},
		HoldDown:              Duration{5 * time.Minute},
		Endpoints:             EndpointsAll,
		CiliumConfigMap:       "kube-system/cilium-config",
		GC:                    GC{Interval: Duration{10 * time.Minute}},
	}
}

// settingsFile is the file beside conf.yml with the keys that agents of earlier releases do not
// know: they refuse a conf.yml with any of these.
const settingsFile = "settings.yml"

// LoadConfig reads the file at path, and settings.yml beside it if there is one; an empty path
// gives the defaults. It returns an error for an unknown key or an invalid value.
func LoadConfig(path string) (Config, error) {
	c := DefaultConfig()
	if path == "" {
		return c, nil
	}
	for _, file := range []string{path, filepath.Join(filepath.Dir(path), settingsFile)} {
		text, err := os.ReadFile(file)
		if errors.Is(err, os.ErrNotExist) && file != path {
			continue
		}
		if err != nil {
			return c, fmt.Errorf("read the configuration: %w", err)
		}
		if err := yaml.UnmarshalStrict(text, &c); err != nil {
			return c, fmt.Errorf("configuration %s: %w", file, err)
		}
	}
	if err := c.validate(); err != nil {
		return c, fmt.Errorf("configuration %s: %w", path, err)
	}
	return c, nil
}

// Identities are the settings that decide which pods keep their addresses.
func (c *Config) Identities() identity.Rules {
	return identity.NewRules(c.EnableStatefulSet, c.EnableKubevirtStaticIP, c.StableOwners)
}

func (c *Config) validate() error {
	if c.StableOwners != nil {
		if err := c.StableOwners.Validate(); err != nil {
			return fmt.Errorf("stableOwners%w", err)
		}
	}
	switch {
	case !c.EnableIPv4 && !c.EnableIPv6:
		return fmt.Errorf("enableIPv4 and enableIPv6 are both false: switch one on")
	case c.StatefulSetPoolChange != PoolChangeKeep && c.StatefulSetPoolChange != PoolChangeSwitch:
		return fmt.Errorf("statefulSetPoolChange is %q: want %q or %q", c.StatefulSetPoolChange, PoolChangeKeep, PoolChangeSwitch)
	case c.Endpoints != EndpointsAll && c.Endpoints != EndpointsStatefulSet:
		return fmt.Errorf("endpoints is %q: want %q or %q", c.Endpoints, EndpointsAll, EndpointsStatefulSet)
	case strings.Count(c.CiliumConfigMap, "/") != 1 || strings.HasPrefix(c.CiliumConfigMap, "/") || strings.HasSuffix(c.CiliumConfigMap, "/"):
		return fmt.Errorf("ciliumConfigMap is %q: want namespace/name, like kube-system/cilium-config", c.CiliumConfigMap)
	case c.ConflictRest.Duration < minConflictRest:
		return fmt.Errorf("conflictRest is %s: want at least %s, or a pod may get the address again that it has just left", c.ConflictRest, minConflictRest)
	case c.CoolDown.Duration < 0:
		return fmt.Errorf("coolDown is %s: it cannot be negative", c.CoolDown)
	case c.GC.Interval.Duration < minInterval:
		return fmt.Errorf("gc.interval is %s: want at least %s", c.GC.Interval, minInterval)
	case c.GC.Delay.Duration < 0:
		return fmt.Errorf("gc.delay is %s: it cannot be negative", c.GC.Delay)
	case c.HoldDown.Duration < time.Minute:
		return fmt.Errorf("holdDown is %s: want at least 1m, or a busy API server is mistaken for a lost one", c.HoldDown)
	}
	return nil
}
