package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"reflect"
	"slices"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/cni"
	"github.com/holdfast-ipam/holdfast/internal/bounded"
	"github.com/holdfast-ipam/holdfast/internal/clock"
	"github.com/holdfast-ipam/holdfast/internal/identity"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/ipamclaim"
	"github.com/holdfast-ipam/holdfast/internal/kube/kubevirt"
	"github.com/holdfast-ipam/holdfast/internal/selection"
	"github.com/holdfast-ipam/holdfast/lease"
)

const (
	// ipamClaimRetryPause is the pause after a failed write of an IPAMClaim's status. [ipamClaimResyncPeriod]
	// is the pause after a successful write. Even a successful write is repeated, because the IPAMClaim may
	// have been recreated.
	ipamClaimRetryPause   = 2 * time.Second
	ipamClaimResyncPeriod = 10 * time.Minute
	// concurrentIPAMClaimReads limits the memory of many small pods that name one large IPAMClaim.
	concurrentIPAMClaimReads = 8
)

// ipamClaimTracker remembers the outcome of the last CNI ADD, for each pod interface on this node that refers
// to an IPAMClaim.
type ipamClaimTracker struct {
	wake chan struct{}
	// reads has an element for each read of IPAMClaims that is under way.
	reads  chan struct{}
	mu     sync.Mutex
	states map[lease.Owner]trackedIPAMClaim
}

type trackedIPAMClaim struct {
	// addErr is the error of the last ADD, and nextWrite is when the status is to be written next.
	addErr    error
	nextWrite time.Time
}

func newIPAMClaimTracker() *ipamClaimTracker {
	return &ipamClaimTracker{wake: make(chan struct{}, 1), reads: make(chan struct{}, concurrentIPAMClaimReads), states: map[lease.Owner]trackedIPAMClaim{}}
}

// withTrackedIPAMClaim calls f with the tracker's record for a pod interface, while holding the lock. f may
// change the record.
func (c *ipamClaimTracker) withTrackedIPAMClaim(pod *selection.Pod, ifname string, f func(*trackedIPAMClaim)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	owner := lease.Owner{PodUID: pod.UID, Interface: ifname}
	state := c.states[owner]
	f(&state)
	c.states[owner] = state
}

// recordAddResult schedules a write of an ADD's outcome to the status of the interface's IPAMClaim.
func (c *ipamClaimTracker) recordAddResult(pod *selection.Pod, ifname string, addErr error) {
	if len(pod.IPAMClaims) > 0 {
		c.withTrackedIPAMClaim(pod, ifname, func(s *trackedIPAMClaim) { *s = trackedIPAMClaim{addErr: addErr} })
		clock.Wake(c.wake)
	}
}

func (c *ipamClaimTracker) forgetPod(pod *corev1.Pod) {
	c.mu.Lock()
	defer c.mu.Unlock()
	maps.DeleteFunc(c.states, func(o lease.Owner, _ trackedIPAMClaim) bool { return o.PodUID == identity.RuntimePodUID(pod) })
}

// ipamClaimOf returns the IPAMClaim of an interface, or the zero value if the pod names none. While the
// IPAMClaim does not exist, the plugin retries the ADD for some seconds: a pod often starts before its
// IPAMClaims are created.
//
// Each call reads the IPAMClaim. Agents do not watch IPAMClaims, because their number grows with the cluster,
// so nothing would show that a copy is outdated. A status is always written after its object is created.
func (a *Agent) ipamClaimOf(ctx context.Context, pod *selection.Pod, q *cni.AddRequest) (none selection.IPAMClaim, err error) {
	name, ok := pod.IPAMClaims[q.Interface]
	if !ok {
		return none, nil
	}
	ipamClaim, err := a.fetchIPAMClaim(ctx, pod, q.Interface, name)
	if ipamClaim == nil {
		return none, err
	}
	// Before the ADD, only the name of the NetworkAttachmentDefinition is known.
	network := cmp.Or(q.Network, (&selection.Input{Pod: pod.Object, Decoded: pod}).Networks()[q.Interface])
	if ipamClaim.Spec.Network != network && a.keepsAddressesWithoutIPAMClaim(pod, ipamClaim) {
		return none, nil
	}
	if q.Network != "" && ipamClaim.Spec.Network != q.Network {
		// Only an ADD in the IPAMClaim's own network may change its status.
		a.ipamClaims.recordAddResult(pod, q.Interface, nil)
		return none, invalidConfigError(fmt.Errorf(
			"IPAMClaim %s is for network %q (spec.network), and interface %s is in %q: remove the claim's finalizers and delete it, and the next claim gets an address of this network",
			ipamClaim.Name, ipamClaim.Spec.Network, q.Interface, q.Network))
	}
	return selection.IPAMClaim{Name: ipamClaim.Name, IPs: ipamClaim.Status.IPs}, nil
}

