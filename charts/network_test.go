package charts_test

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	admissionv1 "k8s.io/api/admissionregistration/v1"
	corev1 "k8s.io/api/core/v1"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
)

const multusConfig = "ConfigMap/holdfast-multus"

type multusFile struct {
	CNIVersion         string          `json:"cniVersion"`
	Name               string          `json:"name"`
	Type               string          `json:"type"`
	Kubeconfig         string          `json:"kubeconfig"`
	CNIConf            string          `json:"cniConf"`
	ClusterNetwork     string          `json:"clusterNetwork"`
	MultusNamespace    string          `json:"multusNamespace"`
	RetryDeleteOnError bool            `json:"retryDeleteOnError"`
	Capabilities       map[string]bool `json:"capabilities"`
	LogLevel           string          `json:"logLevel"`
	NamespaceIsolation bool            `json:"namespaceIsolation"`
	GlobalNamespaces   string          `json:"globalNamespaces"`
}

func (r release) multusConf(t *testing.T) multusFile {
	t.Helper()
	return file[multusFile](t, r, multusConfig, "00-multus.conf")
}

func (r release) multusSettings(t *testing.T) multusFile {
	t.Helper()
	return file[multusFile](t, r, multusConfig, "multus-settings.json")
}

func multusClaims(t *testing.T, c *chart) {
	const shared = "multus.sharedNamespaces={net}"
	claim(t, "it finds its default network itself", func(t *testing.T) {
		absent(t, flags("--default-network"), c.render(t), c.render(t, ownCNI, poolV4))
		equal(t, "clusterNetwork", c.render(t).multusSettings(t).ClusterNetwork, "")
	})
	claim(t, "with Holdfast's build its pod has one container, and the agents read networks for it", func(t *testing.T) {
		absent(t, mentions(t, "thin_entrypoint"), c.render(t), c.render(t, "multus.image.tag=v4.2.2"))
		absent(t, mentions(t, "--read-networks-ahead"), c.render(t, thickMultus), c.render(t))
		hasFlag(t, c.render(t, "global.ipamUNIXSocketHostPath=/run/x.sock").container(t, multus, "config"), "--agent-socket", "/run/x.sock")
	})
	claim(t, "its entry point cannot remove the node's configuration", func(t *testing.T) {
		// The entry point ends if it cannot write to one of these directories.
		entryPoint := c.render(t, thickMultus).container(t, multus, "multus")
		hasFlag(t, entryPoint, "--cni-conf-dir", "/run/multus")
		hasFlag(t, entryPoint, "--multus-cni-conf-dir", "/run/multus")
	})
	claim(t, "its keeper and the node's keeper see whether the plugin of a mesh is installed", func(t *testing.T) {
		r := c.render(t)
		const binDir = "/host/opt/cni/bin"
		isBinDir := func(m corev1.VolumeMount) bool { return m.Name == "cni-bin" && m.MountPath == binDir }
		config := r.container(t, multus, "config")
		hasFlag(t, config, "--bin-dir", binDir)
		equal(t, "mount of config", slices.ContainsFunc(config.VolumeMounts, isBinDir), true)
		equal(t, "mount of node-network", slices.ContainsFunc(r.container(t, agent, "node-network").VolumeMounts, isBinDir), true)
	})
	claim(t, "without it, the node's keeper can write to a CNI directory of another user", func(t *testing.T) {
		added := c.render(t, noMultus, ownCNI).container(t, agent, "node-network").SecurityContext.Capabilities.Add
		equal(t, "DAC_OVERRIDE", slices.Contains(added, "DAC_OVERRIDE"), true)
	})
	claim(t, "it can be left out", func(t *testing.T) {
		equal(t, "DaemonSets", c.render(t, noMultus).keys("DaemonSet/"), []string{agent})
	})
	claim(t, "its objects can be left out too", func(t *testing.T) {
		// The controller reads networks for machines and for node affinity too.
		r := c.render(t, noMultus, "multus.enableMultusConfig=false", "ipam.enableKubevirtStaticIP=false", "spiderpoolController.podNodeAffinity.enabled=false")
		absent(t, mentions(t, "network-attachment-definitions"), r, c.render(t, noMultus))
		absent(t, mentions(t, "NetworkAttachmentDefinition"), r, c.render(t, noMultus))
	})
	claim(t, "it and the agents know the name of the default network", func(t *testing.T) {
		r := c.render(t, namedNetwork)
		equal(t, "clusterNetwork of Multus", r.multusConf(t).ClusterNetwork, "underlay")
		equal(t, "clusterNetwork of the agents", r.conf(t).ClusterNetwork, "kube-system/underlay")
	})
	claim(t, "networks can be kept to their own namespace", func(t *testing.T) {
		r := c.render(t, shared)
		equal(t, "sharedNamespaces", r.settings(t).SharedNamespaces, new("kube-system,net"))
		equal(t, "namespaceIsolation", r.multusSettings(t).NamespaceIsolation, true)
		equal(t, "globalNamespaces", r.multusSettings(t).GlobalNamespaces, "kube-system,net")
	})
	claim(t, "networks belong to their namespace unless all are shared", func(t *testing.T) {
		equal(t, "globalNamespaces", c.render(t).multusSettings(t).GlobalNamespaces, "kube-system")
		r := c.render(t, namedNetwork, "multus.sharedNamespaces={*}")
		equal(t, "sharedNamespaces", r.settings(t).SharedNamespaces, new(""))
		equal(t, "namespaceIsolation", r.multusConf(t).NamespaceIsolation, false)
	})
	claim(t, "networks can be kept to their own namespace beside a named default network", func(t *testing.T) {
		conf := c.render(t, namedNetwork, shared).multusConf(t)
		equal(t, "namespaceIsolation", conf.NamespaceIsolation, true)
		equal(t, "globalNamespaces", conf.GlobalNamespaces, "kube-system,net")
	})
	claim(t, "the thick plugin has a daemon with a policy of its own", func(t *testing.T) {
		r := c.render(t, thickMultus)
		equal(t, "the daemon's command", r.container(t, multus, "daemon").Command, []string{"/usr/src/multus-cni/bin/multus-daemon", "--config=/etc/multus/daemon.json"})
		equal(t, "chrootDir", file[map[string]any](t, r, multusConfig, "daemon.json")["chrootDir"], "/hostroot")
		equal(t, "pods with hostPID", where(r.pods(), func(pod corev1.PodSpec) bool { return pod.HostPID }), []string{multus})
		hasFlag(t, r.container(t, multus, "multus"), "--multus-bin-file", "/usr/src/multus-cni/bin/multus-shim")
		policy := get[admissionv1.ValidatingAdmissionPolicy](t, r, "ValidatingAdmissionPolicy/holdfast-multus-daemon")
		binding := get[admissionv1.ValidatingAdmissionPolicyBinding](t, r, "ValidatingAdmissionPolicyBinding/holdfast-multus-daemon")
		equal(t, "policyName", binding.Spec.PolicyName, policy.Name)
	})
	claim(t, "the thin plugin is Holdfast's build, unless the values name another Multus", func(t *testing.T) {
		modules, err := os.ReadFile("../go.mod")
		if err != nil {
			t.Fatal(err)
		}
		library := regexp.MustCompile(`multus-cni\.v4 (\S+)`).FindSubmatch(modules)[1]
		for values, want := range map[string]bool{
			"multus.multusCNI.type=thin": true, fmt.Sprintf("multus.image.tag=%s", library): true,
			"multus.image.repository=registry.example/holdfast-multus,multus.image.tag=0.5.0@sha256:1": true,
			"multus.multusCNI.image.digest=sha256:1":                                                   true, "multus.image.tag=v4.2.2": false, thickMultus: false,
		} {
			equal(t, values, flag(c.render(t, values).container(t, multus, "config"), "--status-backlog") != nil, want)
		}
	})
	claim(t, "the daemon finds the plugins and programs that the runtime finds", func(t *testing.T) {
		sees := func(values ...string) (mounts []string, env map[string]string) {
			daemon := c.render(t, append(values, thickMultus)...).container(t, multus, "daemon")
			env = map[string]string{}
			for _, variable := range daemon.Env {
				env[variable.Name] = variable.Value
			}
			for _, mount := range daemon.VolumeMounts {
				if strings.HasPrefix(mount.Name, "plugins") {
					mounts = append(mounts, mount.MountPath)
				}
			}
			return mounts, env
		}
		mounts, _ := sees("platform=microk8s")
		equal(t, "mounts on MicroK8s", mounts, []string{"/var/snap/microk8s", "/snap"})
		mounts, env := sees("platform=k3s", "multus.multusCNI.daemon.pluginHostPaths={/usr/libexec/cni}", "multus.multusCNI.daemon.programHostPaths={/opt/bin}")
		equal(t, "mounts on K3s", mounts, []string{"/var/lib/rancher/k3s/data", "/usr/libexec/cni"})
		equal(t, "CNI_PATH", env["CNI_PATH"], "/var/lib/rancher/k3s/data/cni:/usr/libexec/cni")
		if want := ":/bin:/opt/bin:/var/lib/rancher/k3s/data/current/bin:/var/lib/rancher/k3s/data/current/bin/aux"; !strings.HasSuffix(env["PATH"], want) {
			t.Errorf("PATH is %s, want that it ends in %s", env["PATH"], want)
		}
	})
	claim(t, "the reference plugins can be left out", func(t *testing.T) {
		absent(t, flags("--reference-plugins"), c.render(t, "plugins.installCNI=false"), c.render(t))
	})
	claim(t, "the thick plugin has the configuration of the thin one", func(t *testing.T) {
		r := c.render(t, thickMultus, namedNetwork, shared)
		conf := r.multusConf(t)
		equal(t, "00-multus.conf", conf, c.render(t, namedNetwork, shared).multusConf(t))
		equal(t, "type", conf.Type, "multus")
		equal(t, "clusterNetwork", conf.ClusterNetwork, "underlay")
		equal(t, "namespaceIsolation", conf.NamespaceIsolation, true)
		hasFlag(t, r.container(t, multus, "multus"), "--cni-conf-dir", "/run/multus")
	})
}

