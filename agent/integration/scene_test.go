package integration

import (
	"fmt"
	"log/slog"
	"net/netip"
	"os"
	"slices"
	"sync"
	"testing"
	"time"

	nadv1 "github.com/k8snetworkplumbingwg/network-attachment-definition-client/pkg/apis/k8s.cni.cncf.io/v1"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"
	"k8s.io/klog/v2"

	"github.com/holdfast-ipam/holdfast/cni"
	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/daemon"
	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
	"github.com/holdfast-ipam/holdfast/internal/kube/ipamclaim"
	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
	"github.com/holdfast-ipam/holdfast/lease"
)

// scenesAtOnce is how many scenes play at the same time, each on its own API server. They mostly wait for the periods
// of the programs.
const scenesAtOnce = 4

// servers have the chart's rights and admission policies, and the kinds of other projects.
var servers = apitest.Servers{Prepare: func(t testing.TB, config *rest.Config) {
	installOtherKinds(t, config)
	apitest.Grant(t, config, "")
}}

func TestMain(m *testing.M) {
	klog.SetSlogLogger(slog.New(slog.DiscardHandler)) // Requests fail on purpose here.
	os.Exit(servers.Main(m))
}

// play is a claim, and the scene that shows it.
type play struct {
	claim string
	run   func(*scene)
}

// TestPromisesHold runs whole agents and a whole controller with the chart's rights and admission policies. The
// scenes play kubelet, runtime and Multus.
func TestPromisesHold(t *testing.T) {
	needsWholeAgents(t)
	var playing sync.WaitGroup
	defer playing.Wait()
	turns := make(chan struct{}, scenesAtOnce)
	for _, p := range slices.Concat(uniquePlays(), startingPlays(), keepingPlays(), networkPlays(), machinePlays(), endpointPlays()) {
		turns <- struct{}{}
		playing.Go(func() { // t.Parallel would play only as many as there are cores
			defer func() { <-turns }()
			t.Run(p.claim, func(t *testing.T) { p.run(newScene(t, servers.Config(t))) })
		})
	}
}

func installOtherKinds(t testing.TB, config *rest.Config) {
	apitest.InstallKind(t, config, []byte(apitest.IPAMClaims))
	apitest.InstallNetworks(t, config)
	for _, kind := range []string{"VirtualMachine", "VirtualMachineInstance"} {
		apitest.InstallAnyKind(t, config, identity.KubeVirtGroup, kind)
	}
}

// scene has an API server of its own.
type scene struct {
	*testing.T
	config *rest.Config
	kube   kubernetes.Interface
	store  *cluster.Client
	// tenant and victim are its namespaces.
	tenant, victim string
	// settings configure the agents that start from now on.
	settings daemon.Config
	// used has the rights that its agents have used, as "verb resource".
	used *sync.Map
	// witness fails if the API server forbids a request of an agent that starts from now on.
	witness testing.TB
}

// emptyScene returns a scene in which no program runs yet, on an API server that has the chart's rights.
func emptyScene(t *testing.T, server *rest.Config) *scene {
	r := &scene{T: t, config: server, tenant: "tenant", victim: "victim", settings: daemon.DefaultConfig(), used: &sync.Map{}, witness: t}
	config := cluster.NewRESTConfig(server, "holdfast-test")
	config.QPS = -1
	r.kube = apitest.Must[*kubernetes.Clientset](t)(kubernetes.NewForConfig(config))
	r.store = apitest.Must[*cluster.Client](t)(cluster.New(config, nil))
	return r
}

// newScene returns a scene with its namespaces and a controller, in which cool-down and hold-down are short.
func newScene(t *testing.T, server *rest.Config) *scene {
	r := emptyScene(t, server)
	r.settings.CoolDown.Duration = 100 * time.Millisecond
	for _, name := range []string{r.tenant, r.victim} {
		r.did(r.kube.CoreV1().Namespaces().Create(t.Context(), &corev1.Namespace{Name: name}, metav1.CreateOptions{}))
	}
	settings := daemon.DefaultConfig()
	settings.HoldDown.Duration = time.Second // A scene ends an agent before it deletes the Node.
	r.startController(r.controllerOptions(), settings)
	return r
}

// needsWholeAgents begins a test that plays a scene beside the others.
func needsWholeAgents(t *testing.T) {
	if testing.Short() {
		t.Skip("short mode leaves whole agents out")
	}
	t.Parallel()
}

// addr returns an address in one of the scene's subnets, which have 256 addresses each.
func (r *scene) addr(subnet, host byte) netip.Addr {
	return netip.AddrFrom4([4]byte{10, 100, subnet, host})
}

func (r *scene) must(err error) {
	r.Helper()
	if err != nil {
		r.Fatal(err)
	}
}

// did is must for a request whose answer is not needed.
func (r *scene) did(_ any, err error) {
	r.Helper()
	r.must(err)
}

func (r *scene) await(claim string, holds func() bool) {
	r.Helper()
	apitest.Eventually(r.T, func() string {
		if holds() {
			return ""
		}
		return "not true: " + claim
	})
}

