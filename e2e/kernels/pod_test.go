//go:build e2e

package kernels

import (
	"errors"
	"fmt"
	"net/netip"
	"os"
	"strings"
	"time"

	"github.com/containernetworking/cni/libcni"
	current "github.com/containernetworking/cni/pkg/types/100"
	nadv1 "github.com/k8snetworkplumbingwg/network-attachment-definition-client/pkg/apis/k8s.cni.cncf.io/v1"
	"github.com/vishvananda/netlink"
	"go4.org/netipx"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/yaml"

	"github.com/holdfast-ipam/holdfast/cni/nettest"
	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
	"github.com/holdfast-ipam/holdfast/internal/testing/linktest"
	"github.com/holdfast-ipam/holdfast/internal/testing/memapi"
)

// spec returns the spec of a SpiderMultusConfig with the keys of its type's section, and further keys beside it.
func spec(cniType, keys string, further ...string) string {
	return fmt.Sprintf("{cniType: %s, %[1]s: {%s}, %s}", cniType, keys, strings.Join(further, ", "))
}

// bond returns the keys of a section for a bond of e1 and e2.
func bond(mode int, options string) string {
	return fmt.Sprintf("master: [e1, e2], bond: {name: bond0, mode: %d, options: %q}", mode, options)
}

// render applies a SpiderMultusConfig, and returns the CNI configuration that the controller renders from it.
func (l *lab) render(spec string) (config string) {
	l.t.Helper()
	smc := &v2beta1.SpiderMultusConfig{ObjectMeta: metav1.ObjectMeta{
		Name: newName("lan"), Annotations: map[string]string{"multus.spidernet.io/cni-version": "1.0.0"}, // The default version has no CHECK.
	}}
	if err := yaml.UnmarshalStrict([]byte(spec), &smc.Spec); err != nil {
		l.t.Fatal(err)
	}
	apitest.Must[*v2beta1.SpiderMultusConfig](l.t)(cluster.kinds.MultusConfigs(metav1.NamespaceDefault).Create(l.t.Context(), smc, metav1.CreateOptions{}))
	l.within(time.Minute, spec+" is rendered", func() error {
		definition := memapi.Get[*nadv1.NetworkAttachmentDefinition](cluster.Server, "network-attachment-definitions", "default/"+smc.Name)
		if definition == nil {
			return errors.New("there is no definition")
		}
		config = definition.Spec.Config
		return nil
	})
	return config
}

// pools creates an IPv4 and an IPv6 pool with some hosts of the pods' network, and returns a pod's annotation for them.
func (l *lab) pools(first, last int) string {
	l.t.Helper()
	var names []string
	for family, bits := range []int{24, 64} {
		from, name := both(l.network, first)[family], newName("pool")
		apitest.Must[*v2beta1.SpiderIPPool](l.t)(apitest.CreatePool(l.t.Context(), cluster.kinds, name, v2beta1.IPPoolSpec{
			Subnet: netip.PrefixFrom(from, bits).Masked().String(), Gateway: both(l.network, routerHost)[family].String(),
			IPs: v2beta1.Ranges{fmt.Sprintf("%s-%s", from, both(l.network, last)[family])},
		}))
		names = append(names, name)
	}
	return fmt.Sprintf(`{"ipv4": [%q], "ipv6": [%q]}`, names[0], names[1])
}

// workload is a StatefulSet with one pod, whose eth0 is in a network.
type workload struct {
	name, config, pools string
	// mac is the MAC address that the pod names, if any.
	mac string
	// skipsDAD makes the pod start without the second in which the kernel looks for duplicates of its IPv6 address.
	skipsDAD bool
}

func newWorkload(config, pools string) workload {
	w := workload{name: newName("db"), config: config, pools: pools}
	cluster.Put("statefulsets", &appsv1.StatefulSet{
		Namespace: metav1.NamespaceDefault, Name: w.name, Spec: appsv1.StatefulSetSpec{Replicas: new(int32(1))},
	})
	return w
}

type pod struct {
	*nettest.Namespace
	node       *node
	key        string
	addrs      []netip.Addr
	list       *libcni.NetworkConfigList
	runtime    *libcni.CNIConfig
	attachment *libcni.RuntimeConf
}

