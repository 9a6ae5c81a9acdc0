package poolstatus

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/base/bounded"
	"github.com/holdfast-ipam/holdfast/internal/ipam/forecast"
	"github.com/holdfast-ipam/holdfast/internal/ipam/holder"
	"github.com/holdfast-ipam/holdfast/internal/kube/ipblock"
	"github.com/holdfast-ipam/holdfast/internal/testing/boundedtest"
	"github.com/holdfast-ipam/holdfast/lease"
)

const annotationPool, annotationNetworks = "ipam.spidernet.io/ippool", "k8s.v1.cni.cncf.io/networks"

func podWith(annotations map[string]string) corev1.Pod {
	pod := corev1.Pod{}
	pod.Name, pod.Namespace, pod.Annotations, pod.Spec.NodeName = "web-0", "shop", annotations, "worker"
	return pod
}

func clusterOf(t *testing.T) *waitingPodCounter {
	t.Helper()
	network := func(name, text string) forecast.Network {
		n, err := forecast.ParseNetwork(name, text)
		if err != nil {
			t.Fatal(err)
		}
		return n
	}
	worker := corev1.Node{Name: "worker", Labels: map[string]string{"rack": "a"}}
	c := &waitingPodCounter{
		Settings: forecast.DefaultSettings(), Pools: forecast.PoolsByName{},
		Networks: map[string]forecast.Network{
			"shop/lan":   network("shop/lan", `{"plugins":[{"type":"macvlan","ipam":{"type":"spiderpool","default_ipv4_ippool":["of-net"]}}]}`),
			"shop/other": network("shop/other", `{"type":"macvlan","ipam":{"type":"static"}}`),
			"shop/gone":  {Name: "shop/gone", Missing: true},
		},
		node:      func(string) (*corev1.Node, bool) { return &worker, true },
		exhausted: map[string]bool{"full": true, "also-full": true, "default": true, "of-net": true, "six": true},
		endpoint:  func(string) (*holder.Endpoint, bool) { return nil, false },
	}
	for name, subnet := range map[string]string{
		"full": "10.1.0.0/16", "also-full": "10.2.0.0/16", "left": "10.3.0.0/16", "default": "10.4.0.0/16", "of-net": "10.5.0.0/16", "six": "fd00::/64",
	} {
		c.Pools.(forecast.PoolsByName)[name] = &v2beta1.SpiderIPPool{Name: name, Spec: v2beta1.IPPoolSpec{Subnet: subnet, Default: name == "default"}}
	}
	c.Pools.(forecast.PoolsByName)["of-rack-a"] = &v2beta1.SpiderIPPool{
		Name: "of-rack-a",
		Spec: v2beta1.IPPoolSpec{Subnet: "10.6.0.0/16", NodeAffinity: &metav1.LabelSelector{MatchLabels: worker.Labels}},
	}
	c.exhausted["of-rack-a"] = true
	return c
}

func TestPodWaitsForEachPoolThatItMayUseIfNoneHasAnAddress(t *testing.T) {
	c := clusterOf(t)
	for name, test := range map[string]struct {
		annotations map[string]string
		want        map[string]int64
	}{
		"named pools":                   {map[string]string{annotationPool: `{"ipv4":["full","also-full"]}`}, map[string]int64{"full": 1, "also-full": 1}},
		"one named pool has addresses":  {map[string]string{annotationPool: `{"ipv4":["full","left"]}`}, map[string]int64{}},
		"both IP versions":              {map[string]string{annotationPool: `{"ipv4":["full"],"ipv6":["six"]}`}, map[string]int64{"full": 1, "six": 1}},
		"one IP version has addresses":  {map[string]string{annotationPool: `{"ipv4":["left"],"ipv6":["six"]}`}, map[string]int64{"six": 1}},
		"a pool for the pod's node":     {map[string]string{annotationPool: `{"ipv4":["of-rack-a"]}`}, map[string]int64{"of-rack-a": 1}},
		"the default pool":              {nil, map[string]int64{"default": 1}},
		"the pool of a network":         {map[string]string{annotationNetworks: "lan"}, map[string]int64{"default": 1, "of-net": 1}},
		"a network of another IPAM":     {map[string]string{annotationNetworks: "other"}, map[string]int64{"default": 1}},
		"a network that does not exist": {map[string]string{annotationNetworks: "gone"}, map[string]int64{"default": 1}},
		"a pool that does not exist":    {map[string]string{annotationPool: `{"ipv4":["none"]}`}, map[string]int64{}},
	} {
		if diff := cmp.Diff(test.want, c.countWaitingPodsByPool([]corev1.Pod{podWith(test.annotations)})); diff != "" {
			t.Errorf("%s (-want +got):\n%s", name, diff)
		}
	}
}