type conflist struct {
	CNIVersion string   `json:"cniVersion"`
	Name       string   `json:"name"`
	Plugins    []plugin `json:"plugins"`
}

type plugin struct {
	Type         string          `json:"type"`
	Master       string          `json:"master"`
	Mode         string          `json:"mode"`
	IPMasq       bool            `json:"ipMasq"`
	Capabilities map[string]bool `json:"capabilities"`
	Socket       string          `json:"ipam_unix_socket_path"`
	IPAM         struct {
		Type     string `json:"type"`
		Socket   string `json:"ipam_unix_socket_path"`
		Announce *bool  `json:"announce"`
		IsNext   bool   `json:"coordinator_is_next"`
	} `json:"ipam"`
}

// defaultNetwork returns the list of `cni` as Multus gets it.
func (r release) defaultNetwork(t *testing.T) conflist {
	t.Helper()
	return file[conflist](t, r, multusConfig, "default-network.conflist")
}

// onlyNetwork returns the list of `cni` as the node gets it without Multus.
func (r release) onlyNetwork(t *testing.T) conflist {
	t.Helper()
	return file[conflist](t, r, agentConfig, "cni.conflist")
}

func (l conflist) types() (types []string) {
	for _, p := range l.Plugins {
		types = append(types, p.Type)
	}
	return types
}

