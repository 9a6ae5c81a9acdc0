package dns

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/holdfast-ipam/holdfast/internal/holder"
	"github.com/holdfast-ipam/holdfast/internal/identity"
	"github.com/holdfast-ipam/holdfast/internal/kube/watch"
	"github.com/holdfast-ipam/holdfast/internal/panics"
	"github.com/holdfast-ipam/holdfast/lease"
)

// Kubernetes writes slices under these names: for a Service with a selector, and for an Endpoints object.
const (
	selectorManagerName  = "endpointslice-controller.k8s.io"
	mirroringManagerName = "endpointslicemirroring-controller.k8s.io"
)

// syncService brings the slices and events of one Service up to date. A Service with a mistake gets no slices,
// because an address in an outdated slice may pass to another pod.
func (r *reconciler) syncService(ctx context.Context, key string) error {
	namespace, name, _ := strings.Cut(key, "/")
	t, err := r.fetchIfOutdated(ctx, namespace, name)
	if err != nil {
		return err
	}
	if t.service == nil || t.service.DeletionTimestamp != nil || !asksForSlices(t.service) {
		t.stopWatch()
		if err := r.writeSlices(ctx, key, nil); err != nil {
			return err
		}
		r.untrack(namespace, name)
		return nil
	}
	var wanted map[string]*discoveryv1.EndpointSlice // After a panic, the Service loses its slices too.
	var problems []problem
	panics.Run(ctx, "dns", key, func() { wanted, problems, err = r.planSlices(ctx, t) })
	if err != nil {
		return err
	}
	err = r.writeSlices(ctx, key, wanted)
	if isRefusal(err) {
		problems = append(problems, refusedWrite(err))
	}
	due, next := t.events.update(problems, time.Now())
	for _, p := range due {
		recordEvent(r.Caches.Events, t.service, p)
	}
	if next > 0 {
		r.queue.AddAfter(key, next)
	}
	return err
}

// fetchIfOutdated returns the state of a Service, with the current Service and source.
func (r *reconciler) fetchIfOutdated(ctx context.Context, namespace, name string) (*trackedService, error) {
	r.mu.Lock()
	t := r.trackLocked(namespace, name)
	outdated := t.outdated
	t.outdated = false
	r.mu.Unlock()
	if !outdated {
		return t, nil
	}
	service, source, err := r.fetchServiceAndSource(ctx, namespace, name)
	if err != nil {
		r.mu.Lock()
		defer r.mu.Unlock()
		t.outdated = true
		return nil, err
	}
	if t.service != nil && service != nil && t.service.UID != service.UID {
		t.events = nil // A recreated Service does not show the events of its predecessor.
	}
	t.service, t.source = service, source
	return t, nil
}

// fetchServiceAndSource reads a Service, and its source if the request is valid. A missing object is nil.
func (r *reconciler) fetchServiceAndSource(ctx context.Context, namespace, name string) (service, source *corev1.Service, err error) {
	if service, err = r.fetchService(ctx, namespace, name); service == nil {
		return nil, nil, err
	}
	if request, problems := parseRequest(service); len(problems) == 0 {
		source, err = r.fetchService(ctx, namespace, request.source)
	}
	return service, source, err
}

// fetchService reads a Service. It returns nil if there is none.
func (r *reconciler) fetchService(ctx context.Context, namespace, name string) (*corev1.Service, error) {
	service, err := r.Kube.Services(namespace).Get(ctx, name, metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("read Service %s/%s: %w", namespace, name, err)
	}
	service.ManagedFields = nil
	return service, nil
}

// planSlices returns the slices that a Service should have, by name, and the Service's problems.
func (r *reconciler) planSlices(ctx context.Context, t *trackedService) (map[string]*discoveryv1.EndpointSlice, []problem, error) {
	problems := findMisplacedKeys(t.service)
	request, obstacles := parseRequest(t.service)
	if len(obstacles) == 0 {
		obstacles = checkSource(request.source, t.source)
	}
	if len(obstacles) > 0 {
		t.stopWatch()
		return nil, append(problems, obstacles...), nil
	}
	if t.sourceWatch == nil || t.sourceWatch.source != request.source {
		t.stopWatch()
		if err := r.startWatch(ctx, t, request.source); err != nil {
			return nil, nil, err
		}
	}
	if !watch.WaitForCacheSync(ctx, t.sourceWatch) {
		return nil, nil, fmt.Errorf("list the EndpointSlices of Service %s/%s: %w", t.service.Namespace, request.source, ctx.Err())
	}
	all := t.sourceWatch.All()
	if slices.ContainsFunc(all, func(s *discoveryv1.EndpointSlice) bool {
		return s.Labels[discoveryv1.LabelServiceName] == t.service.Name
	}) {
		problems = append(problems, leftoverSlices(t.service))
	}
	members := listMembers(slices.DeleteFunc(all, func(s *discoveryv1.EndpointSlice) bool {
		return s.Labels[discoveryv1.LabelServiceName] != request.source || s.Labels[discoveryv1.LabelManagedBy] != selectorManagerName
	}))
	if err := r.attachRecords(ctx, t, members); err != nil {
		return nil, nil, err
	}
	members = keepOnePodPerRecord(members)
	p := publication{request, t.service, t.source}
	return p.buildSlices(members), slices.Concat(problems, checkPorts(t.service, t.source), p.findUnpublishedPods(members, r.OnlyKeptAreRecorded)), nil
}

