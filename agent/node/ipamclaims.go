package node

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"reflect"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/cni"
	"github.com/holdfast-ipam/holdfast/internal/clock"
	"github.com/holdfast-ipam/holdfast/internal/identity"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/ipamclaim"
	"github.com/holdfast-ipam/holdfast/internal/selection"
	"github.com/holdfast-ipam/holdfast/lease"
)

const (
	// claimFresh is how long a claim that was read for a pod answers the pod's ADD.
	claimFresh = time.Minute
	// claimRetry is the pause after a failed write of a status, and claimResync that after a successful one: the
	// claim may have been created anew.
	claimRetry  = 2 * time.Second
	claimResync = 10 * time.Minute
)

// ipamClaims has the state of the interfaces on this node that name an IPAMClaim. Agents do not watch the kind:
// it grows with the cluster.
type ipamClaims struct {
	wake chan struct{}
	mu   sync.Mutex
	of   map[lease.Owner]claimState
}

type claimState struct {
	claim *ipamclaim.IPAMClaim
	read  time.Time
	// refusal is the error of the last ADD, and due the time for the next write of the status.
	refusal error
	due     time.Time
}

func newIPAMClaims() *ipamClaims {
	return &ipamClaims{wake: make(chan struct{}, 1), of: map[lease.Owner]claimState{}}
}

// with calls f with the state of an interface, under the lock.
func (c *ipamClaims) with(pod *corev1.Pod, ifname string, f func(*claimState)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	owner := lease.Owner{PodUID: identity.UID(pod), Interface: ifname}
	state := c.of[owner]
	f(&state)
	c.of[owner] = state
}

// answered has the outcome of an ADD written to the interface's claim. The next ADD reads the claim again.
func (c *ipamClaims) answered(pod *corev1.Pod, ifname string, refusal error) {
	if identity.NamesIPAMClaim(pod) {
		c.with(pod, ifname, func(s *claimState) { *s = claimState{refusal: refusal} })
		clock.Wake(c.wake)
	}
}

func (c *ipamClaims) forget(pod *corev1.Pod) {
	c.mu.Lock()
	defer c.mu.Unlock()
	maps.DeleteFunc(c.of, func(o lease.Owner, _ claimState) bool { return o.PodUID == identity.UID(pod) })
}

// ipamClaimOf returns the claim of an interface, the zero value if the pod names none. The plugin repeats an
// ADD for some seconds while the claim does not exist: a pod is often faster than the controller of its claims.
func (a *Agent) ipamClaimOf(ctx context.Context, pod *corev1.Pod, q *cni.AddRequest) (none selection.IPAMClaim, err error) {
	name, ok := selection.IPAMClaims(pod)[q.Interface]
	if !ok {
		return none, nil
	}
	var known claimState
	a.ipamClaims.with(pod, q.Interface, func(s *claimState) { known = *s })
	claim := known.claim
	if claim == nil || a.Now().Sub(known.read) > claimFresh {
		if claim, err = a.readIPAMClaim(ctx, pod, q.Interface, name); claim == nil {
			return none, err
		}
		a.ipamClaims.with(pod, q.Interface, func(s *claimState) { s.claim, s.read = claim, a.Now() })
	}
	if q.Network != "" && claim.Spec.Network != q.Network {
		a.ipamClaims.answered(pod, q.Interface, nil) // the status is left to the claim's own network
		return none, invalid(fmt.Errorf(
			"IPAMClaim %s is for network %q (spec.network), and interface %s is in %q: remove the claim's finalizers and delete it, and the next claim gets an address of this network",
			claim.Name, claim.Spec.Network, q.Interface, q.Network))
	}
	return selection.IPAMClaim{Name: claim.Name, IPs: claim.Status.IPs}, nil
}