// try starts the pod of a workload once. After a refusal it deletes the pod, as a runtime does with the sandbox.
func (n *node) try(w workload) (*pod, error) {
	t := n.t
	t.Helper()
	set := memapi.Get[*appsv1.StatefulSet](cluster.Server, "statefulsets", "default/"+w.name)
	object := cluster.Put("pods", &corev1.Pod{
		Namespace: set.Namespace, Name: w.name + "-0", Annotations: map[string]string{"ipam.spidernet.io/ippool": w.pools},
		OwnerReferences: []metav1.OwnerReference{*metav1.NewControllerRef(set, appsv1.SchemeGroupVersion.WithKind("StatefulSet"))},
		Spec:            corev1.PodSpec{NodeName: n.name},
	})
	config := w.config
	for _, plugin := range []string{`"type":"spiderpool"`, `"type":"ifacer"`, `"type":"coordinator"`} {
		config = strings.ReplaceAll(config, plugin, fmt.Sprintf(`%s,"ipam_unix_socket_path":%q`, plugin, socketOf(n.name)))
	}
	p := &pod{
		Namespace: linktest.NewNamespace(t), node: n, key: memapi.KeyOf(object),
		list:    apitest.Must[*libcni.NetworkConfigList](t)(libcni.NetworkConfFromBytes([]byte(config))),
		runtime: libcni.NewCNIConfigWithCacheDir([]string{os.Getenv("HOLDFAST_PLUGINS")}, cluster.dir, nil),
	}
	p.attachment = &libcni.RuntimeConf{ContainerID: fmt.Sprintf("%05d%059d", cluster.names.Add(1), 0), NetNS: p.Path, IfName: "eth0", Args: [][2]string{
		{"IgnoreUnknown", "1"}, {"K8S_POD_NAMESPACE", set.Namespace}, {"K8S_POD_NAME", object.GetName()}, {"K8S_POD_UID", string(object.GetUID())},
	}}
	if w.mac != "" {
		p.attachment.Args = append(p.attachment.Args, [2]string{"MAC", w.mac})
	}
	if w.skipsDAD {
		p.Set(t, "0", "ipv6/conf/default/accept_dad")
	}
	var refusal error
	n.Do(t, func() error {
		printed, err := p.runtime.AddNetworkList(t.Context(), p.list, p.attachment)
		if refusal = err; err != nil {
			return nil
		}
		result, err := current.NewResultFromResult(printed)
		if err != nil {
			return err
		}
		for _, ip := range result.IPs {
			addr, _ := netipx.FromStdIP(ip.Address.IP)
			p.addrs = append(p.addrs, addr)
		}
		return nil
	})
	if refusal != nil {
		// The plugin vlan fails a DEL if its master is missing.
		if err := p.delete(); err != nil && !strings.Contains(err.Error(), `type="vlan" failed (delete): Link not found`) {
			t.Errorf("DEL after %v: %v", refusal, err)
		}
		return nil, refusal
	}
	if len(p.addrs) != 2 {
		t.Fatalf("the pod has the addresses %s, want one of each IP version", p.addrs)
	}
	serve(t, p.Namespace)
	return p, nil
}

// start starts the pod of a workload, which has to succeed at once.
func (n *node) start(w workload) *pod {
	n.t.Helper()
	return apitest.Must[*pod](n.t)(n.try(w))
}

// refuses fails the test unless the pod of a workload is refused with each of the words.
func (n *node) refuses(w workload, words ...string) {
	n.t.Helper()
	_, err := n.try(w)
	mustSay(n.t, err, words...)
}

func (p *pod) check() {
	t := p.node.t
	t.Helper()
	p.node.Do(t, func() error {
		if err := p.runtime.CheckNetworkList(t.Context(), p.list, p.attachment); err != nil {
			t.Errorf("CHECK: %v", err)
		}
		return nil
	})
}

func (p *pod) stop() {
	p.node.t.Helper()
	if err := p.delete(); err != nil {
		p.node.t.Fatal(err)
	}
	// The pod's namespace lasts as long as the test. Its end would delete the coordinator's veth pair.
	p.Do(p.node.t, func() error {
		if pair, err := netlink.LinkByName("veth0"); err == nil {
			return netlink.LinkDel(pair)
		}
		return nil
	})
}

func (p *pod) delete() (err error) {
	defer cluster.Remove("pods", p.key)
	p.node.Do(p.node.t, func() error {
		err = p.runtime.DelNetworkList(p.node.t.Context(), p.list, p.attachment)
		return nil
	})
	return err
}
