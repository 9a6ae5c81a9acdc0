package command

import (
	"context"
	"crypto/tls"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	osexec "os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	admissionregistrationv1 "k8s.io/api/admissionregistration/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/yaml"

	"github.com/holdfast-ipam/holdfast/cni"
	"github.com/holdfast-ipam/holdfast/internal/controller/admission"
	"github.com/holdfast-ipam/holdfast/internal/ipam/forecast"
	"github.com/holdfast-ipam/holdfast/internal/kube"
	apiserver "github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/daemon"
	"github.com/holdfast-ipam/holdfast/internal/manager"
	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
	"github.com/holdfast-ipam/holdfast/lease"
)

// webhook is a controller's webhook, registered by the chart's entries.
type webhook struct {
	// forecasts counts the requests about workloads.
	forecasts atomic.Int64
	stop      func()
}

// startWebhook runs a controller with the chart's rights. The API server sends it what the named entries of the chart
// select, or all of them.
func (c *cluster) startWebhook(config daemon.Config, entries ...string) *webhook {
	c.Helper()
	apitest.InstallNetworks(c, c.config)
	apitest.Grant(c, c.config, "")
	w, handlers := &webhook{}, make(chan http.Handler, 1)
	ctx := manager.WithWebhookServer(c.Context(), func(ctx context.Context, h http.Handler) error {
		handlers <- h
		<-ctx.Done()
		return nil
	})
	options := manager.Options{Options: (&node{name: "webhook", dir: c.TempDir()}).options("holdfast-controller"), WebhookAddress: "unused"}
	rights := apitest.As(c, c.config, apitest.ControllerAccount)
	var running sync.WaitGroup
	running.Go(func() {
		if err := manager.Run(ctx, rights, options, config, slog.New(slog.DiscardHandler)); err != nil {
			c.Error(err)
			close(handlers)
		}
	})
	c.Cleanup(running.Wait)
	handler := <-handlers
	https := httptest.NewUnstartedServer(http.HandlerFunc(func(out http.ResponseWriter, r *http.Request) {
		if r.URL.Path == admission.PathForecast {
			w.forecasts.Add(1)
		}
		handler.ServeHTTP(out, r)
	}))
	certificate := apitest.Must[admission.Certificate](c)(admission.NewCertificate(time.Now(), admission.Certificate{}, "127.0.0.1"))
	https.TLS = &tls.Config{Certificates: []tls.Certificate{apitest.Must[tls.Certificate](c)(tls.X509KeyPair(certificate.Certificate, certificate.Key))}}
	https.StartTLS()
	c.Cleanup(https.Close)
	w.stop = https.Close

	rendered := apitest.Must[[]byte](c)(osexec.CommandContext(c.Context(), apitest.Program(c, "helm"), "template", "holdfast", "../../../../charts/holdfast",
		"--namespace=kube-system", "--kube-version=1.37.0", "--show-only=templates/webhook.yaml").Output())
	for document := range strings.SplitSeq(string(rendered), "\n---\n") {
		var hooks admissionregistrationv1.MutatingWebhookConfiguration // It has all fields of the validating kind.
		if c.must(yaml.Unmarshal([]byte(document), &hooks)); len(hooks.Webhooks) == 0 {
			continue
		}
		hooks.Webhooks = slices.DeleteFunc(hooks.Webhooks, func(h admissionregistrationv1.MutatingWebhook) bool {
			return len(entries) > 0 && !slices.Contains(entries, strings.TrimSuffix(h.Name, ".holdfast.dev"))
		})
		for i, h := range hooks.Webhooks {
			hooks.Webhooks[i].ClientConfig = admissionregistrationv1.WebhookClientConfig{URL: new(https.URL + *h.ClientConfig.Service.Path), CABundle: certificate.Authorities}
		}
		c.apply(string(apitest.Must[[]byte](c)(yaml.Marshal(hooks))))
	}
	c.await("the webhook warns", func() bool {
		return c.warnings(kindDocument("Deployment", namesPool("absent")), "apply", "--dry-run=server") != ""
	})
	return w
}

// warnings runs a command of kubectl that succeeds, and returns its warnings. A manifest is passed as its file.
func (c *cluster) warnings(manifest string, args ...string) string {
	c.Helper()
	if manifest != "" {
		args = append(args, "-f", "-")
	}
	cmd := osexec.CommandContext(c.Context(), apitest.Program(c, "kubectl"), append([]string{"--kubeconfig", c.path}, args...)...)
	var errOut strings.Builder
	cmd.Stdin, cmd.Stderr = strings.NewReader(manifest), &errOut
	if err := cmd.Run(); err != nil {
		c.Fatalf("kubectl %s: %v: %s\n%s", args, err, &errOut, manifest)
	}
	// On busy cores, kubectl also logs that a request of its own has timed out.
	lines := slices.DeleteFunc(strings.Split(errOut.String(), "\n"), func(line string) bool { return !strings.HasPrefix(line, "Warning: ") })
	return strings.Join(lines, "\n")
}

// warns checks the warnings of a dry run. An empty text means that there is none.
func (c *cluster) warns(what, manifest, text string, args ...string) {
	c.Helper()
	if len(args) == 0 {
		args = []string{"apply"}
	}
	got := c.warnings(manifest, append(args, "--dry-run=server")...)
	if c.Logf("%s: %s", what, got); !strings.Contains(got, text) || text == "" && got != "" || strings.Count(got, "Warning: ") > 1 {
		c.Errorf("%s: the warnings are %q, want one with %q", what, got, text)
	}
}

