package charts_test

import (
	"slices"
	"testing"

	corev1 "k8s.io/api/core/v1"
	rbacv1 "k8s.io/api/rbac/v1"
)

// agentConfig has the files that agents and the controller read.
const agentConfig = "ConfigMap/spiderpool-conf"

type confFile struct {
	EnableIPv4                bool   `json:"enableIPv4"`
	EnableIPv6                bool   `json:"enableIPv6"`
	EnableStatefulSet         *bool  `json:"enableStatefulSet"`
	EnableKubevirtStaticIP    bool   `json:"enableKubevirtStaticIP"`
	StatefulSetPoolChange     string `json:"statefulSetPoolChange"`
	EnableIPConflictDetection bool   `json:"enableIPConflictDetection"`
	EnableGatewayDetection    bool   `json:"enableGatewayDetection"`
	ConflictRest              string `json:"conflictRest"`
	CoolDown                  string `json:"coolDown"`
	HoldDown                  string `json:"holdDown"`
	Endpoints                 string `json:"endpoints"`
	CiliumConfigMap           string `json:"ciliumConfigMap"`
	ClusterNetwork            string `json:"clusterNetwork"`
	GC                        struct {
		Interval          string `json:"interval"`
		ZombieOnReadyNode bool   `json:"zombieOnReadyNode"`
		Delay             string `json:"delay"`
	} `json:"gc"`
}

type settingsFile struct {
	StableOwners        []any   `json:"stableOwners"`
	EnableLinkDetection bool    `json:"enableLinkDetection"`
	PluginNamespaces    *string `json:"pluginNamespaces"`
	RoutedNetwork       string  `json:"routedNetwork"`
	SharedNamespaces    *string `json:"sharedNamespaces"`
	PodResourceInject   bool    `json:"podResourceInject"`
}

func (r release) conf(t *testing.T) confFile {
	t.Helper()
	return file[confFile](t, r, agentConfig, "conf.yml")
}

func (r release) settings(t *testing.T) settingsFile {
	t.Helper()
	return file[settingsFile](t, r, agentConfig, "settings.yml")
}

