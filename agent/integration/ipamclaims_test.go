package integration

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/cni"
	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
	"github.com/holdfast-ipam/holdfast/internal/kube/ipamclaim"
	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
	"github.com/holdfast-ipam/holdfast/lease"
)

// claimCase has two nodes, and a pool of four addresses with the name of the case.
type claimCase struct {
	scene
	name     string
	one, two *sceneNode
}

func (r *scene) claims(one, two *sceneNode) {
	for i, test := range []struct {
		name string
		run  func(claimCase)
	}{
		{"AddressOfAClaimIsKeptBeforeAndAfterItsMachine", claimCase.keptWithoutMachine},
		{"MachineKeepsClaimAndLeaseWhenItsMigrationFails", claimCase.failedMigration},
		{"TwoInterfacesInOneNetworkHaveAClaimEach", claimCase.twoInterfaces},
		{"ClaimServesOnePlainPodAfterTheOther", claimCase.plainPods},
		{"ClaimSaysWhyItHasNoAddress", claimCase.refused},
	} {
		name := fmt.Sprintf("case%d", i)
		r.knownPool(name, fmt.Sprintf("10.4%d.0.0/24", i), one, two)
		r.Run(test.name, func(t *testing.T) {
			c := claimCase{*r, name, one, two}
			c.T = t
			test.run(c)
		})
	}
}

func (c claimCase) keptWithoutMachine() {
	const addr = "10.40.0.3/24"
	c.claim("lan", addr)
	c.pinned(addr, "case0.lan", "")
	pod := c.launcher(c.one, "a", nil, "lan")
	c.gets(c.one, pod, "lan", addr)
	c.says("lan", addr, pod.Name, "SuccessfulAllocation")
	c.pinned(addr, "case0", "one")
	c.ends(c.one, pod)
	c.pinned(addr, "case0.lan", "")
	c.must(c.store.Kube().IPAMClaims("default").Delete(c.Context(), "case0.lan", metav1.DeleteOptions{}))
	c.pinned(addr, "", "")
}

func (c claimCase) failedMigration() {
	const addr = "10.41.0.2/24"
	source := c.launcher(c.one, "a", map[string]string{selection.AddressesAnnotation: `{"lan": ["10.41.0.2"]}`}, "lan")
	c.fails(c.one, source, "lan", "the pod starts when the claim exists")
	c.claim("lan")
	c.gets(c.one, source, "lan", addr)
	c.says("lan", addr, source.Name, "SuccessfulAllocation")
	target := c.launcher(c.two, "b", map[string]string{"kubevirt.io/migrationJobName": "move"}, "lan")
	c.pinned(addr, "case1", "two") // before the ADD
	c.gets(c.two, target, "lan", addr)
	c.says("lan", addr, target.Name, "SuccessfulAllocation")
	c.hasEndpoint("case1", "two")
	c.ends(c.two, target)
	c.pinned(addr, "case1", "one")
	c.hasEndpoint("case1", "one")
	c.says("lan", addr, source.Name, "SuccessfulAllocation")
}

func (c claimCase) twoInterfaces() {
	c.claim("lan", "10.42.0.1/24")
	pod := c.launcher(c.one, "a", nil, "backup", "lan")
	c.fails(c.one, pod, "backup", "names the IPAMClaim of another interface")
	c.claim("backup", "10.42.0.4/24")
	c.gets(c.one, pod, "backup", "10.42.0.4/24")
	c.gets(c.one, pod, "lan", "10.42.0.1/24")
	c.says("backup", "10.42.0.4/24", pod.Name, "SuccessfulAllocation")
}

func (c claimCase) plainPods() {
	const addr = "10.43.0.4/24"
	c.claim("lan")
	first := c.create(c.plain(c.one, "a", map[string]string{selection.AddressesAnnotation: fmt.Sprintf(`{%q: [%q]}`, selection.KubeVirtInterfaceName("lan"), addr)}, "lan"))
	c.gets(c.one, first, "lan", addr)
	c.pinned(addr, "case3.lan", "one")
	c.ends(c.one, first)
	next := c.create(c.plain(c.two, "b", nil, "lan"))
	c.gets(c.two, next, "lan", addr)
	c.says("lan", addr, next.Name, "SuccessfulAllocation")
}

func (c claimCase) refused() {
	c.claim("lan", "192.0.2.7/24")
	pod := c.launcher(c.one, "a", nil, "lan")
	c.fails(c.one, pod, "lan", "status.ips of IPAMClaim case4.lan")
	c.says("lan", "192.0.2.7/24", "", "InternalError")
	c.name = "other"
	c.fails(c.one, pod, "lan", `is for network "case4" (spec.network), and interface `+selection.KubeVirtInterfaceName("lan")+` is in "other": remove the claim's finalizers and delete it`)
	c.name = "case4"
	c.must(c.store.Kube().IPAMClaims("default").Delete(c.Context(), "case4.lan", metav1.DeleteOptions{}))
	c.claim("lan", "10.44.0.2/24")
	c.gets(c.one, pod, "lan", "10.44.0.2/24")
}