// kindDocument is an object named app of a kind, whose pods have the annotations.
func kindDocument(kind, annotations string) string {
	pod := "metadata: {name: app, labels: {app: app}, annotations: {" + annotations + "}}, spec: {restartPolicy: %s, containers: [{name: main, image: none}]}"
	job, template := "{template: {"+fmt.Sprintf(pod, "Never")+"}}", "template: {"+fmt.Sprintf(pod, "Always")+"}"
	switch kind {
	case "Pod":
		return "---\n{apiVersion: v1, kind: Pod, " + fmt.Sprintf(pod, "Always") + "}"
	case "ReplicationController":
		return "---\n{apiVersion: v1, kind: ReplicationController, metadata: {name: app}, spec: {" + template + "}}"
	case "Job":
		return "---\n{apiVersion: batch/v1, kind: Job, metadata: {name: app}, spec: " + job + "}"
	case "CronJob":
		return "---\n{apiVersion: batch/v1, kind: CronJob, metadata: {name: app}, spec: {schedule: '@daily', jobTemplate: {spec: " + job + "}}}"
	}
	return "---\n{apiVersion: apps/v1, kind: " + kind + ", metadata: {name: app}, spec: {selector: {matchLabels: {app: app}}, " + template + "}}"
}

// withSpec adds fields to the spec of a [kindDocument] in the group apps.
func withSpec(document, fields string) string {
	return strings.Replace(document, "spec: {selector:", "spec: {"+fields+", selector:", 1)
}

// definitionDocument is a hand-written macvlan network with keys in its "ipam", and with further plugins.
func definitionDocument(name, keys, plugins string) string {
	return fmt.Sprintf(`---
{apiVersion: k8s.cni.cncf.io/v1, kind: NetworkAttachmentDefinition, metadata: {name: %s}, spec: {config:
  '{"cniVersion": "0.3.1", "plugins": [{"type": "macvlan", "ipam": {"type": "spiderpool"%s}}%s]}'}}
`, name, keys, plugins)
}

func inNetworks(text string) string { return "k8s.v1.cni.cncf.io/networks: '" + text + "'" }

