package admission

import (
	"context"
	"encoding/json"
	"maps"
	"net/netip"
	"slices"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/rest"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/holder"
	"github.com/holdfast-ipam/holdfast/internal/identity"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/lease"
)

// Pins and endpoints outlast their pods by some seconds. This file tells a holder that is on its way out from one
// that stays. The answer only decides between a refusal and a warning: the controller and the agents release
// addresses by checks of their own.

// maxAfterRefusal is how many more addresses are looked into once a refusal is certain. The holders of the others
// count as staying, so that the refusal arrives before the API server stops waiting for it.
const maxAfterRefusal = 16

// user is a claim on an address. releasing is set if the controller has marked its pin for removal.
type user struct {
	holder.Claim
	releasing bool
}

// sift divides addresses into those that a holder keeps, and those that are about to be released. The holders of an
// address are in the order of their rank, and sift stops at the first one that counts rejects.
func (r records) sift(ctx context.Context, holders map[netip.Addr][]user, counts func(*holder.Claim) bool) (staying, leaving users) {
	staying, leaving = users{}, users{}
	in := inquiry{records: r, objects: map[string]reading{}}
	for _, addr := range slices.SortedFunc(maps.Keys(holders), netip.Addr.Compare) {
		if len(staying) > 0 {
			in.late++
		}
		for _, h := range holders[addr] {
			if !counts(&h.Claim) {
				break
			}
			if !h.releasing && (in.late > maxAfterRefusal || !in.leaves(ctx, &h.Claim)) {
				staying[addr] = h.Claim
				delete(leaving, addr)
				break
			}
			leaving[addr] = h.Claim
		}
	}
	return staying, leaving
}

// inquiry reads the objects behind the holders of one request by name, each of them once.
type inquiry struct {
	records
	objects map[string]reading
	// late counts the addresses since the first one whose holder stays.
	late int
}

// reading is a pointer to an object, or the error of its read.
type reading struct {
	object any
	err    error
}

// lookUp returns the object at a path, nil if there is none. known is false if the read has failed.
func lookUp[T any](ctx context.Context, in *inquiry, group, resource, namespace, name string) (object *T, known bool) {
	request := in.request(group)
	if namespace != "" {
		request = request.Namespace(namespace)
	}
	request = request.Resource(resource).Name(name)
	key := resource + "/" + namespace + "/" + name
	got, ok := in.objects[key]
	if !ok {
		got.object = new(T)
		got.err = in.read(ctx, request, got.object)
		in.objects[key] = got
	}
	if got.err != nil {
		return nil, apierrors.IsNotFound(got.err)
	}
	object, known = got.object.(*T)
	return object, known
}

// request returns a quorum read of a path in any API group.
func (r records) request(path ...string) *rest.Request {
	return r.kinds.IPPools().GetClient().Get().AbsPath(path...).SetHeader("Accept", "application/json")
}

func (records) read(ctx context.Context, request *rest.Request, into any) error {
	raw, err := request.DoRaw(ctx)
	if err != nil {
		return err
	}
	return json.Unmarshal(raw, into)
}

// leaves reports whether a holder loses its address without any further step of a user. A holder stays if one of
// its objects cannot be read.
func (in *inquiry) leaves(ctx context.Context, c *holder.Claim) bool {
	var ends bool
	switch {
	case c.Unknown != "":
		return false
	case c.By.Kind == lease.KindPod:
		pod, known := lookUp[corev1.Pod](ctx, in, "/api/v1", "pods", c.By.Namespace, c.By.Pod)
		ends = known && (pod == nil || identity.UID(pod) != c.PodUID || !cluster.GoesOn(pod))
	case c.By.Kind == identity.KindMachine:
		ends = in.machineEnds(ctx, c)
	case c.By.Kind == "":
		ends = in.nameEnds(ctx, c)
	default: // a node, an external host, or a kind of a later release
		return false
	}
	if ends {
		return true
	}
	namespace, _ := lookUp[metav1.PartialObjectMetadata](ctx, in, "/api/v1", "namespaces", "", c.By.Namespace)
	return namespace != nil && namespace.DeletionTimestamp != nil
}

