package netpolicy

import (
	"context"
	"maps"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	apiwatch "k8s.io/apimachinery/pkg/watch"

	"github.com/holdfast-ipam/holdfast/internal/base/bounded"
	"github.com/holdfast-ipam/holdfast/internal/base/panics"
	"github.com/holdfast-ipam/holdfast/internal/feature/netpolicy/policy"
	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
	"github.com/holdfast-ipam/holdfast/internal/kube"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
)

// attachment is an interface of a pod with the name of its network. An empty name stands for the default
// network.
type attachment struct{ ifname, network string }

// pod is the form in which a pod is cached. Its metadata is reduced to the identity and the labels.
type pod struct {
	metav1.TypeMeta
	metav1.ObjectMeta
	// machine is the name of the virtual machine that the pod runs, or empty.
	machine     string
	attachments []attachment
}

func decodePod(stored *corev1.Pod, clusterNetwork string) *pod {
	p := &pod{
		Namespace: stored.Namespace, Name: stored.Name, UID: stored.UID, ResourceVersion: stored.ResourceVersion, Labels: bounded.PodLabels(stored.Labels)}
	p.machine, _ = identity.VirtualMachineNameOf(stored)
	networks := map[string]string{cluster.FirstInterface: ""}
	maps.Copy(networks, selection.NamedNetworks(stored, clusterNetwork))
	for _, ifname := range slices.Sorted(maps.Keys(networks)) {
		p.attachments = append(p.attachments, attachment{strings.Clone(ifname), networks[ifname]})
	}
	return p
}

// DeepCopyObject implements [runtime.Object].
func (p *pod) DeepCopyObject() runtime.Object {
	c := *p
	c.ObjectMeta, c.attachments = *p.ObjectMeta.DeepCopy(), slices.Clone(p.attachments)
	return &c
}

// hasSameWarnings reports whether two versions of a pod lead to the same warnings.
func (p *pod) hasSameWarnings(other *pod) bool {
	return p.UID == other.UID && maps.Equal(p.Labels, other.Labels) && slices.Equal(p.attachments, other.attachments)
}

// podSource lists and watches the pods of one namespace for an informer. It hides the pods that can have no
// underlay interface, so that they take no memory. No selector of the API server could do that.
type podSource struct {
	client *kube.Pods
	// keepsAll is set if the default network is an underlay.
	keepsAll bool
}

func (s podSource) isHidden(ctx context.Context, p *corev1.Pod) (hidden bool) {
	panics.Run(ctx, "filter", p, func() {
		hidden = !s.keepsAll && selection.NetworkOrPoolAnnotationKey(p) == "" && len(p.Spec.ResourceClaims) == 0
	})
	return hidden
}

// List implements the informer's list request.
func (s podSource) List(ctx context.Context, options metav1.ListOptions) (*corev1.PodList, error) {
	options.FieldSelector = policy.LivePods
	list, err := s.client.List(ctx, options)
	if err != nil {
		return nil, err
	}
	list.Items = slices.DeleteFunc(list.Items, func(p corev1.Pod) bool { return s.isHidden(ctx, &p) })
	return list, nil
}

// Watch implements the informer's watch request. A hidden pod is passed on as deleted, because the cache may
// hold an earlier version of it.
func (s podSource) Watch(ctx context.Context, options metav1.ListOptions) (apiwatch.Interface, error) {
	options.FieldSelector = policy.LivePods
	events, err := s.client.Watch(ctx, options)
	if err != nil {
		return nil, err
	}
	return drainingWatch{apiwatch.Filter(events, func(e apiwatch.Event) (apiwatch.Event, bool) {
		if p, ok := e.Object.(*corev1.Pod); ok && e.Type != apiwatch.Bookmark && s.isHidden(ctx, p) {
			e.Type = apiwatch.Deleted
		}
		return e, true
	})}, nil
}

// drainingWatch discards the last events of a stopped watch. The goroutine of [apiwatch.Filter] would otherwise
// wait for a reader for ever.
type drainingWatch struct{ apiwatch.Interface }

// Stop ends the watch, and returns when its channel is closed.
func (w drainingWatch) Stop() {
	w.Interface.Stop()
	for range w.ResultChan() {
	}
}
