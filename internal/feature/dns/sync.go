package dns

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/metadata"

	"github.com/holdfast-ipam/holdfast/internal/base/bounded"
	"github.com/holdfast-ipam/holdfast/internal/base/panics"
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
	r.mu.Lock()
	t := r.trackLocked(namespace, name)
	r.mu.Unlock()
	var err error
	var wanted map[string]*discoveryv1.EndpointSlice // After a panic, the Service loses its slices too.
	var problems []problem
	panics.Run(ctx, "dns", key, func() { wanted, problems, err = r.planSlices(ctx, t) })
	if err != nil {
		return err
	}
	err = r.writeSlices(ctx, key, wanted)
	if t.service == nil {
		if err == nil {
			r.untrack(t)
		}
		return err
	}
	if isRefusal(err) {
		message := fmt.Sprintf("the EndpointSlices are out of date until the API server accepts them: %.700s", err)
		problems = append(problems, problem{"EndpointsNotWritten", message, briefDelay})
	}
	foreign, unlisted := r.findForeignSlices(ctx, t)
	unreachable, unread := r.findUnreachableInterface(ctx, t.sample)
	due, next := t.events.update(slices.Concat(t.service.warnings, problems, foreign, unreachable), time.Now())
	for _, p := range due {
		service := &corev1.ObjectReference{APIVersion: "v1", Kind: "Service", Namespace: namespace, Name: name, UID: t.service.UID}
		r.Caches.Events.Event(service, corev1.EventTypeWarning, p.reason, p.message)
	}
	if next > 0 {
		r.queue.AddAfter(key, next)
	}
	return errors.Join(err, unlisted, unread)
}

func (r *reconciler) fetchAnnotatedService(ctx context.Context, t *trackedService) error {
	stored, err := r.fetchService(ctx, t.namespace, t.name)
	if err != nil {
		return err
	}
	if t.service == nil || stored == nil || t.service.UID != stored.UID {
		t.events = nil // A recreated Service does not show the events of its predecessor.
	}
	t.service = decodeService(stored)
	return nil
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
	return service, nil
}

// planSlices returns the slices that a Service should have, by name, and the Service's problems.
func (r *reconciler) planSlices(ctx context.Context, t *trackedService) (map[string]*discoveryv1.EndpointSlice, []problem, error) {
	t.sample = podInterface{}
	if err := t.refresh(func() error { return r.fetchAnnotatedService(ctx, t) }); err != nil {
		return nil, nil, err
	}
	if t.service == nil {
		r.useSource(t, "")
		return nil, nil, nil
	}
	obstacles := t.service.obstacles
	if !r.isAdmitted(t) {
		obstacles = exceededLimit("the annotated Services of a namespace", bounded.Services, "delete an older one, or use another namespace")
	}
	if len(obstacles) > 0 {
		r.useSource(t, "")
		return nil, obstacles, nil
	}
	r.useSource(t, t.service.request.source)
	source, members, obstacles, err := r.readSource(ctx, t.source)
	if err != nil || len(obstacles) > 0 {
		return nil, obstacles, err
	}
	p := publication{t.service.request, t.service.Service, source}
	t.sample = p.sampleBehindClusterIP(members)
	wanted, obstacles := p.buildSlices(members)
	return wanted, slices.Concat(obstacles, checkPorts(p.service, source), p.findUnpublishedPods(members, r.OnlyKeptAreRecorded)), nil
}

// findForeignSlices returns a problem if Kubernetes has slices for an annotated Service. It asks the API server
// after a change of the Service, and as long as the problem lasts.
func (r *reconciler) findForeignSlices(ctx context.Context, t *trackedService) (problems []problem, err error) {
	if t.source == nil {
		return nil, nil
	}
	err = t.foreignSlices.refresh(func() error {
		list, err := r.sliceMetadata().Namespace(t.namespace).List(ctx, metav1.ListOptions{
			LabelSelector: selectSlices(t.name, selectorManagerName, mirroringManagerName), Limit: 1,
		})
		if err != nil {
			return fmt.Errorf("list the EndpointSlices of Service %s: %w", t.key(), err)
		}
		if len(list.Items) > 0 {
			message := "this Service also has EndpointSlices of Kubernetes, from a former selector or an Endpoints object, " +
				"and their addresses are published too: delete the Service, and create it again without a selector"
			if t.service.Spec.ClusterIP != corev1.ClusterIPNone {
				message += ". Set spec.clusterIP to keep its address"
			}
			problems = []problem{{"ForeignEndpoints", message, briefDelay}}
			t.foreignSlices.outdate()
		}
		return nil
	})
	return problems, err
}

func (r *reconciler) sliceMetadata() metadata.Getter {
	return r.Metadata.Resource(discoveryv1.SchemeGroupVersion.WithResource("endpointslices"))
}