// claim creates the claim of a network of the machine, as KubeVirt's ipam-extensions name it.
func (c claimCase) claim(network string, ips ...string) {
	c.Helper()
	client := c.store.Kube().IPAMClaims("default")
	claim, err := client.Create(c.Context(), &ipamclaim.IPAMClaim{
		Name: c.name + "." + network, Labels: map[string]string{"kubevirt.io/vm": c.name}, Spec: ipamclaim.Spec{Network: c.name},
	}, metav1.CreateOptions{})
	if c.must(err); len(ips) > 0 {
		claim.Status.IPs = ips
		_, err = client.UpdateStatus(c.Context(), claim, metav1.UpdateOptions{})
		c.must(err)
	}
}

// plain returns a pod with an interface for each network. All name the claim of the network lan.
func (c claimCase) plain(on *sceneNode, suffix string, annotations map[string]string, networks ...string) *corev1.Pod {
	var elements []string
	for _, n := range networks {
		elements = append(elements, fmt.Sprintf(`{"name": %q, "interface": %q, "ipam-claim-reference": "%[1]s.lan"}`, c.name, selection.KubeVirtInterfaceName(n)))
	}
	pod := &corev1.Pod{Name: c.name + "-" + suffix, Annotations: annotations, Spec: corev1.PodSpec{
		NodeName: on.object.Name, Containers: []corev1.Container{{Name: "c", Image: "nginx"}}, RestartPolicy: corev1.RestartPolicyNever,
	}}
	metav1.SetMetaDataAnnotation(&pod.ObjectMeta, "k8s.v1.cni.cncf.io/networks", "["+strings.Join(elements, ",")+"]")
	return pod
}

func (c claimCase) launcher(on *sceneNode, suffix string, annotations map[string]string, networks ...string) *corev1.Pod {
	pod := c.plain(on, suffix, annotations, networks...)
	pod.Labels = map[string]string{"kubevirt.io": "virt-launcher"}
	pod.OwnerReferences = []metav1.OwnerReference{{APIVersion: "kubevirt.io/v1", Kind: "VirtualMachineInstance", Name: c.name, UID: "instance", Controller: new(true)}}
	return c.create(pod)
}

func (c claimCase) create(pod *corev1.Pod) *corev1.Pod {
	pod, err := c.kube.CoreV1().Pods("default").Create(c.Context(), pod, metav1.CreateOptions{})
	c.must(err)
	return pod
}

func attachment(pod *corev1.Pod, network string) cni.Attachment {
	return cni.Attachment{ContainerID: "sandbox-of-" + pod.Name, Interface: selection.KubeVirtInterfaceName(network), Pod: cni.Pod{Namespace: "default", Name: pod.Name, UID: string(pod.UID)}}
}

func (c claimCase) ask(on *sceneNode, pod *corev1.Pod, network string) (*cni.AddResult, error) {
	return (&cni.Client{Socket: on.Socket}).Add(c.Context(), cni.AddRequest{Attachment: attachment(pod, network), Network: c.name, DefaultIPv4Pools: []string{c.name}})
}

// gets repeats an ADD that fails, as a kubelet does.
func (c claimCase) gets(on *sceneNode, pod *corev1.Pod, network, want string) {
	c.Helper()
	apitest.Eventually(c.T, func() string {
		got, err := c.ask(on, pod, network)
		if err != nil {
			return err.Error()
		}
		if got.Addresses[0].Prefix.String() != want || got.Machine != (len(pod.OwnerReferences) > 0) {
			c.Fatalf("%s gets %+v in network %s, want %s", pod.Name, got, network, want)
		}
		return ""
	})
}

func (c claimCase) fails(on *sceneNode, pod *corev1.Pod, network, words string) {
	c.Helper()
	if got, err := c.ask(on, pod, network); err == nil || !strings.Contains(err.Error(), words) {
		c.Fatalf("%s gets %+v, %v, want an error with %q", pod.Name, got, err, words)
	}
}

func (c claimCase) ends(on *sceneNode, pod *corev1.Pod) {
	at := attachment(pod, "lan")
	at.Pod = cni.Pod{} // or the address would be kept for another sandbox of this pod, which never ran
	c.must(on.Del(c.Context(), cni.DelRequest{Attachment: at}))
	c.deletePod(pod)
}

func (c claimCase) says(network, ips, pod, reason string) {
	c.Helper()
	apitest.Eventually(c.T, func() string {
		claim, err := c.store.Kube().IPAMClaims("default").Get(c.Context(), c.name+"."+network, metav1.GetOptions{})
		c.must(err)
		s := claim.Status
		if is := meta.FindStatusCondition(s.Conditions, ipamclaim.ConditionIPsAllocated); is == nil || is.Reason != reason || strings.Join(s.IPs, " ") != ips || s.OwnerPod.Name != pod {
			return fmt.Sprintf("the claim says %+v, want %s of pod %q and %s", s, ips, pod, reason)
		}
		return ""
	})
}

// pinned waits until an address is pinned to a name and leased to a node. Each is empty for none.
func (c claimCase) pinned(prefix, name, node string) {
	c.Helper()
	addr := netip.MustParsePrefix(prefix).Addr()
	apitest.Eventually(c.T, func() string {
		b, err := c.store.Block(c.Context(), lease.Name(lease.BlockOf(addr)))
		pin, _ := b.PinAt(addr)
		if lessee, _ := b.LesseeOf(addr); pin.Identity.Pod != name || lessee.Name != node {
			return fmt.Sprintf("%s is pinned to %q and leased to %q (%v), want %q and %q", addr, pin.Identity.Pod, lessee.Name, err, name, node)
		}
		return ""
	})
}