// sliceWatch caches the slices that Kubernetes has written for a source, and any that it has written for the
// annotated Service.
type sliceWatch struct {
	watch.Informer[*discoveryv1.EndpointSlice]
	source string
	stop   context.CancelFunc
}

// startWatch starts the Service's sliceWatch. The watch outlives ctx, and runs until stopWatch is called.
func (r *reconciler) startWatch(ctx context.Context, t *trackedService, source string) error {
	selector := fmt.Sprintf("%s in (%s,%s),%s in (%s,%s)",
		discoveryv1.LabelServiceName, source, t.service.Name, discoveryv1.LabelManagedBy, selectorManagerName, mirroringManagerName)
	informer := watch.New(r.Kube.EndpointSlices(t.service.Namespace), &discoveryv1.EndpointSlice{},
		watch.Options[*discoveryv1.EndpointSlice]{Narrow: func(o *metav1.ListOptions) { o.LabelSelector = selector }})
	key := t.service.Namespace + "/" + t.service.Name
	err := informer.On(func(_, _ *discoveryv1.EndpointSlice) { r.queue.Add(key) }, func(*discoveryv1.EndpointSlice) { r.queue.Add(key) })
	if err != nil {
		return err
	}
	ctx, stop := context.WithCancel(context.WithoutCancel(ctx))
	t.sourceWatch = &sliceWatch{informer, source, stop}
	r.watches.Go(func() { informer.RunWithContext(ctx) })
	return nil
}

func (t *trackedService) stopWatch() {
	if t.sourceWatch != nil {
		t.sourceWatch.stop()
		t.sourceWatch = nil
	}
}

// machinesByPod maps the UID of a pod to the name of its virtual machine, or to "" for any other pod.
type machinesByPod map[types.UID]string

// attachRecords sets the SpiderEndpoint of each member that has one.
//
// A pod's own SpiderEndpoint counts only if it has the pod's UID. The SpiderEndpoint of a virtual machine counts for
// all the machine's pods, because it shows the target of a migration while the earlier pod still serves. A tenant
// who forges such a pod gets only the addresses of a machine in the same namespace.
func (r *reconciler) attachRecords(ctx context.Context, t *trackedService, members []member) error {
	if err := r.identifyMachines(ctx, t, members); err != nil {
		return err
	}
	// The names are stored before the cache is read, so that any later change queues the Service.
	names := map[string]bool{}
	for _, m := range members {
		names[m.podName()], names[t.machines[m.podUID()]] = true, true
	}
	r.mu.Lock()
	t.recordNames = names
	r.mu.Unlock()
	prefix := t.service.Namespace + "/"
	for i, m := range members {
		if own, _ := r.Caches.Endpoints.Get(prefix + m.podName()); m.isPodOf(own) {
			members[i].record = own
		} else if shared, ok := r.Caches.Endpoints.Get(prefix + t.machines[m.podUID()]); ok && identity.IsMachineEndpoint(&shared.Record) {
			members[i].record = shared
		}
	}
	r.attachAddresses(t, members)
	return nil
}

// attachAddresses gives each member those addresses of its SpiderEndpoint that their blocks confirm.
func (r *reconciler) attachAddresses(t *trackedService, members []member) {
	// The names are stored before the cache is read, so that any later change queues the Service.
	names := map[string]bool{}
	for _, m := range members {
		if m.record != nil {
			for _, e := range m.record.Evidence {
				names[lease.Name(lease.BlockOf(e.Addr))] = true
			}
		}
	}
	r.mu.Lock()
	t.blockNames = names
	r.mu.Unlock()
	for i, m := range members {
		if m.record != nil {
			members[i].addresses = listAddresses(m.record, r.isConfirmed)
		}
	}
}

func (r *reconciler) isConfirmed(e *holder.Evidence) bool {
	b, ok := r.Caches.Blocks.Get(lease.Name(lease.BlockOf(e.Addr)))
	return ok && e.IsConfirmedBy(&b.Block)
}

// identifyMachines updates t.machines. It reads each pod without a SpiderEndpoint of its own, once in the pod's life.
func (r *reconciler) identifyMachines(ctx context.Context, t *trackedService, members []member) error {
	if t.machines == nil {
		t.machines = machinesByPod{}
	}
	present := map[types.UID]bool{}
	for _, m := range members {
		present[m.podUID()] = true
		_, known := t.machines[m.podUID()]
		if own, _ := r.Caches.Endpoints.Get(t.service.Namespace + "/" + m.podName()); known || m.isPodOf(own) {
			continue
		}
		pod, err := r.Kube.Pods(t.service.Namespace).Get(ctx, m.podName(), metav1.GetOptions{})
		if err != nil && !apierrors.IsNotFound(err) {
			return fmt.Errorf("read pod %s/%s: %w", t.service.Namespace, m.podName(), err)
		}
		t.machines[m.podUID()] = ""
		if err == nil && pod.UID == m.podUID() {
			t.machines[m.podUID()], _ = identity.VirtualMachineNameOf(pod)
		}
	}
	maps.DeleteFunc(t.machines, func(pod types.UID, _ string) bool { return !present[pod] })
	return nil
}
