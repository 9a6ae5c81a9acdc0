package onnode

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"reflect"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/cni"
	"github.com/holdfast-ipam/holdfast/internal/agentapi"
	"github.com/holdfast-ipam/holdfast/internal/base/bounded"
	"github.com/holdfast-ipam/holdfast/internal/base/clock"
	"github.com/holdfast-ipam/holdfast/internal/feature/machines/kubevirt"
	"github.com/holdfast-ipam/holdfast/internal/ipam/forecast"
	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
	"github.com/holdfast-ipam/holdfast/internal/kube/ipamclaim"
	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

const (
	// ipamClaimRetryPause is the pause after a failed write of an IPAMClaim's status. [ipamClaimResyncPeriod]
	// is the pause after a successful write. Even a successful write is repeated, because the IPAMClaim may
	// have been recreated.
	ipamClaimRetryPause   = 2 * time.Second
	ipamClaimResyncPeriod = 10 * time.Minute
	// probeTime is how long the plugin may take to report a conflict. A new address gets into the status only then,
	// because it cannot be replaced there.
	probeTime = time.Second
	// concurrentIPAMClaimReads limits the memory of many small pods that name one large IPAMClaim.
	concurrentIPAMClaimReads = 8
)

// trackedIPAMClaim is the outcome of the last CNI ADD of an interface with an IPAMClaim. The addresses in a status come
// from the journal at the time of the write.
type trackedIPAMClaim struct {
	// addErr is the error of the last ADD, and nextWrite is when the status is to be written next.
	addErr    error
	nextWrite time.Time
}

// withTrackedIPAMClaim lets change read and edit the record for a pod's interface, under the lock.
func (f *Feature) withTrackedIPAMClaim(pod *selection.Pod, ifname string, change func(*trackedIPAMClaim)) {
	f.mu.Lock()
	defer f.mu.Unlock()
	owner := lessee.Owner{PodUID: pod.UID, Interface: ifname}
	state := f.states[owner]
	change(&state)
	f.states[owner] = state
}

// recordAddResult schedules a write of an ADD's outcome to the status of the interface's IPAMClaim.
func (f *Feature) recordAddResult(pod *selection.Pod, ifname string, addErr error) {
	f.recordAddResultAfter(0, pod, ifname, addErr)
}

func (f *Feature) recordAddResultAfter(delay time.Duration, pod *selection.Pod, ifname string, addErr error) {
	if len(pod.IPAMClaims) > 0 {
		f.withTrackedIPAMClaim(pod, ifname, func(s *trackedIPAMClaim) { *s = trackedIPAMClaim{addErr: addErr, nextWrite: f.Now().Add(delay)} })
		clock.Wake(f.wake)
	}
}

func (f *Feature) forgetPod(pod *corev1.Pod) {
	f.mu.Lock()
	defer f.mu.Unlock()
	maps.DeleteFunc(f.states, func(o lessee.Owner, _ trackedIPAMClaim) bool { return o.PodUID == identity.RuntimePodUID(pod) })
}

// ofInterface returns the IPAMClaim of an interface, or the zero value if the pod names none. While the
// IPAMClaim does not exist, the plugin retries the ADD for some seconds: a pod often starts before its
// IPAMClaims are created.
//
// Each call reads the IPAMClaim. Agents do not watch IPAMClaims, because their number grows with the cluster,
// so nothing would show that a copy is outdated. A status is always written after its object is created.
func (f *Feature) ofInterface(ctx context.Context, pod *selection.Pod, q *cni.AddRequest) (none selection.IPAMClaim, err error) {
	name, ok := pod.IPAMClaims[q.Interface]
	if !ok {
		return none, nil
	}
	ipamClaim, err := f.fetchIPAMClaim(ctx, pod, q.Interface, name)
	if ipamClaim == nil {
		return none, err
	}
	// Before the ADD, only the name of the NetworkAttachmentDefinition is known, so a mismatch is no error yet.
	network := cmp.Or(q.Network, (&selection.Input{Pod: pod.Object, Decoded: pod}).Networks()[q.Interface])
	usable, err := forecast.CheckIPAMClaim(ipamClaim, pod, q.Interface, network, f.Config.Identities().Machines)
	switch {
	case err == nil:
		return usable, nil
	case q.Network == "":
		return selection.IPAMClaim{Name: ipamClaim.Name, IPs: ipamClaim.Status.IPs}, nil
	}
	f.recordAddResult(pod, q.Interface, nil) // Only an ADD in the IPAMClaim's own network may change its status.
	return none, agentapi.InvalidConfigError(err)
}