func (l conflist) plugin(t *testing.T, name string) plugin {
	t.Helper()
	for _, p := range l.Plugins {
		if p.Type == name {
			return p
		}
	}
	t.Fatalf("no plugin %s among %q", name, l.types())
	return plugin{}
}

func cniClaims(t *testing.T, c *chart) {
	const (
		macvlan = "cni.install=true,cni.type=macvlan,cni.master=ens192"
		socket  = "global.ipamUNIXSocketHostPath=/run/x.sock"
	)
	claim(t, "without Multus the node gets the list", func(t *testing.T) {
		r := c.render(t, ownCNI, noMultus, poolV4)
		hasFlag(t, r.container(t, agent, "install-cni"), "--conf", "/etc/holdfast/cni.conflist")
		equal(t, "ipam.type", r.onlyNetwork(t).plugin(t, "ptp").IPAM.Type, "spiderpool")
	})
	claim(t, "under Multus the node gets no second configuration", func(t *testing.T) {
		absent(t, flags("--conf"), c.render(t, ownCNI, poolV4), c.render(t, ownCNI, noMultus, poolV4))
	})
	claim(t, "under Multus the list is the default network", func(t *testing.T) {
		r := c.render(t, ownCNI, poolV4)
		equal(t, "the list", r.defaultNetwork(t), c.render(t, ownCNI, noMultus, poolV4).onlyNetwork(t))
		hasFlag(t, r.container(t, multus, "config"), "--default-network", "/etc/multus/default-network.conflist")
	})
	claim(t, "macvlan gets its master", func(t *testing.T) {
		equal(t, "master", c.render(t, macvlan).defaultNetwork(t).plugin(t, "macvlan").Master, "ens192")
	})
	claim(t, "the coordinator follows macvlan", func(t *testing.T) {
		equal(t, "plugins", c.render(t, macvlan).defaultNetwork(t).types(), []string{"macvlan", "coordinator"})
	})
	claim(t, "the IPAM leaves announcing only to a coordinator", func(t *testing.T) {
		equal(t, "announce", c.render(t, macvlan).defaultNetwork(t).plugin(t, "macvlan").IPAM.Announce, new(false))
		equal(t, "announce", c.render(t, macvlan, "cni.coordinator=false").defaultNetwork(t).plugin(t, "macvlan").IPAM.Announce, nil)
	})
	claim(t, "the IPAM leaves the end of its probe only to a coordinator", func(t *testing.T) {
		equal(t, "coordinator_is_next", c.render(t, macvlan).defaultNetwork(t).plugin(t, "macvlan").IPAM.IsNext, true)
		equal(t, "coordinator_is_next", c.render(t, macvlan, "cni.coordinator=false").defaultNetwork(t).plugin(t, "macvlan").IPAM.IsNext, false)
	})
	claim(t, "macvlan can do without the coordinator", func(t *testing.T) {
		equal(t, "plugins", c.render(t, macvlan, "cni.coordinator=false").defaultNetwork(t).types(), []string{"macvlan"})
	})
	claim(t, "ptp needs no coordinator", func(t *testing.T) {
		equal(t, "plugins", c.render(t, ownCNI, poolV4).defaultNetwork(t).types(), []string{"ptp"})
	})
	claim(t, "more plugins come last", func(t *testing.T) {
		equal(t, "plugins", c.render(t, ownCNI, "cni.extraPlugins[0].type=portmap").defaultNetwork(t).types(), []string{"ptp", "portmap"})
	})
	claim(t, "the IPAM can ask on another socket", func(t *testing.T) {
		equal(t, "the IPAM's socket", c.render(t, ownCNI, noMultus, socket).onlyNetwork(t).plugin(t, "ptp").IPAM.Socket, "/run/x.sock")
	})
	claim(t, "the coordinator asks on the same socket as the IPAM", func(t *testing.T) {
		list := c.render(t, macvlan, socket).defaultNetwork(t)
		equal(t, "the IPAM's socket", list.plugin(t, "macvlan").IPAM.Socket, "/run/x.sock")
		equal(t, "the coordinator's socket", list.plugin(t, "coordinator").Socket, "/run/x.sock")
	})
}