func TestApplyWarnsAboutWhatCannotWork(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "applies")
	config := daemon.DefaultConfig()
	config.RoutedNetwork, config.SharedNamespaces = "holdfast", "kube-system"
	hook := c.startWebhook(config)
	for _, name := range []string{"applies-a", "applies-b"} {
		c.createNode(name, 1)
	}
	routed := func(document, value string) string {
		return strings.Replace(document, "}\nspec:", ", annotations: {holdfast.dev/routed: '"+value+"'}}\nspec:", 1)
	}
	const lan, defaultRoute = `, "default_ipv4_ippool": ["lan"]`, `, "routes": [{"dst": "0.0.0.0/0"}]`
	c.apply(strings.Join([]string{
		routed(poolDocument("cluster", 1, 2, 200, "default: true, gateway: 10.158.1.1"), "true"), routed(poolDocument("lan", 2, 2, 9, ""), "false"),
		poolDocument("one", 3, 2, 2, ""), poolDocument("gateway", 4, 2, 9, "gateway: 10.158.4.1"), poolDocument("bound", 5, 2, 9, "multusName: [mn]"),
		spiderDocument("SpiderReservedIP", "name: kept", "ips: [10.158.2.9]"), spiderDocument("SpiderCoordinator", "name: default", "podCIDRType: none"),
		poolDocument("local", 6, 2, 9, "nodeName: [applies-a]"), definitionDocument("local", `, "default_ipv4_ippool": ["local"]`, ""),
		poolDocument("routers", 7, 1, 2, ""), poolDocument("behind", 7, 3, 9, "gateway: 10.158.7.1"), definitionDocument("routers", `, "default_ipv4_ippool": ["routers"]`, ""),
		definitionDocument("lan", lan, ""), definitionDocument("bare", "", ""), definitionDocument("one", `, "default_ipv4_ippool": ["one"]`, ""),
		definitionDocument("mn", `, "default_ipv4_ippool": ["bound"]`, ""), definitionDocument("gateway", `, "default_ipv4_ippool": ["gateway"]`, ""),
		definitionDocument("quickstart", lan+defaultRoute, ""), definitionDocument("sbr", lan+defaultRoute, `, {"type": "sbr"}`),
		definitionDocument("metric", lan+`, "routes": [{"dst": "0.0.0.0/0", "priority": 9}]`, ""),
		definitionDocument("wide", lan+`, "routes": [{"dst": "10.0.0.0/8"}]`, ""), definitionDocument("narrow", lan+`, "routes": [{"dst": "172.30.0.0/16"}]`, ""),
		definitionDocument("coordinated", `, "default_ipv4_ippool": ["gateway"]`+defaultRoute, `, {"type": "coordinator"}`),
		strings.Replace(definitionDocument("ipvlan", lan, ""), "macvlan", "ipvlan", 1), definitionDocument("licensed", lan, `, {"type": "tuning", "mac": "02:00:00:00:07:09"}`),
		definitionDocument("secret, namespace: default", `, "default_ipv4_ippool": ["hidden"]`, ""),
		strings.Replace(definitionDocument("foreign", defaultRoute, ""), "spiderpool", "host-local", 1),
		strings.Replace(definitionDocument("misnamed", lan, ""), "spiderpool", "holdfast", 1),
	}, "\n---\n"))
	c.must(c.kubectl("patch", "spidercoordinator", "default", "--subresource=status", "--type=merge", "-p", `{"status": {"phase": "Synced", "serviceCIDR": ["10.0.0.0/24"]}}`))

	for _, kind := range []string{"Pod", "Deployment", "StatefulSet", "DaemonSet", "ReplicaSet", "ReplicationController", "Job", "CronJob"} {
		c.warns(kind+" with a trailing comma", kindDocument(kind, `ipam.spidernet.io/ippool: '{"ipv4": ["lan"],}'`), "annotation ipam.spidernet.io/ippool of the pod: invalid format")
		c.warns("a correct "+kind, kindDocument(kind, inNetworks("lan")), "")
		before := hook.forecasts.Load()
		if c.warns("a plain "+kind, kindDocument(kind, "team: shop"), ""); hook.forecasts.Load() != before {
			t.Errorf("the webhook is asked about a %s without annotations", kind)
		}
	}
	for _, key := range forecast.Annotations() {
		before := hook.forecasts.Load()
		if c.warnings(kindDocument("Deployment", key+": x"), "apply", "--dry-run=server"); hook.forecasts.Load() == before {
			t.Errorf("the chart does not send a workload with the annotation %s", key)
		}
	}
	pod := func(annotations ...string) string { return kindDocument("Pod", strings.Join(annotations, ", ")) }
	const static, onNet1 = `[{"name": "lan", "ips": ["10.158.2.2/24"]}]`, "ipam.spidernet.io/default-route-nic: net1"
	web, set, daemons := kindDocument("Deployment", inNetworks(static)), kindDocument("StatefulSet", inNetworks("lan")+`, holdfast.dev/addresses: '{"net1": ["10.158.2.2"]}'`), kindDocument("DaemonSet", inNetworks(static))
	withMAC := func(kind, network string) string {
		return kindDocument(kind, inNetworks(`[{"name": "`+network+`", "mac": "02:00:00:00:07:01"}]`))
	}
	misspelt := kindDocument("Deployment", inNetworks("lna"))
	for _, test := range [][3]string{
		{"single quotes", pod(`k8s.v1.cni.cncf.io/networks: "[{'name': 'lan'}]"`), "k8s.v1.cni.cncf.io/networks has an invalid format"},
		{"a comma after a name", pod(inNetworks("lan,")), "element 2 has no name"},
		{"an object", pod(inNetworks(`{"name": "lan"}`)), "Multus wants a list"},
		{"a namespace in the name", pod(inNetworks(`[{"name": "applies/lan"}]`)), `write the namespace as "namespace"`},
		{"a quoted name", pod(inNetworks(`"lan"`)), "has an impossible name"},
		{"ips without a list", pod(inNetworks(`[{"name": "lan", "ips": "10.158.2.2"}]`)), "has invalid ips"},
		{"a short mac", pod(inNetworks(`[{"name": "lan", "mac": "02:00"}]`)), "has an invalid mac"},
		{"one interface twice", pod(inNetworks("lan@net2, one")), `two networks are for interface "net2"`},
		{"a missing network", misspelt, "app gets no address on net1: there is no network lna in namespace applies"},
		{"a network that Kustomize may create later", misspelt, "Ignore this if a pool or network that you apply next cures it"},
		{"a network that Helm may create later", strings.Replace(misspelt, "{name: app}", "{name: app, annotations: {meta.helm.sh/release-name: app}}", 1), ""},
		{"a closed network", pod(inNetworks("default/secret")), "is for pods of namespace default only"},
		{"a closed network that is missing", pod(inNetworks("default/absent")), "is for pods of namespace default only"},
		{"a missing pool", pod(namesPool("lna")), `"lna", which does not exist`},
		{"a node outside the pool", strings.Replace(pod(inNetworks("local")), "restartPolicy", "nodeName: applies-b, restartPolicy", 1), "pool local is not for node applies-b"},
		{"a DaemonSet beyond its pool", kindDocument("DaemonSet", inNetworks("local")), "limit its DaemonSet to the pool's nodes"},
		{"a pod that the scheduler places", pod(inNetworks("local")), ""},
		{"a static address under eth0", pod(inNetworks("lan"), asksFor("10.158.2.2")), "net1 is probably meant"},
		{"an unknown interface", pod(inNetworks("lan"), `holdfast.dev/addresses: '{"net2": ["10.158.2.2"]}'`), `it names interface "net2", and the pod gets eth0, net1`},
		{"a reserved address", pod(inNetworks("lan"), "holdfast.dev/addresses: 10.158.2.9"), "SpiderReservedIP"},
		{"a plain list for two networks", pod(inNetworks("lan, one"), "holdfast.dev/addresses: '10.158.3.2, 10.158.2.2'"), ""},
		{"an address of neither network", pod(inNetworks("lan, one"), "holdfast.dev/addresses: 10.158.4.2"), "no interface gets 10.158.4.2"},
		{"an address of both networks", pod(inNetworks("lan, narrow"), "holdfast.dev/addresses: 10.158.2.2"), "net1 and net2 both ask for 10.158.2.2"},
		{"a network without pools", pod(inNetworks("bare")), "app gets no address on net1: no pool selection rules"},
		{"a bare multusName", pod(inNetworks("mn")), "where mn means kube-system/mn, so write applies/mn there"},
		{"an IPv4 pool under ipv6", pod(`ipam.spidernet.io/ippool: '{"ipv6": ["cluster"]}'`), "pool cluster is an IPv4 pool"},
		{"the type holdfast", pod(inNetworks("misnamed")), "is called spiderpool"},
		{"an unknown key", pod(`ipam.spidernet.io/ippool: '{"ipv4": ["cluster"], "ipv5": []}'`), `unknown keys, which have no effect: "ipv5"`},
		{"hostNetwork", strings.Replace(pod(inNetworks("lan")), "restartPolicy", "hostNetwork: true, restartPolicy", 1), "no effect on a pod with hostNetwork"},
		{"an address in a network of host-local", pod(inNetworks("foreign"), `holdfast.dev/addresses: '{"net1": ["10.158.2.2"]}'`), "have no effect on net1"},
		{"a network of host-local", pod(inNetworks("foreign")), ""},
		{"a route without a gateway in reach", pod(inNetworks("lan"), `ipam.spidernet.io/routes: '[{"dst": "10.7.0.0/16", "gw": "10.6.0.2"}]'`), "10.7.0.0/16 via 10.6.0.2"},
		{"a route in reach", pod(inNetworks("lan"), `ipam.spidernet.io/routes: '[{"dst": "10.7.0.0/16", "gw": "10.158.2.1"}]'`), ""},

		{"a default route of the network", pod(inNetworks("quickstart")), `net1 has a default route from "routes" in its network's "ipam"`},
		{"a default route of the pool", pod(inNetworks("gateway")), "net1 has a default route from pool gateway"},
		{"a route over the Services", pod(inNetworks("wide")), "route to 10.0.0.0/8"},
		{"a route elsewhere", pod(inNetworks("narrow")), ""},
		{"sbr after a default route", pod(inNetworks("sbr")), ""},
		{"a default route with a metric", pod(inNetworks("metric")), ""},
		{"a declined default route", pod(inNetworks("quickstart"), `ipam.spidernet.io/ippools: '[{"interface": "net1", "ipv4": ["lan"], "cleangateway": true}]'`), ""},
		{"default-route-nic without the coordinator", pod(inNetworks("lan"), onNet1), "default-route-nic has no effect, because the network of net1 has no coordinator"},
		{"default-route-nic with it", pod(inNetworks("coordinated"), onNet1), ""},
		{"default-route-nic without its interface", pod(onNet1), "the pod gets no such interface"},
		{"default-route of Multus", pod(inNetworks(`[{"name": "gateway", "default-route": ["10.158.4.1"]}]`)), "Multus' key default-route"},

		{"a rolling update with a static address", web, "no update can finish, because its pods ask for 10.158.2.2"},
		{"a rolling update in a pool of one", kindDocument("Deployment", inNetworks("one")), "set its spec.strategy.type to Recreate, or maxSurge to 0, or add an address"},
		{"Recreate", withSpec(web, "strategy: {type: Recreate}"), ""},
		{"no surge", withSpec(web, "strategy: {rollingUpdate: {maxSurge: 0}}"), ""},
		{"an unavailable pod", withSpec(web, "strategy: {rollingUpdate: {maxUnavailable: 1}}"), ""},
		{"as many replicas as addresses, of which a quarter may go", withSpec(kindDocument("Deployment", inNetworks("lan")), "replicas: 7"), ""},
		{"more replicas than addresses", withSpec(kindDocument("Deployment", inNetworks("one")), "replicas: 2"), "needs 2, and there is only one address for net1"},
		{"replicas with one address", withSpec(web, "replicas: 2"), "all 2 pods of Deployment applies/app ask for 10.158.2.2"},
		{"a DaemonSet with one address", daemons, "all 2 pods of DaemonSet applies/app ask for 10.158.2.2"},
		{"a StatefulSet with ips", withSpec(kindDocument("StatefulSet", inNetworks(static)), "replicas: 3"), "or an address for each pod"},
		{"a list that is too short", withSpec(set, "replicas: 2"), "app-1 gets no address on net1: annotation holdfast.dev/addresses of the pod: it names 1 IPv4 addresses"},
		{"a list with a stray address", withSpec(strings.Replace(set, `"10.158.2.2"`, `"10.158.2.2", "10.158.2.30", "10.158.2.4"`, 1), "replicas: 3"), "app-1 gets no address on net1"},
		{"a list in a Deployment", strings.Replace(kindDocument("Deployment", inNetworks("lan")+", holdfast.dev/addresses: A"), ": A", `: '10.158.2.2, 10.158.2.3'`, 1), "make a pool of these"},

		{"one pod with a MAC address", withMAC("StatefulSet", "lan"), ""},
		{"replicas with one MAC address", withSpec(withMAC("StatefulSet", "lan"), "replicas: 2"), "all 2 pods of StatefulSet applies/app would share the MAC address 02:00:00:00:07:01"},
		{"a DaemonSet with one, by another IPAM", withMAC("DaemonSet", "foreign"), "all 2 pods of DaemonSet applies/app would share"},
		{"replicas with the network's MAC address", withSpec(kindDocument("StatefulSet", inNetworks("licensed")), "replicas: 2"), `remove "mac" from network applies/licensed`},
		{"a rolling update with a MAC address", withMAC("Deployment", "lan"), "so two pods would share the MAC address"},
		{"Recreate with a MAC address", withSpec(withMAC("Deployment", "lan"), "strategy: {type: Recreate}"), ""},
		{"one MAC address for two interfaces", pod(inNetworks(`[{"name": "lan", "mac": "02:00:00:00:07:01"}, {"name": "lan", "cni-args": {"mac": "02-00-00-00-07-01"}}]`)), "net2 would share the MAC address 02:00:00:00:07:01 with net1"},
		{"a MAC address on ipvlan", withMAC("Pod", "ipvlan"), "an ipvlan interface has that of its node"},
		{"the MAC address of a group", strings.Replace(withMAC("Pod", "lan"), "02:", "03:", 1), "use an even first byte"},

		{"the type holdfast in a network", strings.Replace(definitionDocument("new", "", ""), "spiderpool", "holdfast", 1), "is called spiderpool"},
		{"a comma in a network", definitionDocument("new", ",", ""), "its configuration is invalid"},
		{"two namespaces in one name", poolDocument("new", 9, 2, 9, `namespaceName: ["a,b"]`), `"a,b", which no namespace can be called`},
		{"a router among a pool's addresses", poolDocument("new", 4, 1, 1, ""), "this pool gives 10.158.4.1, the gateway of pool gateway, only to a pod that names it"},
		{"a gateway that another pool lists", poolDocument("new", 3, 9, 9, "gateway: 10.158.3.2"), "pool one gives 10.158.3.2, the gateway of pool new, only to"},
		{"another gateway than that of the subnet's pools", poolDocument("new", 4, 20, 29, "gateway: 10.158.4.254"), "have another one: gateway (10.158.4.1)"},
		{"the same gateway", poolDocument("new", 4, 20, 29, "gateway: 10.158.4.1"), ""},
		{"a pool that is not marked as routed", pod(namesPool("gateway")), "kubectl annotate --overwrite spiderippool gateway holdfast.dev/routed=true"},
		{"as many replicas as addresses, of which one is a router", withSpec(kindDocument("StatefulSet", inNetworks("routers")), "replicas: 2"), "there is only one address"},
		{"a misspelt namespace", poolDocument("new", 9, 2, 9, "namespaceName: [applies, aplies]"), "names aplies, and there is no such namespace yet"},
	} {
		c.warns(test[0], test[1], test[2])
	}

	named := func(name, document string) string { return strings.Replace(document, "name: app", "name: "+name, 1) }
	first := named("first", withSpec(withMAC("Deployment", "lan"), "strategy: {type: Recreate}"))
	c.apply(first)
	c.warns("a workload with a MAC address changes", withSpec(first, "minReadySeconds: 1"), "")
	c.warns("a second workload names it", withMAC("StatefulSet", "lan"), "net1 would share the MAC address 02:00:00:00:07:01 with Deployment first")
	c.warns("a workload names it on another link", withMAC("StatefulSet", "one"), "")
	c.must(c.kubectl("delete", "deployment", "first"))
	c.apply(named("stranger, namespace: default", kindDocument("Pod", inNetworks("applies/lan")+
		`, k8s.v1.cni.cncf.io/network-status: '[{"interface": "net1", "mac": "02:00:00:00:07:01"}]'`)))
	c.warns("a pod of another namespace has it", withMAC("StatefulSet", "lan"), "with a pod of another namespace")
	c.must(c.kubectl("delete", "pod", "stranger", "--namespace=default"))

	growing := func(fields string) string { return withSpec(kindDocument("StatefulSet", inNetworks("one")), fields) }
	c.apply(growing("replicas: 1"))
	c.warns("a StatefulSet outgrows its pool", growing("replicas: 2"), "needs 2, and there is only one address for net1, in pool one, unless its pods keep")
	c.apply(growing("replicas: 2"))
	c.warns("a later edit", growing("replicas: 2, minReadySeconds: 1"), "")
	c.must(c.kubectl("delete", "statefulset", "app"))

	fixed := func(addr string) string {
		return withSpec(kindDocument("Deployment", inNetworks("lan")+", holdfast.dev/addresses: "+addr), "strategy: {type: Recreate}")
	}
	c.apply(fixed("10.158.2.3"))
	c.warns("a Deployment names another address", fixed("10.158.2.4"), "Deployment applies/app loses 10.158.2.3 with its next pod")
	c.must(c.kubectl("delete", "deployment", "app"))

	c.apply(pod(inNetworks("lan")))
	c.runs("app", "10.158.1.2")
	c.warns("a running pod gets a network", "", "pod app runs already", "annotate", "pod", "app", "--overwrite", "k8s.v1.cni.cncf.io/networks=lan,one")
	c.warns("a running pod gets another annotation", "", "", "annotate", "pod", "app", "team=shop")
	c.says("why app", 1, "applies/app gets no address on net1: pod app runs already")
	c.warns("a network in use is deleted", "", "network applies/lan is named by pod applies/app", "delete", "network-attachment-definition", "lan")
	c.warns("an unused network is deleted", "", "", "delete", "network-attachment-definition", "one")

	files := poolDocument("late", 8, 2, 9, "") + "\n" + definitionDocument("late", `, "default_ipv4_ippool": ["late"]`, "") + kindDocument("Deployment", inNetworks("late"))
	if code, out, errOut := c.pipe(files, "why", "-f", "-", "--warnings-as-errors"); code != 0 {
		t.Errorf("why -f warns about a network of its own files: %s%s", out, errOut)
	}
	hook.stop()
	c.warns("the controller is away", web, "")
}