// fetchIPAMClaim fetches the IPAMClaim with the given name or, if name is empty, the IPAMClaim that is named
// after the interface. Interfaces of a virtual machine that share one reference each get the IPAMClaim that
// the ipam-extensions generate.
func (f *Feature) fetchIPAMClaim(ctx context.Context, pod *selection.Pod, ifname, name string) (*ipamclaim.IPAMClaim, error) {
	if pod.Machine != "" && pod.SharesIPAMClaimReference(ifname) && !pod.IsIPAMClaimNamedAfterInterface(name, ifname) {
		networks, err := f.fetchMachineNetworks(ctx, pod)
		if err != nil {
			return nil, fmt.Errorf("find the IPAMClaim of interface %s: %w", ifname, err)
		}
		for i, n := range slices.DeleteFunc(networks, func(n kubevirt.Network) bool { return n.Primary }) {
			if ifname == selection.KubeVirtInterfaceName(n.Name) || ifname == selection.OrdinalInterfaceName(i+1) {
				name = cmp.Or(ipamclaim.GeneratedName(pod.Machine, n.Name), name)
				break
			}
		}
	}
	missing := fmt.Errorf("IPAMClaim %s/%s is %w: the pod starts when the claim exists", pod.Object.Namespace, name, agentapi.ErrRetrySoon)
	options := metav1.SingleObject(metav1.ObjectMeta{Name: name})
	if name == "" {
		options = metav1.ListOptions{LabelSelector: ipamclaim.MachineLabel + "=" + pod.Machine}
		missing = fmt.Errorf("interface %s names the IPAMClaim of another interface, and its own is %w: give each interface a claim", ifname, agentapi.ErrRetrySoon)
	}
	isWanted := func(listed string) bool { return listed == name || pod.IsIPAMClaimNamedAfterInterface(listed, ifname) }
	found, err := f.findIPAMClaim(ctx, pod.Object.Namespace, options, isWanted)
	switch {
	case apierrors.IsNotFound(err):
		return nil, fmt.Errorf("interface %s names an IPAMClaim, and the cluster lacks that kind (%w): install the CustomResourceDefinition %s "+
			"of k8snetworkplumbingwg/ipamclaims, or remove allowPersistentIPs from the network", ifname, err, ipamclaim.CRDName)
	case err != nil:
		return nil, fmt.Errorf("read the IPAMClaim of interface %s: %w", ifname, err)
	case found == nil:
		return nil, missing
	}
	return found, nil
}

// findIPAMClaim returns the first selected IPAMClaim whose name is wanted, or nil.
func (f *Feature) findIPAMClaim(ctx context.Context, namespace string, o metav1.ListOptions, isWanted func(name string) bool) (found *ipamclaim.IPAMClaim, err error) {
	select {
	case f.reads <- struct{}{}:
		defer func() { <-f.reads }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	_, err = bounded.List(ctx, f.Kube.IPAMClaims(namespace).List, o, func(listed *ipamclaim.IPAMClaim) bool {
		if isWanted(listed.Name) {
			found = listed
		}
		return found == nil
	})
	return found, err
}

// WriteDueStatuses writes the status of each IPAMClaim whose write is due, and returns the pause until the next call.
func (f *Feature) WriteDueStatuses(ctx context.Context) time.Duration {
	pause := ipamClaimResyncPeriod
	for _, cached := range f.Pods.Informer.All() {
		if !identity.RefersToIPAMClaim(cached) {
			continue
		}
		pod := selection.DecodePod(cached, f.Config.Identities())
		for ifname, name := range pod.IPAMClaims {
			if err := f.writeStatusIfDue(ctx, pod, ifname, name); err != nil && ctx.Err() == nil {
				f.Log.Warn("write the status of an IPAMClaim", "outcome", "retry", "pod", pod.Object.Namespace+"/"+pod.Object.Name, "err", err)
				f.withTrackedIPAMClaim(pod, ifname, func(s *trackedIPAMClaim) { s.nextWrite = time.Time{} })
				pause = min(pause, ipamClaimRetryPause)
				continue
			}
			f.withTrackedIPAMClaim(pod, ifname, func(s *trackedIPAMClaim) { pause = min(pause, s.nextWrite.Sub(f.Now())) })
		}
	}
	return pause
}

// writeStatusIfDue writes the status of one IPAMClaim if a write is due. During a live migration,
// only the node that has the lease writes it.
func (f *Feature) writeStatusIfDue(ctx context.Context, pod *selection.Pod, ifname, name string) error {
	var due bool
	var addErr error
	f.withTrackedIPAMClaim(pod, ifname, func(s *trackedIPAMClaim) {
		if due, addErr = !f.Now().Before(s.nextWrite), s.addErr; due {
			s.nextWrite = f.Now().Add(ipamClaimResyncPeriod)
		}
	})
	if !due || !cluster.WouldRecreateSandbox(pod.Object) {
		return nil
	}
	owner := lessee.Owner{PodUID: pod.UID, Interface: ifname}
	assigned, err := agentapi.AssignedConfigs(f.Lessee, func(e *lessee.Entry) bool {
		return e.Owner == owner && e.Namespace == pod.Object.Namespace && e.PoolKnown() && !e.Moved
	})
	nothingToReport := len(assigned) == 0 && addErr == nil
	if err != nil || nothingToReport {
		return err
	}
	ipamClaim, err := f.fetchIPAMClaim(ctx, pod, ifname, name)
	if errors.Is(err, agentapi.ErrRetrySoon) || apierrors.IsNotFound(err) {
		return nil
	}
	if ipamClaim == nil {
		return err
	}
	was := ipamClaim.Status
	ipamClaim.Status = ipamClaimStatusAfterAdd(ipamClaim, pod.Object.Name, assigned, addErr)
	if !reflect.DeepEqual(was, ipamClaim.Status) {
		_, err = f.Kube.IPAMClaims(pod.Object.Namespace).UpdateStatus(ctx, ipamClaim, metav1.UpdateOptions{})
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