func (r release) coordinator(t *testing.T) v2beta1.CoordinatorSpec {
	t.Helper()
	return get[v2beta1.SpiderCoordinator](t, r, "SpiderCoordinator/default").Spec
}

func resourceClaims(t *testing.T, c *chart) {
	claim(t, "each IP version can have a default pool", func(t *testing.T) {
		const v4, v6 = "SpiderIPPool/default-v4-ippool", "SpiderIPPool/default-v6-ippool"
		r := c.render(t, poolV4, poolV6)
		equal(t, "pools", r.keys("SpiderIPPool/"), []string{v4, v6})
		equal(t, v4, get[v2beta1.SpiderIPPool](t, r, v4).Spec, v2beta1.IPPoolSpec{
			IPVersion: new(int64(4)), Default: true, Subnet: "10.6.0.0/16", Gateway: "10.6.0.1", IPs: v2beta1.Ranges{"10.6.168.1-10.6.168.100"},
		})
		equal(t, v6, get[v2beta1.SpiderIPPool](t, r, v6).Spec, v2beta1.IPPoolSpec{
			IPVersion: new(int64(6)), Default: true, Subnet: "fd00:10:6::/64", Gateway: "fd00:10:6::1", IPs: v2beta1.Ranges{"fd00:10:6::100-fd00:10:6::1ff"},
		})
	})
	claim(t, "the default network can come with the chart", func(t *testing.T) {
		r := c.render(t, namedNetwork, "multus.multusCNI.defaultCniSpec.cniType=macvlan")
		equal(t, "cniType", get[v2beta1.SpiderMultusConfig](t, r, "SpiderMultusConfig/underlay").Spec.CNIType, "macvlan")
	})
	claim(t, "there is one SpiderCoordinator", func(t *testing.T) {
		equal(t, "SpiderCoordinators", c.render(t).keys("SpiderCoordinator/"), []string{"SpiderCoordinator/default"})
	})
	claim(t, "the SpiderCoordinator can be left out", func(t *testing.T) {
		absent(t, objects("SpiderCoordinator/"), c.render(t, "coordinator.enabled=false"), c.render(t))
	})
	claim(t, "the SpiderCoordinator has defaults", func(t *testing.T) {
		equal(t, "spec", c.render(t).coordinator(t), v2beta1.CoordinatorSpec{
			Mode: "auto", PodCIDRType: "auto", TunePodRoutes: new(true), HijackCIDR: []string{"169.254.0.0/16"}, VethMTU: new(int64(1500)),
		})
	})
	claim(t, "the SpiderCoordinator gets its values", func(t *testing.T) {
		spec := c.render(t, "coordinator.mode=overlay", "coordinator.vethLinkAddress=169.254.100.1", "coordinator.hijackCIDR[0]=fd00::/8",
			"coordinator.policyRoutes[0].dst=10.7.0.0/16,coordinator.policyRoutes[0].gw=10.6.0.2").coordinator(t)
		equal(t, "mode", spec.Mode, "overlay")
		equal(t, "vethLinkAddress", spec.VethLinkAddress, "169.254.100.1")
		equal(t, "hijackCIDR", spec.HijackCIDR, []string{"fd00::/8"})
		equal(t, "policyRoutes", spec.PolicyRoutes, []v2beta1.PolicyRoute{{Dst: "10.7.0.0/16", Gw: "10.6.0.2"}})
	})
}