// keepsAddressesWithoutIPAMClaim reports whether the pod's virtual machine is served without the IPAMClaim if the
// IPAMClaim is for another network. That applies to a generated IPAMClaim, because the ipam-extensions do not
// update it when the machine changes its network. The controller deletes it once its address is unused.
func (a *Agent) keepsAddressesWithoutIPAMClaim(pod *selection.Pod, ipamClaim *ipamclaim.IPAMClaim) bool {
	owner := ipamClaim.OwningMachine()
	return owner != nil && owner.Name == pod.Machine && a.config.Identities().Machines
}

// findGeneratedIPAMClaimName returns the name of the IPAMClaim that the ipam-extensions generate for an interface
// of the pod's virtual machine. The result is empty if the machine's networks do not show the interface.
func (a *Agent) findGeneratedIPAMClaimName(ctx context.Context, pod *selection.Pod, ifname string) (string, error) {
	networks, err := a.fetchMachineNetworks(ctx, pod)
	for i, n := range slices.DeleteFunc(networks, func(n kubevirt.Network) bool { return n.Primary }) {
		if ifname == selection.KubeVirtInterfaceName(n.Name) || ifname == selection.OrdinalInterfaceName(i+1) {
			return ipamclaim.GeneratedName(pod.Machine, n.Name), nil
		}
	}
	return "", err
}

// fetchIPAMClaim fetches the IPAMClaim with the given name or, if name is empty, the IPAMClaim that is named
// after the interface. Interfaces of a virtual machine that share one reference each get their generated
// IPAMClaim. fetchIPAMClaim returns nil and no error if the agent lacks the RBAC permission, as with manifests of
// earlier releases.
func (a *Agent) fetchIPAMClaim(ctx context.Context, pod *selection.Pod, ifname, name string) (*ipamclaim.IPAMClaim, error) {
	if pod.Machine != "" && pod.SharesIPAMClaimReference(ifname) && !pod.IsIPAMClaimNamedAfterInterface(name, ifname) {
		generated, err := a.findGeneratedIPAMClaimName(ctx, pod, ifname)
		if err != nil {
			return nil, fmt.Errorf("find the IPAMClaim of interface %s: %w", ifname, err)
		}
		name = cmp.Or(generated, name)
	}
	missing := fmt.Errorf("IPAMClaim %s/%s is %w: the pod starts when the claim exists", pod.Object.Namespace, name, errRetrySoon)
	options := metav1.SingleObject(metav1.ObjectMeta{Name: name})
	if name == "" {
		options = metav1.ListOptions{LabelSelector: ipamclaim.MachineLabel + "=" + pod.Machine}
		missing = fmt.Errorf("interface %s names the IPAMClaim of another interface, and its own is %w: give each interface a claim", ifname, errRetrySoon)
	}
	isWanted := func(listed string) bool { return listed == name || pod.IsIPAMClaimNamedAfterInterface(listed, ifname) }
	found, err := a.findIPAMClaim(ctx, pod.Object.Namespace, options, isWanted)
	if apierrors.IsForbidden(err) {
		// An API server that is starting answers every request with Forbidden. If the Node can be read, the
		// API server is past that stage.
		if _, err := a.ownNode.fetch(ctx); err != nil {
			return nil, fmt.Errorf("read the IPAMClaim of interface %s: %w", ifname, err)
		}
		if found, err = a.findIPAMClaim(ctx, pod.Object.Namespace, options, isWanted); apierrors.IsForbidden(err) {
			return nil, nil
		}
	}
	if apierrors.IsNotFound(err) {
		return nil, fmt.Errorf("interface %s names an IPAMClaim, and the cluster lacks that kind (%w): install the CustomResourceDefinition %s "+
			"of k8snetworkplumbingwg/ipamclaims, or remove allowPersistentIPs from the network", ifname, err, ipamclaim.CRDName)
	}
	if err != nil {
		return nil, fmt.Errorf("read the IPAMClaim of interface %s: %w", ifname, err)
	}
	if found == nil {
		return nil, missing
	}
	return found, nil
}

