package apitest

import (
	"context"
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"golang.org/x/sync/errgroup"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/rest"

	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
	"github.com/holdfast-ipam/holdfast/internal/kube/ipamclaim"
	"github.com/holdfast-ipam/holdfast/lease"
)

// Fleet creates virtual machines and other objects in the namespace default, with one request for each.
type Fleet struct {
	*cluster.Client
	// size is the number of machines that Grow has created.
	size int
}

// NewFleet installs KubeVirt's kinds and IPAMClaim. The status of an IPAMClaim is not a subresource here, so
// it is created with the object.
func NewFleet(t testing.TB, config *rest.Config) *Fleet {
	t.Helper()
	InstallKind(t, config, []byte(strings.Replace(IPAMClaims, "subresources: {status: {}}", "", 1)))
	InstallAnyKind(t, config, identity.KubeVirtGroup, identity.KindMachine)
	InstallAnyKind(t, config, identity.KubeVirtGroup, "VirtualMachine")
	return &Fleet{Client: Must[*cluster.Client](t)(cluster.New(config, nil))}
}

// InstallAnyKind has the API server serve version v1 of a kind whose objects may have any fields.
func InstallAnyKind(t testing.TB, config *rest.Config, group, kind string) {
	t.Helper()
	InstallKind(t, config, fmt.Appendf(nil, `
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: %[3]ss.%[1]s}
spec:
  group: %[1]s
  scope: Namespaced
  names: {plural: %[3]ss, kind: %[2]s}
  versions:
    - {name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}}
`, group, kind, strings.ToLower(kind)))
}

// Object creates an object of a kind of [InstallAnyKind]. spec is JSON.
func (f *Fleet) Object(ctx context.Context, group, kind, name, spec string) error {
	body := fmt.Appendf(nil, `{"apiVersion":"%s/v1","kind":%q,"metadata":{"name":%q},"spec":%s}`, group, kind, name, spec)
	return f.Kube().REST().Post().AbsPath("/apis", group, "v1/namespaces/default", strings.ToLower(kind)+"s").
		SetHeader("Content-Type", "application/json").SetHeader("Accept", "application/json").Body(body).Do(ctx).Error()
}

// Pod creates a pod on the node "node".
func (f *Fleet) Pod(ctx context.Context, meta metav1.ObjectMeta) (*corev1.Pod, error) {
	return f.Kube().Pods(metav1.NamespaceDefault).Create(ctx, &corev1.Pod{
		ObjectMeta: meta, Spec: corev1.PodSpec{NodeName: "node", Containers: []corev1.Container{{Name: "main", Image: "none"}}},
	}, metav1.CreateOptions{})
}

// Machine creates a VirtualMachineInstance and its pod.
func (f *Fleet) Machine(ctx context.Context, name string) (lease.Bearer, error) {
	if err := f.Object(ctx, identity.KubeVirtGroup, identity.KindMachine, name, "{}"); err != nil {
		return lease.Bearer{}, err
	}
	return f.Launcher(ctx, name)
}

// Launcher creates the pod of a machine.
func (f *Fleet) Launcher(ctx context.Context, machine string) (lease.Bearer, error) {
	label, value, _ := strings.Cut(identity.LauncherSelector, "=")
	pod, err := f.Pod(ctx, metav1.ObjectMeta{
		Name: "virt-launcher-" + machine, Labels: map[string]string{label: value},
		OwnerReferences: []metav1.OwnerReference{{APIVersion: identity.KubeVirtGroup + "/v1", Kind: identity.KindMachine, Name: machine, UID: "uid", Controller: new(true)}},
	})
	if err != nil {
		return lease.Bearer{}, err
	}
	return lease.Bearer{Name: pod.Name, UID: string(pod.UID)}, nil
}

// Claim creates an IPAMClaim that names an address.
func (f *Fleet) Claim(ctx context.Context, name string, addr netip.Addr) error {
	_, err := f.Kube().IPAMClaims(metav1.NamespaceDefault).Create(ctx, &ipamclaim.IPAMClaim{
		Name: name, Status: ipamclaim.Status{IPs: []string{addr.String() + "/16"}},
	}, metav1.CreateOptions{})
	return err
}

// Grow adds machines until there are size, a multiple of 16. Each has a pod, an IPAMClaim, and a pinned
// address of 10.90.0.0/16. To save time, only the first one of each block has its VirtualMachineInstance and
// its endpoint: a list of these grows too.
func (f *Fleet) Grow(t testing.TB, size int) {
	t.Helper()
	group, ctx := errgroup.WithContext(t.Context())
	group.SetLimit(32)
	for ; f.size < size; f.size += lease.Size {
		first := f.size
		group.Go(func() error { return f.fill(ctx, first) })
	}
	if err := group.Wait(); err != nil {
		t.Fatal(err)
	}
}

// fill creates the machines of one block.
func (f *Fleet) fill(ctx context.Context, first int) error {
	b, err := lease.NewBlock(lease.BlockOf(netip.AddrFrom4([4]byte{10, 90, byte(1 + first/256), byte(first)})))
	if err != nil {
		return err
	}
	b.Claim(lease.Node{Name: "node", UID: "node"}, 1<<lease.Size-1)
	for i := range lease.Size {
		name := fmt.Sprintf("fleet-%d", first+i)
		create := f.Launcher
		if i == 0 {
			create = f.Machine
		}
		pod, err := create(ctx, name)
		if err == nil {
			err = f.Claim(ctx, name, b.Addr(i))
		}
		e := lease.Endpoint{
			Namespace: metav1.NamespaceDefault, Pod: name, PodUID: pod.UID, Node: "node", Sticky: true, OwnerKind: identity.KindMachine,
			Addresses: []lease.EndpointAddress{{Interface: cluster.FirstInterface, Addr: b.Addr(i)}},
		}
		if err == nil && i == 0 {
			_, err = f.PutEndpoint(ctx, e)
		}
		if err != nil {
			return fmt.Errorf("create machine %s: %w", name, err)
		}
		b.Pins = append(b.Pins, lease.Pin{Addr: b.Addr(i), Identity: identity.OfEndpoint(&e, cluster.FirstInterface), Bearers: lease.BearersOf(pod)})
	}
	_, err = f.PutBlock(ctx, b)
	return err
}