// The pools decide which entries of a plain list are for which interface, and so for which ordinal.
func TestSlipInAPlainListIsRefused(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "slips")
	c.startWebhook(daemon.DefaultConfig())
	c.apply(strings.Join([]string{
		poolDocument("front", 1, 1, 9, ""), definitionDocument("front", `, "default_ipv4_ippool": ["front"]`, ""),
		poolDocument("back", 2, 1, 9, ""), definitionDocument("back", `, "default_ipv4_ippool": ["back"]`, ""),
	}, "\n---\n"))
	set := func(list string) string {
		return withSpec(kindDocument("StatefulSet", inNetworks("front, back")+", holdfast.dev/addresses: '"+list+"'"), "replicas: 2")
	}
	c.apply(set("10.158.1.1, 10.158.1.2, 10.158.2.1, 10.158.2.2"))
	kept := netip.MustParseAddr("10.158.2.2")
	store := apitest.Must[*apiserver.Client](c)(apiserver.New(c.config, nil))
	c.must(apiserver.UpdateBlock(c.Context(), store, lease.BlockOf(kept), func(b *lease.Block) bool {
		b.Hold(kept, lease.Identity{Namespace: c.namespace, Pod: "app-1", Interface: "net2"})
		return true
	}))
	apitest.Must[lease.Endpoint](c)(store.PutEndpoint(c.Context(), lease.Endpoint{
		Namespace: c.namespace, Pod: "app-1", Node: "gone", Sticky: true, Addresses: []lease.EndpointAddress{{Interface: "net2", Addr: kept}},
	}))
	c.await("the webhook knows the pools", func() bool {
		return strings.Contains(c.warnings(set("10.158.1.1, 10.158.1.2, 10.158.2.1, 10.158.2.3"), "apply", "--dry-run=server"), "app-1 loses 10.158.2.2 on net2")
	})
	c.warns("the same list in turns", set("10.158.1.1, 10.158.2.1, 10.158.1.2, 10.158.2.2"), "")
	code, _, errOut := c.pipe(set("10.158.1.1, 10.158.1.2, 10.158.2.2, 10.158.2.3"), "why", "-f", "-")
	if code != 1 || !strings.Contains(errOut, "moves 10.158.2.2 from app-1 to app-0") {
		t.Errorf("a dropped entry ends with %d: %s", code, errOut)
	}
}