// findIPAMClaim returns the first selected IPAMClaim whose name is wanted, or nil.
func (a *Agent) findIPAMClaim(ctx context.Context, namespace string, o metav1.ListOptions, isWanted func(name string) bool) (found *ipamclaim.IPAMClaim, err error) {
	select {
	case a.ipamClaims.reads <- struct{}{}:
		defer func() { <-a.ipamClaims.reads }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	_, err = bounded.List(ctx, a.Kube.IPAMClaims(namespace).List, o, func(listed *ipamclaim.IPAMClaim) bool {
		if isWanted(listed.Name) {
			found = listed
		}
		return found == nil
	})
	return found, err
}

// runIPAMClaimWriter keeps the status of the IPAMClaims of this node's pods up to date until ctx ends.
func (a *Agent) runIPAMClaimWriter(ctx context.Context) error {
	for pause := time.Duration(0); clock.Sleep(ctx, pause, a.ipamClaims.wake); {
		pause = a.writeDueIPAMClaimStatuses(ctx)
	}
	return nil
}

// writeDueIPAMClaimStatuses writes the status of each IPAMClaim whose write is due, and returns the pause
// until the next call.
func (a *Agent) writeDueIPAMClaimStatuses(ctx context.Context) time.Duration {
	pause := ipamClaimResyncPeriod
	for _, cached := range a.pods.informer.All() {
		if !identity.RefersToIPAMClaim(cached) {
			continue
		}
		pod := a.decodePod(cached)
		for ifname, name := range pod.IPAMClaims {
			if err := a.writeIPAMClaimStatusIfDue(ctx, pod, ifname, name); err != nil && ctx.Err() == nil {
				a.Log.Warn("write the status of an IPAMClaim", "outcome", "retry", "pod", pod.Object.Namespace+"/"+pod.Object.Name, "err", err)
				a.ipamClaims.withTrackedIPAMClaim(pod, ifname, func(s *trackedIPAMClaim) { s.nextWrite = time.Time{} })
				pause = ipamClaimRetryPause
			}
		}
	}
	return pause
}

// writeIPAMClaimStatusIfDue writes the status of one IPAMClaim if a write is due. During a live migration,
// only the node that has the lease writes it.
func (a *Agent) writeIPAMClaimStatusIfDue(ctx context.Context, pod *selection.Pod, ifname, name string) error {
	var due bool
	var addErr error
	a.ipamClaims.withTrackedIPAMClaim(pod, ifname, func(s *trackedIPAMClaim) {
		if due, addErr = !a.Now().Before(s.nextWrite), s.addErr; due {
			s.nextWrite = a.Now().Add(ipamClaimResyncPeriod)
		}
	})
	if !due || !cluster.WouldRecreateSandbox(pod.Object) {
		return nil
	}
	owner := lease.Owner{PodUID: pod.UID, Interface: ifname}
	assigned, err := a.assignedPrefixesAndRoutes(func(e *lease.Entry) bool {
		return e.Owner == owner && e.Namespace == pod.Object.Namespace && e.PoolKnown() && !e.Moved
	})
	nothingToReport := len(assigned) == 0 && addErr == nil
	if err != nil || nothingToReport {
		return err
	}
	ipamClaim, err := a.fetchIPAMClaim(ctx, pod, ifname, name)
	if errors.Is(err, errRetrySoon) || apierrors.IsNotFound(err) {
		return nil
	}
	if ipamClaim == nil {
		return err
	}
	was := ipamClaim.Status
	ipamClaim.Status = ipamClaimStatusAfterAdd(ipamClaim, pod.Object.Name, assigned, addErr)
	if !reflect.DeepEqual(was, ipamClaim.Status) {
		_, err = a.Kube.IPAMClaims(pod.Object.Namespace).UpdateStatus(ctx, ipamClaim, metav1.UpdateOptions{})
	}
	return err
}

// ipamClaimStatusAfterAdd returns the status that an IPAMClaim gets after an ADD. The status lists the assigned
// addresses, or reports addErr if the ADD has assigned none.
func ipamClaimStatusAfterAdd(ipamClaim *ipamclaim.IPAMClaim, pod string, assigned []cluster.AddressConfig, addErr error) ipamclaim.Status {
	if len(assigned) == 0 {
		return ipamClaim.Status.WithAllocationFailure(pod, addErr)
	}
	var prefixes []netip.Prefix
	for _, d := range assigned {
		inOtherNetwork := ipamClaim.OwningMachine() != nil && d.Network != "" && d.Network != ipamClaim.Spec.Network
		if inOtherNetwork && !slices.Contains(ipamClaim.Status.Addresses(), d.Prefix.Addr()) {
			return ipamClaim.Status.WithOtherNetwork(pod, d.Network, d.Prefix)
		}
		prefixes = append(prefixes, d.Prefix)
	}
	return ipamClaim.Status.WithAssignedAddresses(pod, prefixes)
}