// catchUp returns when an agent knows of all earlier changes of pools and of its pods: it has served a later pod from a
// later pool.
func (r *scene) catchUp(on *sceneNode) {
	r.Helper()
	pool := r.pool("latest", r.addr(255, 1), 1)
	r.gets(on, r.pod(on, r.victim, "latest", nil), "eth0", pool)
}

// createPool creates a pool, waits for its survey, and returns its name.
func (r *scene) createPool(name string, spec v2beta1.IPPoolSpec) string {
	r.Helper()
	r.did(r.store.Kinds().IPPools().Create(r.Context(), &v2beta1.SpiderIPPool{Name: name, Spec: spec}, metav1.CreateOptions{}))
	r.surveyed(name)
	return name
}

// pool is createPool for some addresses in a row, and for some namespaces or for all.
func (r *scene) pool(name string, first netip.Addr, size int, namespaces ...string) string {
	r.Helper()
	last := first
	for range size - 1 {
		last = last.Next()
	}
	return r.createPool(name, v2beta1.IPPoolSpec{
		Subnet: netip.PrefixFrom(first, first.BitLen()-8).Masked().String(), IPs: v2beta1.Ranges{first.String() + "-" + last.String()}, NamespaceName: namespaces,
	})
}

func (r *scene) awaitPool(name, claim string, holds func(*v2beta1.SpiderIPPool) bool) {
	r.Helper()
	r.await("pool "+name+" "+claim, func() bool {
		p, err := r.store.Kinds().IPPools().Get(r.Context(), name, metav1.GetOptions{})
		return err == nil && holds(p)
	})
}

func (r *scene) surveyed(pool string) {
	r.Helper()
	r.awaitPool(pool, "is surveyed", func(p *v2beta1.SpiderIPPool) bool {
		c := meta.FindStatusCondition(p.Status.Conditions, v2beta1.ConditionSurveyed)
		return c != nil && c.ObservedGeneration == p.Generation
	})
}

func (r *scene) patchPool(name string, kind types.PatchType, patch string) {
	r.Helper()
	r.did(r.store.Kinds().IPPools().Patch(r.Context(), name, kind, []byte(patch), metav1.PatchOptions{}))
}

func (r *scene) set(namespace, name string, replicas int32) {
	r.Helper()
	labels := map[string]string{"app": name}
	r.did(r.kube.AppsV1().StatefulSets(namespace).Create(r.Context(), &appsv1.StatefulSet{Name: name, Spec: appsv1.StatefulSetSpec{
		Replicas: &replicas, Selector: &metav1.LabelSelector{MatchLabels: labels},
		Template: corev1.PodTemplateSpec{ObjectMeta: metav1.ObjectMeta{Labels: labels}, Spec: corev1.PodSpec{Containers: []corev1.Container{{Name: "c", Image: "nginx"}}}},
	}}, metav1.CreateOptions{}))
}

func (r *scene) machine(namespace, name string) {
	r.Helper()
	r.did(r.kube.Discovery().RESTClient().Post().AbsPath("/apis/kubevirt.io/v1/namespaces", namespace, "virtualmachines").SetHeader("Content-Type", "application/json").
		Body(fmt.Appendf(nil, `{"apiVersion":"kubevirt.io/v1","kind":"VirtualMachine","metadata":{"name":%q}}`, name)).DoRaw(r.Context()))
}

// ofSet makes a pod one of the StatefulSet of its name.
func ofSet(pod *corev1.Pod) {
	set, _, _ := identity.SplitStatefulSetPodName(pod.Name)
	pod.OwnerReferences = []metav1.OwnerReference{{APIVersion: "apps/v1", Kind: "StatefulSet", Name: set, UID: "set", Controller: new(true)}}
}

// ofMachine gives a pod KubeVirt's label and owner.
func ofMachine(machine string) func(*corev1.Pod) {
	return func(pod *corev1.Pod) {
		pod.Labels = map[string]string{"kubevirt.io": "virt-launcher"}
		pod.OwnerReferences = []metav1.OwnerReference{{APIVersion: "kubevirt.io/v1", Kind: "VirtualMachineInstance", Name: machine, UID: "instance", Controller: new(true)}}
	}
}

type annotations = map[string]string

// pod creates a pod. With nil it is on no node.
func (r *scene) pod(on *sceneNode, namespace, name string, with annotations, change ...func(*corev1.Pod)) *corev1.Pod {
	r.Helper()
	pod := &corev1.Pod{Name: name, Annotations: with, Spec: corev1.PodSpec{Containers: []corev1.Container{{Name: "c", Image: "nginx"}}}}
	if on != nil {
		pod.Spec.NodeName = on.object.Name
	}
	for _, f := range change {
		f(pod)
	}
	pod, err := r.kube.CoreV1().Pods(namespace).Create(r.Context(), pod, metav1.CreateOptions{})
	r.must(err)
	return pod
}