func TestWhyFailsByTheWebhooksWarningIfPoolsAreHidden(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "team")
	c.startWebhook(daemon.DefaultConfig())
	c.apply(poolDocument("lan", 1, 1, 9, "") + "\n---\n" + definitionDocument("lan", `, "default_ipv4_ippool": ["lan"]`, ""))
	c.must(c.kubectl("create", "role", "developer", "--verb=get,list,create,patch", "--resource=pods,events,statefulsets,spiderendpoints"))
	c.must(c.kubectl("create", "rolebinding", "developer", "--role=developer", "--user=developer"))
	c.become("developer")
	why := func(addr string) (int, string) {
		code, out, errOut := c.pipe(kindDocument("StatefulSet", inNetworks("lan")+", holdfast.dev/addresses: "+addr), "why", "-f", "-")
		return code, strings.Join(strings.Fields(out+errOut), " ")
	}
	c.await("the developer is told about an address outside the pool", func() bool {
		_, text := why("10.158.1.30")
		return strings.Contains(text, "app-0 gets no address on net1")
	})
	for addr, want := range map[string]int{"10.158.1.30": 1, "10.158.1.3": 0} {
		if code, text := why(addr); code != want {
			t.Errorf("with %s the exit code is %d, want %d: %s", addr, code, want, text)
		}
	}
}