func agentClaims(t *testing.T, c *chart) {
	const (
		dranet        = "dranet.enabled=true"
		secureMetrics = "global.metricsAuthorization=true"
	)
	claim(t, "StatefulSets can be treated as stateless", func(t *testing.T) {
		equal(t, "enableStatefulSet", c.render(t, "ipam.enableStatefulSet=false").conf(t).EnableStatefulSet, new(false))
	})
	claim(t, "the detection of IP conflicts can be switched on", func(t *testing.T) {
		equal(t, "enableIPConflictDetection", c.render(t, "ipam.enableIPConflictDetection=true").conf(t).EnableIPConflictDetection, true)
	})
	claim(t, "only their own value turns the probes off", func(t *testing.T) {
		for value, want := range map[string]bool{"ipam.enableIPConflictDetection=false": true, "ipam.probeAddresses=false": false} {
			equal(t, value, file[map[string]bool](t, c.render(t, value), agentConfig, "probes.yml"), map[string]bool{"probeAddresses": want})
		}
	})
	claim(t, "the detection of gateways can be switched on", func(t *testing.T) {
		equal(t, "enableGatewayDetection", c.render(t, "ipam.enableGatewayDetection=true").conf(t).EnableGatewayDetection, true)
	})
	claim(t, "every namespace may have any network", func(t *testing.T) {
		settings := c.render(t, "multus.pluginNamespaces=null").settings(t)
		equal(t, "pluginNamespaces", settings.PluginNamespaces, new(""))
		equal(t, "sharedNamespaces", settings.SharedNamespaces, new("kube-system"))
	})
	claim(t, "networks that act on the nodes can be kept to some namespaces", func(t *testing.T) {
		equal(t, "pluginNamespaces", c.render(t, "multus.pluginNamespaces={kube-system,net}").settings(t).PluginNamespaces, new("kube-system,net"))
	})
	claim(t, "every client gets metrics by default", func(t *testing.T) {
		absent(t, flags("--metrics-address"), c.render(t), c.render(t, secureMetrics))
		absent(t, mentions(t, "system:auth-delegator"), c.render(t, "spiderpoolAgent.spareRights=false"), c.render(t, secureMetrics))
	})
	claim(t, "metrics can be kept to accounts that may get them", func(t *testing.T) {
		r := c.render(t, secureMetrics, trustedNodes)
		ofAgent, ofController := r.container(t, agent, "agent"), r.container(t, namedControllers, "controller")
		hasFlag(t, ofAgent, "--metrics-address", ":5711")
		hasFlag(t, ofController, "--metrics-address", ":5721")
		equal(t, "the agent's ports", ofAgent.Ports, []corev1.ContainerPort{{Name: "http", ContainerPort: 5710}, {Name: "metrics", ContainerPort: 5711}})
		equal(t, "the controller's ports", ofController.Ports, []corev1.ContainerPort{{Name: "http", ContainerPort: 5720}, {Name: "metrics", ContainerPort: 5721}})
		equal(t, "roleRef.name", get[rbacv1.ClusterRoleBinding](t, r, "ClusterRoleBinding/holdfast-metrics").RoleRef.Name, "system:auth-delegator")
	})
	claim(t, "the default values render nothing of DRANET", func(t *testing.T) {
		absent(t, mentions(t, "dranet"), c.render(t), c.render(t, dranet))
	})
	claim(t, "DRANET gets a socket", func(t *testing.T) {
		r := c.render(t, dranet)
		hasFlag(t, r.container(t, agent, "agent"), "--dranet-socket", "/run/dranet/dranet.sock")
		equal(t, "the volume dranet", r.hostPath(t, agent, "dranet"), "/run/holdfast")
	})
	claim(t, "node-network can write sysctls only where Holdfast has set some", func(t *testing.T) {
		for _, volume := range c.render(t).pod(t, agent).Volumes {
			if volume.Name == "sysctls" {
				t.Error("the default values have the volume sysctls")
			}
		}
		r := c.render(t, "spiderpoolAgent.tuneSysctlConfig=true")
		equal(t, "the volume sysctls", r.hostPath(t, agent, "sysctls"), "/proc/sys/net")
		absent(t, mentions(t, "--tune-sysctls"), c.render(t), r)
	})
	claim(t, "the network of nodes can be left alone", func(t *testing.T) {
		absent(t, mentions(t, "node-network"), c.render(t, "spiderpoolAgent.nodeNetwork.enabled=false"), c.render(t))
	})
	claim(t, "only the container sandboxes sees the runtime's socket", func(t *testing.T) {
		absent(t, mentions(t, "restart-sandboxes"), c.render(t, "spiderpoolAgent.restartSandboxes.enabled=false"), c.render(t))
		equal(t, "the usual directory", c.render(t).hostPath(t, agent, "runtime"), "/run")
		equal(t, "that of MicroK8s", c.render(t, "platform=microk8s").hostPath(t, agent, "runtime"), "/var/snap/microk8s/common/run")
		r := c.render(t, "spiderpoolAgent.restartSandboxes.runtimeSocketHostPath=/var/own/cri.sock")
		equal(t, "a given directory", r.hostPath(t, agent, "runtime"), "/var/own")
		hasFlag(t, r.container(t, agent, "sandboxes"), "--socket", "cri.sock")
		equal(t, "containers with the volume", where(r.containers(), func(container corev1.Container) bool {
			return slices.ContainsFunc(container.VolumeMounts, func(m corev1.VolumeMount) bool { return m.Name == "runtime" })
		}), []string{agent + "/sandboxes"})
	})
	claim(t, "the controller learns the labels of a pilot", func(t *testing.T) {
		r := c.render(t, "spiderpoolAgent.nodeSelector.holdfast=pilot")
		hasFlag(t, r.container(t, controller, "controller"), "--agent-nodes", "holdfast=pilot")
		absent(t, mentions(t, "--agent-nodes"), c.render(t), r)
	})
	claim(t, "an affinity replaces that of agents and Multus", func(t *testing.T) {
		r := c.render(t, `--set-json=spiderpoolAgent.affinity={"nodeAffinity":{}}`)
		for _, key := range []string{agent, multus} {
			equal(t, "affinity of "+key, r.pod(t, key).Affinity, &corev1.Affinity{NodeAffinity: &corev1.NodeAffinity{}})
		}
		equal(t, "affinity of "+controller, r.pod(t, controller).Affinity, c.render(t).pod(t, controller).Affinity)
	})
}