func (r *scene) patchPod(pod *corev1.Pod, patch string, subresources ...string) {
	r.Helper()
	r.did(r.kube.CoreV1().Pods(pod.Namespace).Patch(r.Context(), pod.Name, types.MergePatchType, []byte(patch), metav1.PatchOptions{}, subresources...))
}

// ofAnotherIPAM returns an address that is in no pool.
func (r *scene) ofAnotherIPAM() netip.Addr { return r.addr(254, 1) }

// runs writes the status of a pod that runs with an address.
func (r *scene) runs(pod *corev1.Pod, addr netip.Addr) {
	r.Helper()
	r.patchPod(pod, fmt.Sprintf(`{"status":{"phase":"Running","podIP":%q,"podIPs":[{"ip":%[1]q}]}}`, addr), "status")
}

func sandboxOf(pod *corev1.Pod, ifname string) cni.Attachment {
	return cni.Attachment{ContainerID: "sandbox-of-" + string(pod.UID), Interface: ifname, Pod: cni.Pod{Namespace: pod.Namespace, Name: pod.Name, UID: string(pod.UID)}}
}

// inLAN returns an ADD in the network lan, with the given default pools.
func inLAN(pod *corev1.Pod, ifname string, pools ...string) cni.AddRequest {
	return cni.AddRequest{Attachment: sandboxOf(pod, ifname), Network: "lan", DefaultIPv4Pools: pools}
}

// answer repeats an ADD that fails, as a kubelet does, and returns the first address.
func (r *scene) answer(on *sceneNode, q cni.AddRequest) (addr netip.Addr) {
	r.Helper()
	apitest.Eventually(r.T, func() string {
		got, err := on.Add(r.Context(), q)
		if err != nil {
			return fmt.Sprintf("%s of %s gets no address: %v", q.Interface, q.Pod.Name, err)
		}
		addr = got.Addresses[0].Prefix.Addr()
		return ""
	})
	return addr
}

// gets is answer in the network lan.
func (r *scene) gets(on *sceneNode, pod *corev1.Pod, ifname string, pools ...string) netip.Addr {
	r.Helper()
	return r.answer(on, inLAN(pod, ifname, pools...))
}

// ends sends the DELs for some interfaces of a pod, and deletes it.
func (r *scene) ends(on *sceneNode, pod *corev1.Pod, interfaces ...string) {
	r.Helper()
	for _, ifname := range interfaces {
		at := sandboxOf(pod, ifname)
		at.Pod = cni.Pod{} // or the address would be kept for another sandbox
		r.must(on.Del(r.Context(), cni.DelRequest{Attachment: at}))
	}
	r.deletePod(pod)
}

// deletePod deletes a pod by force.
func (r *scene) deletePod(pod *corev1.Pod) {
	r.Helper()
	r.must(r.kube.CoreV1().Pods(pod.Namespace).Delete(r.Context(), pod.Name, *metav1.NewDeleteOptions(0)))
}

// claim creates an IPAMClaim with an address in its status.
func (r *scene) claim(namespace, name, network string, addr netip.Addr) {
	r.Helper()
	client := r.store.Kube().IPAMClaims(namespace)
	claim, err := client.Create(r.Context(), &ipamclaim.IPAMClaim{Name: name, Spec: ipamclaim.Spec{Network: network}}, metav1.CreateOptions{})
	r.must(err)
	claim.Status.IPs = []string{addr.String() + "/24"}
	r.did(client.UpdateStatus(r.Context(), claim, metav1.UpdateOptions{}))
}

func withClaim(claim string) annotations {
	return annotations{nadv1.NetworkAttachmentAnnot: fmt.Sprintf(`[{"name":"lan","ipam-claim-reference":%q}]`, claim)}
}

func (r *scene) block(addr netip.Addr) *lease.Block {
	r.Helper()
	b, err := r.store.Block(r.Context(), lease.Name(lease.BlockOf(addr)))
	r.must(cluster.IgnoreNotFound(err))
	return &b
}

// pin returns the name that an address is pinned to, empty for none.
func (r *scene) pin(addr netip.Addr) string {
	r.Helper()
	pin, _ := r.block(addr).PinAt(addr)
	return pin.Identity.Pod
}

// lessee returns the name of the node that leases an address, empty for none.
func (r *scene) lessee(addr netip.Addr) string {
	r.Helper()
	n, _ := r.block(addr).LesseeOf(addr)
	return n.Name
}

func (r *scene) wantPin(addr netip.Addr, name string) {
	r.Helper()
	if got := r.pin(addr); got != name {
		r.Fatalf("%s is pinned to %q, want %q", addr, got, name)
	}
}

func (r *scene) awaitPin(addr netip.Addr, name string) {
	r.Helper()
	r.await(fmt.Sprintf("%s is pinned to %q", addr, name), func() bool { return r.pin(addr) == name })
}

func (r *scene) awaitLessee(addr netip.Addr, n *sceneNode) {
	r.Helper()
	r.await(fmt.Sprintf("%s leases %s", n.object.Name, addr), func() bool { return r.lessee(addr) == n.object.Name })
}