func TestApplyOfTheExamplesPrintsNoWarning(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "examples")
	config := daemon.DefaultConfig()
	config.Subnets.EnableSubnets, config.Subnets.EnableAutomaticPools = true, true
	hook := c.startWebhook(config)
	apitest.InstallAnyKind(t, c.config, "kubevirt.io", "VirtualMachine")
	for _, path := range apitest.Must[[]string](t)(filepath.Glob("../../../../examples/*.yaml")) {
		got := c.warnings(string(apitest.Must[[]byte](t)(os.ReadFile(path))), "apply")
		if strings.Contains(got, admission.ForecastPrefix) {
			t.Errorf("%s: %s", path, got)
		}
	}
	if n := hook.forecasts.Load(); n < 10 {
		t.Errorf("the webhook has seen only %d workloads", n)
	}
}

// podOf creates a pod of a workload as its controller would, with a hash of its template.
func (c *cluster) podOf(kind, owner, name, hash, node, annotations string) cni.Pod {
	c.Helper()
	pod := &corev1.Pod{Spec: podSpec(node)}
	c.must(yaml.Unmarshal([]byte("{"+annotations+"}"), &pod.Annotations))
	pod.Name, pod.Labels = name, map[string]string{"app": "app", "pod-template-hash": hash}
	pod.OwnerReferences = []metav1.OwnerReference{{APIVersion: "apps/v1", Kind: kind, Name: owner, UID: "0", Controller: new(true)}}
	if set, err := c.kube.AppsV1().StatefulSets(c.namespace).Get(c.Context(), owner, metav1.GetOptions{}); err == nil {
		pod.OwnerReferences[0].UID = set.UID
	}
	made := apitest.Must[*corev1.Pod](c)(c.kube.CoreV1().Pods(c.namespace).Create(c.Context(), pod, metav1.CreateOptions{}))
	return cni.Pod{Namespace: c.namespace, Name: name, UID: string(made.UID)}
}

