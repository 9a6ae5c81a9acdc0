package admission

import (
	"context"
	"maps"
	"net/netip"
	"slices"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/rest"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/base/bounded"
	"github.com/holdfast-ipam/holdfast/internal/ipam/holder"
	"github.com/holdfast-ipam/holdfast/internal/ipam/keep"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
	"github.com/holdfast-ipam/holdfast/lease"
)

// The records of a pod's address, its pin and its SpiderEndpoint, outlive the pod by a few seconds. This file
// finds out whether the holder of an address is about to release it. The answer only decides whether the
// webhook rejects a request or warns. The controller and the agents make their own checks before they release
// an address.

// maxAddressChecksAfterRejection limits the work on a request that is already sure to be rejected. Only this many
// further addresses are checked for an imminent release, and all others count as in use. So the rejection
// arrives before the API server times out.
const maxAddressChecksAfterRejection = 16

// addressHolder is a record that says who has an address, such as a pod or a virtual machine. releasing is
// set if the record is a pin that the controller has marked for removal.
type addressHolder struct {
	holder.Evidence
	releasing bool
}

// splitKeptAndReleasingAddresses divides addresses into those that stay in use and those that are about to be
// released. An address may have several holders, listed with the most credible first. If relevant returns
// false for a holder, that holder and the later holders of the address are ignored.
func (r apiReader) splitKeptAndReleasingAddresses(ctx context.Context, holders map[netip.Addr][]addressHolder, relevant func(*holder.Evidence) bool) (staying, leaving holderByAddress) {
	staying, leaving = holderByAddress{}, holderByAddress{}
	checker := pendingReleaseChecker{apiReader: r, objects: map[string]fetchedObjectOrError{}}
	checkedSinceRejection := 0
	for _, addr := range slices.SortedFunc(maps.Keys(holders), netip.Addr.Compare) {
		if len(staying) > 0 { // One address that stays in use causes the rejection.
			checkedSinceRejection++
		}
		for _, h := range holders[addr] {
			if !relevant(&h.Evidence) {
				break
			}
			leaves := h.releasing
			if !leaves && ctx.Err() == nil && checkedSinceRejection <= maxAddressChecksAfterRejection {
				leaves = checker.isAboutToReleaseAddress(ctx, &h.Evidence)
			}
			if !leaves {
				staying[addr] = h.Evidence
				delete(leaving, addr)
				break
			}
			leaving[addr] = h.Evidence
		}
	}
	return staying, leaving
}

// pendingReleaseChecker checks whether pods and virtual machines are about to release their addresses. It
// serves one admission request, and fetches each object only once.
type pendingReleaseChecker struct {
	apiReader
	objects map[string]fetchedObjectOrError
	// cachedBytes is the size of the fetched objects. Those beyond the size of a page are not kept.
	cachedBytes int
}

type fetchedObjectOrError struct {
	object any
	err    error
}

// fetchObjectCached returns the named object, or nil if it does not exist, and caches the result. known is
// false if the read failed.
func fetchObjectCached[T any](ctx context.Context, checker *pendingReleaseChecker, group, resource, namespace, name string) (object *T, known bool) {
	request := checker.newGetRequest(group)
	if namespace != "" {
		request = request.Namespace(namespace)
	}
	request = request.Resource(resource).Name(name)
	key := resource + "/" + namespace + "/" + name
	got, ok := checker.objects[key]
	if !ok {
		got.object = new(T)
		got.err = checker.fetchAndDecodeJSON(ctx, request, got.object)
		if checker.cachedBytes += bounded.Size(got.object); checker.cachedBytes <= bounded.PageBytes {
			checker.objects[key] = got
		}
	}
	if got.err != nil {
		return nil, apierrors.IsNotFound(got.err)
	}
	object, known = got.object.(*T)
	return object, known
}

// newGetRequest returns a GET request for a path in any API group. The request is a quorum read, so its response
// is never stale.
func (r apiReader) newGetRequest(path ...string) *rest.Request {
	return r.kinds.IPPools().GetClient().Get().AbsPath(path...).SetHeader("Accept", "application/json")
}

func (apiReader) fetchAndDecodeJSON(ctx context.Context, request *rest.Request, into any) error {
	raw, err := request.DoRaw(ctx)
	if err != nil {
		return err
	}
	return bounded.Object(raw, bounded.ReviewedValues, into)
}

// isAboutToReleaseAddress reports whether the holder named in c, such as a pod, will lose its address without
// further action by a user. It returns false if an object that the answer depends on cannot be read.
func (checker *pendingReleaseChecker) isAboutToReleaseAddress(ctx context.Context, c *holder.Evidence) bool {
	var ends bool
	switch {
	case c.Unknown != "":
		return false
	case c.Holder.Kind == lease.HolderPod:
		pod, known := fetchObjectCached[corev1.Pod](ctx, checker, "/api/v1", "pods", c.Holder.Namespace, c.Holder.Name)
		gone := pod == nil || identity.RuntimePodUID(pod) != c.PodUID || !cluster.WouldRecreateSandbox(pod)
		ends = known && gone
	case c.Holder.Kind == lease.HolderMachine, c.Holder.Kind == lease.HolderPodName:
		facts, known := checker.foreseeFacts(ctx, c)
		ends = known && keep.Decide(lease.Pin{Addr: c.Addr, Identity: c.Holder.Identity()}, "", facts) == keep.Released
	default: // The holder is a node, an external host, or a kind from a later release.
		return false
	}
	if ends {
		return true
	}
	namespace, _ := fetchObjectCached[metav1.PartialObjectMetadata](ctx, checker, "/api/v1", "namespaces", "", c.Holder.Namespace)
	return namespace != nil && namespace.DeletionTimestamp != nil
}