// readIPAMClaim reads the claim of a name or, if the name is empty, the one that is named after the interface.
// It returns nil and no error if the agent lacks the right, as with manifests of earlier releases.
func (a *Agent) readIPAMClaim(ctx context.Context, pod *corev1.Pod, ifname, name string) (*ipamclaim.IPAMClaim, error) {
	missing := fmt.Errorf("IPAMClaim %s/%s is %w: the pod starts when the claim exists", pod.Namespace, name, errSoon)
	options := metav1.SingleObject(metav1.ObjectMeta{Name: name})
	if name == "" {
		machine, _ := identity.MachineOf(pod)
		options = metav1.ListOptions{LabelSelector: "kubevirt.io/vm=" + machine}
		missing = fmt.Errorf("interface %s names the IPAMClaim of another interface, and its own is %w: give each interface a claim", ifname, errSoon)
	}
	list, err := a.Kube.IPAMClaims(pod.Namespace).List(ctx, options)
	if apierrors.IsForbidden(err) {
		// An API server that is starting forbids everything.
		if _, err := a.nodes.read(ctx); err != nil {
			return nil, fmt.Errorf("read the IPAMClaim of interface %s: %w", ifname, err)
		}
		if list, err = a.Kube.IPAMClaims(pod.Namespace).List(ctx, options); apierrors.IsForbidden(err) {
			return nil, nil
		}
	}
	if err != nil {
		return nil, fmt.Errorf("read the IPAMClaim of interface %s: %w", ifname, err)
	}
	for _, claim := range list.Items {
		if claim.Name == name || selection.IsNamedAfter(claim.Name, pod, ifname) {
			return &claim, nil
		}
	}
	return nil, missing
}

// keepIPAMClaims writes the status of the claims of this node's pods until ctx ends.
func (a *Agent) keepIPAMClaims(ctx context.Context) error {
	for pause := time.Duration(0); clock.Sleep(ctx, pause, a.ipamClaims.wake); {
		pause = a.writeIPAMClaims(ctx)
	}
	return nil
}

// writeIPAMClaims writes the statuses that are due, and returns the pause until the next call.
func (a *Agent) writeIPAMClaims(ctx context.Context) time.Duration {
	pause := claimResync
	for _, pod := range a.pods.informer.All() {
		for ifname, name := range selection.IPAMClaims(pod) {
			if err := a.writeIPAMClaim(ctx, pod, ifname, name); err != nil && ctx.Err() == nil {
				a.Log.Warn("write the status of an IPAMClaim", "outcome", "retry", "pod", pod.Namespace+"/"+pod.Name, "err", err)
				a.ipamClaims.with(pod, ifname, func(s *claimState) { s.due = time.Time{} })
				pause = claimRetry
			}
		}
	}
	return pause
}

// writeIPAMClaim writes the status of one claim if that is due. Of the two nodes of a migration, the one with
// the lease does.
func (a *Agent) writeIPAMClaim(ctx context.Context, pod *corev1.Pod, ifname, name string) error {
	var due bool
	var refusal error
	a.ipamClaims.with(pod, ifname, func(s *claimState) {
		if due, refusal = !a.Now().Before(s.due), s.refusal; due {
			s.due = a.Now().Add(claimResync)
		}
	})
	if !due || !cluster.GoesOn(pod) {
		return nil
	}
	owner := lease.Owner{PodUID: identity.UID(pod), Interface: ifname}
	has, err := a.details(func(e *lease.Entry) bool {
		return e.Owner == owner && e.Namespace == pod.Namespace && e.PoolKnown() && !e.Moved
	})
	if err != nil || len(has) == 0 && refusal == nil {
		return err
	}
	claim, err := a.readIPAMClaim(ctx, pod, ifname, name)
	if errors.Is(err, errSoon) || apierrors.IsNotFound(err) {
		return nil
	}
	if claim == nil {
		return err
	}
	var prefixes []netip.Prefix
	for _, d := range has {
		prefixes = append(prefixes, d.Prefix)
	}
	was := claim.Status
	if claim.Status = was.Assigned(pod.Name, prefixes); len(has) == 0 {
		claim.Status = was.Refused(pod.Name, refusal)
	}
	if !reflect.DeepEqual(was, claim.Status) {
		_, err = a.Kube.IPAMClaims(pod.Namespace).UpdateStatus(ctx, claim, metav1.UpdateOptions{})
	}
	return err
}