// failed writes the kubelet's event about a failed attempt of some minutes ago.
func (c *cluster) failed(pod cni.Pod, minutes int, text string) {
	c.Helper()
	apitest.Must[*corev1.Event](c)(c.kube.CoreV1().Events(c.namespace).Create(c.Context(), &corev1.Event{
		GenerateName: "failed-", InvolvedObject: *kube.PodReference(pod.Namespace, pod.Name, types.UID(pod.UID)),
		LastTimestamp: metav1.NewTime(time.Now().Add(-time.Duration(minutes) * time.Minute)),
		Reason:        "FailedCreatePodSandBox", Message: `failed to setup network for sandbox "0a": ` + text,
	}, metav1.CreateOptions{}))
}

func TestUpdateThatWaitsForItsOwnAddressHasOneAdviceEverywhere(t *testing.T) {
	t.Parallel()
	const advice = "a rolling update of Deployment app ends the old pod only when the new one runs: set its spec.strategy.type to Recreate, or maxSurge to 0"
	c := newCluster(t, "surges")
	c.startWebhook(daemon.DefaultConfig(), "workloads")
	n, asks := c.node("surges-a"), asksFor("10.158.11.2")
	c.apply(poolDocument("surges", 11, 2, 9, ""))
	n.awaitPoolCache()
	web := kindDocument("Deployment", asks)
	c.warns("apply", web, advice)
	if printed := c.answersFirst(web, "-f -", 0, "surges/app can get 10.158.11.2"); strings.Count(printed, advice) != 1 {
		t.Errorf("why -f: %s", printed)
	}
	c.apply(web)
	old := c.podOf("ReplicaSet", "app-a", "app-a-1", "a", n.name, asks)
	c.runs(old.Name, n.add(old))
	c.says("why deploy/app", 0, advice)
	if got := c.warnings("", "rollout", "restart", "deploy/app"); !strings.Contains(got, advice) {
		t.Errorf("rollout restart: %s", got)
	}
	next := c.podOf("ReplicaSet", "app-b", "app-b-1", "b", n.name, asks)
	for _, line := range []string{"why deploy/app", "why app-b-1"} {
		if printed := c.says(line, 1, advice); strings.Contains(printed, "can get") || strings.Contains(printed, "wait until") {
			t.Errorf("%s: %s", line, printed)
		}
	}
	_, err := n.client.Add(t.Context(), cni.AddRequest{Attachment: attachment(next), Network: "net"})
	if err == nil || !strings.Contains(err.Error(), advice) {
		t.Fatalf("the agent says %v", err)
	}
	c.failed(next, 4, `plugin type="macvlan" failed (add): `+err.Error())
	c.viewer()
	c.says("why app-b-1", 1, advice, "event is 4m", "you may not read SpiderIPPools")
	c.says("why deploy/app", 1, advice)
	if code, out, errOut := c.pipe(strings.Replace(web, "name: app", "name: new", 1), "why", "-f", "-"); code != 0 || !strings.Contains(out, "no update can finish") {
		t.Errorf("why -f: exit code %d: %s%s", code, out, errOut)
	}
	c.says("why app-a-1", 0, "surges/app-a-1 has 10.158.11.2 on eth0, of pool surges")
}

func TestPodThatIsOlderThanItsCorrectedTemplateIsToBeDeleted(t *testing.T) {
	t.Parallel()
	const advice = "kubectl delete pod app-1 -n corrected"
	c := newCluster(t, "corrected")
	c.startWebhook(daemon.DefaultConfig(), "workloads")
	n, short := c.node("corrected-a"), asksFor("10.158.12.2")
	c.apply(poolDocument("corrected", 12, 2, 9, "") + "\n" + withSpec(kindDocument("StatefulSet", short), "replicas: 2"))
	pod := c.podOf("StatefulSet", "app", "app-1", "", n.name, short)
	if _, err := n.client.Add(t.Context(), cni.AddRequest{Attachment: attachment(pod), Network: "net"}); err == nil || !strings.Contains(err.Error(), "also delete this pod") {
		t.Errorf("the agent says %v", err)
	}
	if printed := c.says("why app-1", 1, "add addresses"); strings.Contains(printed, "older than") {
		t.Error(printed)
	}
	if got := c.warnings(withSpec(kindDocument("StatefulSet", asksFor("10.158.12.2", "10.158.12.3")), "replicas: 2"), "apply"); !strings.Contains(got, advice) {
		t.Errorf("apply: %s", got)
	}
	c.answersFirst("", "app-1", 1, "pod app-1 is older than the template of StatefulSet app")
	c.says("why sts/app", 1, advice)
	c.viewer()
	c.says("why app-1", 1, advice)
}

func TestWhyQuotesTheLastingCauseBeforeATimeOut(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "lasting")
	c.apply(poolDocument("lasting", 13, 2, 9, ""))
	c.createNode("lasting-a", 1)
	pod := c.pod("web", "lasting-a", "", "lasting")
	c.failed(pod, 3, `plugin type="multus" failed (add): Multus: [lasting/web/1]: error waiting for pod: context deadline exceeded`)
	c.says("why web", 1, "at its last attempt", "is busy", "event is 3m")
	c.failed(pod, 12, `plugin type="sbr" failed (add): failed to find plugin "sbr" in path [/opt/cni/bin]`)
	c.answersFirst("", "web", 1, "lasting/web got no network at an earlier attempt: the node has no CNI plugin sbr")
	c.says("why web", 1, "That event is 12m old. The last attempt, 3m", "has only timed out")
}