// isVirtualMachineDeleted reports whether the virtual machine that holds an address is deleted. Its VirtualMachine
// and its VirtualMachineInstance must each be gone or have a deletion timestamp.
func (checker *pendingReleaseChecker) isVirtualMachineDeleted(ctx context.Context, c *holder.Evidence) bool {
	for _, resource := range []string{"virtualmachines", "virtualmachineinstances"} {
		const api = "/apis/" + identity.KubeVirtGroup + "/v1"
		object, known := fetchObjectCached[metav1.PartialObjectMetadata](ctx, checker, api, resource, c.Holder.Namespace, c.Holder.Name)
		alive := object != nil && object.DeletionTimestamp == nil
		if !known || alive {
			return false
		}
	}
	return true
}

// foreseeFacts returns the facts about a pod name or virtual machine as they will be when Kubernetes has finished the
// deletions and rollouts that are under way. known is false if an object cannot be read.
func (checker *pendingReleaseChecker) foreseeFacts(ctx context.Context, c *holder.Evidence) (f keep.Facts, known bool) {
	stored, known := fetchObjectCached[v2beta1.SpiderEndpoint](ctx, checker, "/apis/"+v2beta1.GroupVersion().String(), "spiderendpoints", c.Holder.Namespace, c.Holder.Name)
	if stored != nil && stored.DeletionTimestamp == nil {
		e := holder.NewEndpoint(stored)
		f.Endpoint, f.Request, known = &e.Record, keep.NotedStage(e), e.Err == nil
	}
	f.MayBePlacing = true
	if c.Holder.Kind == lease.HolderMachine {
		f.OwnerWants = !checker.isVirtualMachineDeleted(ctx, c)
		return f, known
	}
	f.OwnerWants = keep.HasOwner(f.Endpoint)
	known = known && checker.foreseeSetAndPod(ctx, c, &f)
	return f, known
}

// foreseeSetAndPod adds the StatefulSet and the pod of a name to the facts, and reports whether both could be read.
func (checker *pendingReleaseChecker) foreseeSetAndPod(ctx context.Context, c *holder.Evidence, f *keep.Facts) (known bool) {
	var set *appsv1.StatefulSet
	name, ordinal, ordered := identity.SplitStatefulSetPodName(c.Holder.Name)
	if ordered {
		if set, known = fetchObjectCached[appsv1.StatefulSet](ctx, checker, "/apis/apps/v1", "statefulsets", c.Holder.Namespace, name); !known {
			return false
		}
		f.Set = &keep.StatefulSet{}
	}
	if set != nil && set.DeletionTimestamp == nil {
		*f.Set = keep.StatefulSetOf(set)
	} else if set != nil {
		f.Set.Retention = identity.RetentionOf(set).AfterStatefulSetDeletion()
	}
	wanted := f.IsWanted(c.Holder.Name)
	if isReaddressed := set != nil && changesStaticAddress(set, ordinal, c); wanted && !isReaddressed {
		return true
	}
	pod, known := fetchObjectCached[corev1.Pod](ctx, checker, "/api/v1", "pods", c.Holder.Namespace, c.Holder.Name)
	runs := pod != nil && cluster.WouldRecreateSandbox(pod)
	switch {
	case !wanted && runs && !isDeletedWithStatefulSet(pod, set):
		f.Pod = &keep.Pod{}
	case wanted && !runs, wanted && replacesPodsOnUpdate(set):
		f.Endpoint, f.MayBePlacing = &lease.Endpoint{}, false // The next pod replaces the address.
	}
	return known
}

// changesStaticAddress reports whether the StatefulSet's template now requests another static address than
// c.Addr for the pod with this ordinal. Only the same interface and IP version are compared.
func changesStaticAddress(set *appsv1.StatefulSet, ordinal int32, c *holder.Evidence) bool {
	asked, _ := selectStaticAddresses(set.Spec.Template.Annotations, &set.Spec.Template.Spec, func(i, _ int) bool { return i == int(ordinal) })
	for addr, ifname := range asked {
		if ifname == c.Holder.Interface && addr.Is4() == c.Addr.Is4() {
			return addr != c.Addr
		}
	}
	return false
}

// replacesPodsOnUpdate reports whether a StatefulSet replaces all its pods after a change of its template.
func replacesPodsOnUpdate(set *appsv1.StatefulSet) bool {
	s := set.Spec.UpdateStrategy
	partitioned := s.RollingUpdate != nil && s.RollingUpdate.Partition != nil && *s.RollingUpdate.Partition != 0
	return s.Type != appsv1.OnDeleteStatefulSetStrategyType && !partitioned
}

// isDeletedWithStatefulSet reports whether Kubernetes will delete a pod that its StatefulSet no longer wants. An
// orphaned pod keeps running. set is nil if the StatefulSet is gone.
func isDeletedWithStatefulSet(pod *corev1.Pod, set *appsv1.StatefulSet) bool {
	owner := metav1.GetControllerOf(pod)
	orphaned := set != nil && slices.Contains(set.Finalizers, metav1.FinalizerOrphanDependents)
	return owner != nil && owner.Kind == "StatefulSet" && owner.APIVersion == appsv1.SchemeGroupVersion.String() && !orphaned
}
