package fence

import (
	"context"
	"fmt"
	"net/netip"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/holdfast-ipam/holdfast/internal/controller/reconcile"
	"github.com/holdfast-ipam/holdfast/internal/ipam/assignment"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
	"github.com/holdfast-ipam/holdfast/lease"
)

// The agent of a node that is gone cannot log the release of its addresses, so the controller does. When the
// leases end, Kubernetes has long deleted the node's pods and most of their SpiderEndpoints. Therefore the
// controller notes the pods' addresses as soon as the node is gone.

// lostAssignments holds the addresses that the nodes which are gone still lease, with the pods that had them.
type lostAssignments struct {
	mu sync.Mutex
	// byNodeUID has a record for each leased address. The record names no pod if none is known.
	byNodeUID map[string]map[netip.Addr]assignment.Record
}

func (l *lostAssignments) hasNode(uid string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.byNodeUID[uid] != nil
}

func (l *lostAssignments) forgetNode(uid string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.byNodeUID, uid)
}

// noteAssignmentsOfLostNode notes which pods have the addresses of a node that is gone, unless that is known
// already. It makes one request.
func (r *reconciler) noteAssignmentsOfLostNode(ctx context.Context, lessee lease.Node) error {
	if _, gone := r.fencer.nodeGoneSince(lessee); !gone || r.lost.hasNode(lessee.UID) {
		return nil
	}
	pods, err := r.fencer.Pods(ctx, lessee.Name)
	if err != nil {
		return fmt.Errorf("list the pods of node %s: %w", lessee.Name, err)
	}
	r.lost.mu.Lock()
	defer r.lost.mu.Unlock()
	records, endpointKeys := map[netip.Addr]assignment.Record{}, []string{}
	for _, b := range r.Blocks.By(reconcile.IndexBlocksByNodeUID, lessee.UID) {
		for offset := range b.Block.LeasedTo(lessee.UID).Offsets() {
			addr := b.Block.Addr(offset)
			records[addr] = assignment.Record{Address: addr, Node: lessee.Name}
			if pin, ok := b.Block.PinAt(addr); ok && pin.Holder().IsObject() {
				endpointKeys = append(endpointKeys, pin.Holder().Key())
			}
		}
	}
	for i := range pods {
		r.addPodToRecords(records, &pods[i], endpointKeys)
	}
	if _, gone := r.fencer.nodeGoneSince(lessee); gone && len(records) > 0 {
		if r.lost.byNodeUID == nil {
			r.lost.byNodeUID = map[string]map[netip.Addr]assignment.Record{}
		}
		r.lost.byNodeUID[lessee.UID] = records
	}
	return nil
}

// addPodToRecords names a pod in the records of the addresses that its status or SpiderEndpoint lists.
// machineKeys are the cache keys of the endpoints that are not named like their pods.
func (r *reconciler) addPodToRecords(records map[netip.Addr]assignment.Record, pod *corev1.Pod, machineKeys []string) {
	if !cluster.MayHaveAddresses(pod) {
		return
	}
	var addrs []lease.EndpointAddress
	for _, ip := range pod.Status.PodIPs {
		addr, _ := netip.ParseAddr(ip.IP) // The zero Addr has no record.
		addrs = append(addrs, lease.EndpointAddress{Interface: cluster.FirstInterface, Addr: addr})
	}
	for _, key := range append(machineKeys, pod.Namespace+"/"+pod.Name) {
		if e, ok := r.Endpoints.Get(key); ok && e.Record.PodUID == string(pod.UID) {
			addrs = append(addrs, e.Record.Addresses...)
		}
	}
	for _, a := range addrs {
		if record, leased := records[a.Addr]; leased && !a.Parked() {
			record.Namespace, record.Pod, record.PodUID = pod.Namespace, pod.Name, identity.RuntimePodUID(pod)
			record.Owner = assignment.FormatOwner(identity.TopOwner(pod))
			record.Interface, record.Pool = a.Interface, assignment.DecodePool(a.Detail)
			records[a.Addr] = record
		}
	}
}

// logReleasesOfLostNodes logs the addresses whose lease a node that is gone has lost by a change of a block.
// Either the controller has ended the lease, or the node of a pod's successor has taken it over.
func (r *reconciler) logReleasesOfLostNodes(was, is *lease.Block) {
	r.lost.mu.Lock()
	defer r.lost.mu.Unlock()
	for _, l := range was.Leases {
		records := r.lost.byNodeUID[l.Node.UID]
		for offset := range (l.Addrs &^ is.LeasedTo(l.Node.UID)).Offsets() {
			record, ok := records[was.Addr(offset)]
			// A line without a pod would seem to end the assignment that the next node has just logged.
			isMisleading := record.PodUID == "" && is.Leased().Has(offset)
			if ok && !isMisleading {
				if record.Pool == "" {
					record.Pool = r.PoolOf(record.Address)
				}
				record.Log(r.Log, time.Now(), assignment.Released, assignment.NodeLost)
			}
			delete(records, was.Addr(offset))
		}
		if len(records) == 0 {
			delete(r.lost.byNodeUID, l.Node.UID)
		}
	}
}