func TestWhyPromisesNoReplicaAnAddressOfAPoolWithoutAny(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "none-left")
	files := spiderDocument("SpiderIPPool", "name: empty", "subnet: 10.158.14.0/24") + "\n---\n" + workloadDocument("StatefulSet", "db", 2, namesPool("empty"))
	if printed := c.answersFirst(files, "-f -", 1, "none-left/db-0 gets no address"); strings.Contains(printed, "can get") {
		t.Error(printed)
	}
}

func TestObjectsThatAnOperatorGivesItsAnnotationsGetNoAdvice(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "operated")
	c.startWebhook(daemon.DefaultConfig())
	c.apply(poolDocument("lan", 1, 1, 4, "") + "\n---\n" + definitionDocument("lan", "", ""))
	n := c.node("operated-a")
	n.awaitPoolCache()
	inherited := func(list string) string {
		return "v1.multus-cni.io/default-network: operated/lan, holdfast.dev/keep-address: 'true', holdfast.dev/addresses: '" + list + "'"
	}
	const short, long = "10.158.1.1, 10.158.1.2", "10.158.1.1, 10.158.1.2, 10.158.1.3"
	const owner = "ownerReferences: [{apiVersion: postgresql.cnpg.io/v1, kind: Cluster, name: pg, uid: pg, controller: true}]"
	owned := func(kind, list string) string {
		return strings.Replace(kindDocument(kind, inherited(list)), "metadata: {name: app}", "metadata: {name: app, "+owner+"}", 1)
	}
	for _, kind := range []string{"Job", "CronJob", "Deployment", "DaemonSet"} {
		c.warns("an operator's "+kind, owned(kind, short), "")
	}
	hook := strings.Replace(kindDocument("Job", inherited(short)), "metadata: {name: app}", "metadata: {name: app, annotations: {helm.sh/hook: pre-install}}", 1)
	c.warns("a hook", hook, "")
	c.warns("a Job that a person has written", kindDocument("Job", inherited(short)), "are for pods with ordinals, so this pod gets another one")
	c.apply(owned("Deployment", short))
	c.warns("the pooler's list changes", owned("Deployment", "10.158.1.3, 10.158.1.2"), "")

	instance := c.podOf("Cluster", "pg", "pg-1", "", n.name, inherited(short))
	c.runs(instance.Name, n.add(instance))
	c.warns("the list of a running instance grows", "", "", "annotate", "pod", "pg-1", "--overwrite", "holdfast.dev/addresses="+long)
	c.warns("its own entry changes", "", "pod pg-1 runs already", "annotate", "pod", "pg-1", "--overwrite", "holdfast.dev/addresses=10.158.1.1, 10.158.1.3")
	if got := n.add(c.podOf("Job", "pg-2-join", "pg-2-join-x7k2p", "", n.name, inherited(long))); got != "10.158.1.4" {
		t.Errorf("the Job has %s, and only 10.158.1.4 is no instance's", got)
	}
	c.says("why pg-2-join-x7k2p", 0, "are for pods with ordinals")
}

func TestWhyBlamesTheWebhookForAddressesThatOnlyItRewrites(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "unanswered")
	hook := c.startWebhook(daemon.DefaultConfig())
	pool := func(more string) []string {
		return []string{spiderDocument("SpiderIPPool", "name: typed", "subnet: 10.158.41.0/24, ips: [10.158.41.16/28]"+more)}
	}
	c.await("the webhook rewrites the range", func() bool { code, _, _ := c.pipe(pool("")[0], "why", "-f", "-"); return code == 0 })
	c.judges(pool(", gateway: 10.158.42.1"), 1, "spec.gateway")
	hook.stop()
	c.judges(pool(""), 1, "Holdfast's webhook has timed out or is off", "is stored as 10.158.41.16-10.158.41.31")
}

func TestClosingAPoolToItsUsersIsAWarningAndANote(t *testing.T) {
	t.Parallel()
	const says = "pool lan is closed to namespace closed, and its addresses are used by pod closed/db-0"
	c := newCluster(t, "closed")
	c.startWebhook(daemon.DefaultConfig())
	c.apply(poolDocument("lan", 1, 1, 9, ""))
	c.statefulSet("db", 1)
	n := c.node("closed-a")
	n.add(c.pod("db-0", n.name, "db", "lan"))
	selecting := func(name string) string {
		return poolDocument("lan", 1, 1, 9, "namespaceAffinity: {matchLabels: {kubernetes.io/metadata.name: "+name+"}}")
	}
	c.warns("its users stay", poolDocument("lan", 1, 1, 9, "namespaceName: [closed, default]"), "")
	c.warns("their labels match", selecting("closed"), "")
	c.warns("another name", poolDocument("lan", 1, 1, 9, "namespaceName: [default]"), says)
	c.warns("other labels", selecting("default"), says)
	c.apply(selecting("default"))
	c.await("check notes the pod", func() bool {
		_, _, errOut := c.run("check", "--lasting=0s")
		return strings.Contains(errOut, "note: "+says)
	})
}
