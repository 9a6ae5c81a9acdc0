package integration

import (
	"fmt"
	"net/netip"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/client-go/rest"

	"github.com/holdfast-ipam/holdfast/cni"
	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
)

// Many tests need only pods of the namespace default whose eth0 is in the network "net", and send each request once.

const namespace = "default"

// sceneWithNet returns a scene with default settings, a controller, the default pool wide, the IPv6 pool six, and the
// StatefulSet web.
func sceneWithNet(t *testing.T, server *rest.Config) *scene {
	r := emptyScene(t, server)
	r.surveyedPool("wide", v2beta1.IPPoolSpec{Subnet: "10.6.0.0/16", IPs: v2beta1.Ranges{"10.6.8.0-10.6.15.255"}, Default: true})
	r.surveyedPool("six", v2beta1.IPPoolSpec{Subnet: "fd00:6::/64", IPs: v2beta1.Ranges{"fd00:6::10-fd00:6::ffff"}})
	r.set(namespace, "web", 3)
	r.startController(r.controllerOptions(), r.settings)
	return r
}

// surveyedPool creates a pool for whose survey no pod waits.
func (r *scene) surveyedPool(name string, spec v2beta1.IPPoolSpec) {
	r.Helper()
	r.did(apitest.CreatePool(r.Context(), r.store.Kinds(), name, spec))
}

func (r *scene) netPod(on *sceneNode, name string, change ...func(*corev1.Pod)) *corev1.Pod {
	r.Helper()
	return r.pod(on, namespace, name, annotations{"v1.multus-cni.io/default-network": "kube-system/net"}, change...)
}

// withPools gives a pod the annotation that names its pools, unless the value is empty.
func withPools(value string) func(*corev1.Pod) {
	return func(pod *corev1.Pod) {
		if value != "" {
			pod.Annotations[selection.PoolAnnotation] = value
		}
	}
}

func ofPool(name string) func(*corev1.Pod) { return withPools(fmt.Sprintf(`{"ipv4":[%q]}`, name)) }

// inSandbox returns eth0 in one of several sandboxes of a pod.
func inSandbox(pod *corev1.Pod, container string) cni.Attachment {
	at := sandboxOf(pod, "eth0")
	at.ContainerID = container
	return at
}

// tryAdd sends an ADD, which it repeats only as the plugin does.
func (r *scene) tryAdd(on *sceneNode, pod *corev1.Pod, container string) (netip.Addr, error) {
	plugin := cni.Client{Socket: on.Socket, Patience: 20 * time.Second}
	result, err := plugin.Add(r.Context(), cni.AddRequest{Attachment: inSandbox(pod, container), Network: "net"})
	if err != nil {
		return netip.Addr{}, err
	}
	return result.Addresses[0].Prefix.Addr(), nil
}

func (r *scene) add(on *sceneNode, pod *corev1.Pod, container string) netip.Addr {
	r.Helper()
	addr, err := r.tryAdd(on, pod, container)
	if err != nil {
		r.Fatalf("ADD of %s on %s: %v", pod.Name, on.object.Name, err)
	}
	return addr
}

func (r *scene) del(on *sceneNode, pod *corev1.Pod, container string) {
	r.Helper()
	r.must(on.Del(r.Context(), cni.DelRequest{Attachment: inSandbox(pod, container)}))
}