func TestPodThatKeepsAnAddressWaitsForNoOther(t *testing.T) {
	c := clusterOf(t)
	kept := endpointOf("web-0", "u0", "1", v2beta1.EndpointInterface{Interface: "eth0", IPv4: "10.1.0.1/16"})
	c.endpoint = func(key string) (*holder.Endpoint, bool) { return kept, key == "shop/web-0" }
	pod := podWith(map[string]string{annotationPool: `{"ipv4":["full"],"ipv6":["six"]}`})
	addr := kept.Record.Addresses[0].Addr
	b, _ := lease.NewBlock(lease.BlockOf(addr))
	c.block = func(string) (*ipblock.Object, bool) { return &ipblock.Object{Block: b}, true }
	if c.hasAddress(&pod, "eth0", 4) {
		t.Error("an address without a pin counts")
	}
	b.Hold(addr, lease.Identity{Namespace: "shop", Pod: "web-0", Interface: "eth0"})
	if diff := cmp.Diff(map[string]int64{"six": 1}, c.countWaitingPodsByPool([]corev1.Pod{pod})); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
}

func TestPodLacksASandboxSomeTimeAfterItsKubeletBegan(t *testing.T) {
	now := time.Unix(1000, 0)
	since := func(age time.Duration, change func(*corev1.Pod)) *corev1.Pod {
		pod := podWith(nil)
		pod.Status.StartTime = &metav1.Time{Time: now.Add(-age)}
		change(&pod)
		return &pod
	}
	for name, test := range map[string]struct {
		pod  *corev1.Pod
		want bool
	}{
		"for a minute":                {since(time.Minute, func(*corev1.Pod) {}), true},
		"for a second":                {since(time.Second, func(*corev1.Pod) {}), false},
		"not seen by its kubelet":     {since(0, func(p *corev1.Pod) { p.Status.StartTime = nil }), false},
		"with an address":             {since(time.Minute, func(p *corev1.Pod) { p.Status.PodIP = "10.1.0.1" }), false},
		"in the network of its node":  {since(time.Minute, func(p *corev1.Pod) { p.Spec.HostNetwork = true }), false},
		"deleted before it was there": {since(time.Minute, func(p *corev1.Pod) { p.DeletionTimestamp = &metav1.Time{Time: now} }), false},
	} {
		if got := lacksSandbox(test.pod, now); got != test.want {
			t.Errorf("%s: it lacks a sandbox: %v, want %v", name, got, test.want)
		}
	}
}

// countWaitingPodsByPool begins a new count.
func (c *waitingPodCounter) countWaitingPodsByPool(pods []corev1.Pod) map[string]int64 {
	c.waiting, c.shares = map[string]int64{}, map[string]namespaceShare{}
	for i := range pods {
		c.count(&pods[i])
	}
	return c.waiting
}

func TestNetworksOfAWaitingPodAreDecodedOnce(t *testing.T) {
	for networks, want := range map[int]int64{bounded.Interfaces: 1, 65_000: 0} {
		c, pod := clusterOf(t), podWith(map[string]string{annotationNetworks: "lan" + strings.Repeat(",lan", networks-1)})
		boundedtest.AllocatesAtMost(t, 2<<20, func() {
			if got := c.countWaitingPodsByPool([]corev1.Pod{pod})["of-net"]; got != want {
				t.Errorf("a pod with %d networks counts %d times, want %d", networks, got, want)
			}
		})
	}
}

func TestNamespaceThatHasUsedUpItsShareHidesNoPodOfAnother(t *testing.T) {
	c, reads := clusterOf(t), 0
	c.network = func(name string) forecast.Network {
		reads++
		return forecast.Network{Name: name, IPv4: []string{"of-net"}}
	}
	var pods []corev1.Pod
	for i := range 1000 {
		pods = append(pods, podWith(map[string]string{annotationNetworks: fmt.Sprint("shared/lan-", i)}))
	}
	pods[999].Namespace = "office"
	const want = bounded.NetworkReads + 1
	if got := c.countWaitingPodsByPool(pods)["of-net"]; got != want || reads != want {
		t.Errorf("%d pods are counted after %d reads, want %d of each", got, reads, want)
	}
	c.shares["shop"] = namespaceShare{work: 2 * bounded.WorkTime}
	if c.count(&pods[0]); c.waiting["of-net"] != want {
		t.Error("a namespace is served beyond its time")
	}
}