// machineEnds reports whether a virtual machine and its instance are gone or being deleted.
func (in *inquiry) machineEnds(ctx context.Context, c *holder.Claim) bool {
	for _, resource := range []string{"virtualmachines", "virtualmachineinstances"} {
		object, known := lookUp[metav1.PartialObjectMetadata](ctx, in, "/apis/"+identity.KubeVirtGroup+"/v1", resource, c.By.Namespace, c.By.Pod)
		if !known || object != nil && object.DeletionTimestamp == nil {
			return false
		}
	}
	return true
}

// nameEnds reports whether an address that is kept for the name of a pod is neither wanted nor retained any more.
func (in *inquiry) nameEnds(ctx context.Context, c *holder.Claim) bool {
	var set *appsv1.StatefulSet
	name, ordinal, ordered := identity.SplitPodName(c.By.Pod)
	if ordered {
		var known bool
		if set, known = lookUp[appsv1.StatefulSet](ctx, in, "/apis/apps/v1", "statefulsets", c.By.Namespace, name); !known {
			return false
		}
	}
	wanted := set != nil && set.DeletionTimestamp == nil && identity.WindowOf(set).Wants(ordinal)
	if wanted && !renumbers(set, ordinal, c) {
		return false
	}
	pod, known := lookUp[corev1.Pod](ctx, in, "/api/v1", "pods", c.By.Namespace, c.By.Pod)
	if !known {
		return false
	}
	runs := pod != nil && cluster.GoesOn(pod)
	if wanted {
		return !runs || rolls(set)
	}
	if runs && !goesWith(pod, set) {
		return false
	}
	return !in.retained(ctx, c, set)
}

// renumbers reports whether the next pod of an ordinal asks for another static address instead of the claimed one.
func renumbers(set *appsv1.StatefulSet, ordinal int32, c *holder.Claim) bool {
	asked, _ := askedOf(set.Spec.Template.Annotations, &set.Spec.Template.Spec, func(i, _ int) bool { return i == int(ordinal) })
	for addr, ifname := range asked {
		if ifname == c.By.Interface && addr.Is4() == c.Addr.Is4() {
			return addr != c.Addr
		}
	}
	return false
}

// rolls reports whether a StatefulSet replaces all its pods after a change of its template.
func rolls(set *appsv1.StatefulSet) bool {
	s := set.Spec.UpdateStrategy
	return s.Type != appsv1.OnDeleteStatefulSetStrategyType && (s.RollingUpdate == nil || s.RollingUpdate.Partition == nil || *s.RollingUpdate.Partition == 0)
}

// goesWith reports whether Kubernetes deletes a pod that its StatefulSet does not want. set is nil if it is gone. An
// orphan runs on.
func goesWith(pod *corev1.Pod, set *appsv1.StatefulSet) bool {
	owner := metav1.GetControllerOf(pod)
	return owner != nil && owner.Kind == "StatefulSet" && owner.APIVersion == appsv1.SchemeGroupVersion.String() &&
		(set == nil || !slices.Contains(set.Finalizers, metav1.FinalizerOrphanDependents))
}

// retained reports whether an address outlasts its pod, by the policy of a StatefulSet or because its endpoint ends with
// another owner. set is nil if there is none.
func (in *inquiry) retained(ctx context.Context, c *holder.Claim, set *appsv1.StatefulSet) bool {
	stored, known := lookUp[v2beta1.SpiderEndpoint](ctx, in, "/apis/"+v2beta1.GroupVersion().String(), "spiderendpoints", c.By.Namespace, c.By.Pod)
	if stored == nil || stored.DeletionTimestamp != nil {
		return !known
	}
	e := holder.NewEndpoint(stored)
	if e.Err != nil {
		return true
	}
	var policy identity.Retention
	if set != nil {
		if policy = identity.RetentionOf(set); set.DeletionTimestamp != nil {
			policy = policy.Deleted()
		}
	}
	return e.Has(c.By.Interface, c.Addr) && (e.Record.EndsWith != lease.Reference{} || policy.Keeps(e.Record.RetainedAfter))
}
