package endpoints

import (
	"errors"
	"net/netip"
	"slices"

	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/lease"
	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

// next returns what an endpoint should be. It has no effect and makes no request. If a rule lacks a fact, next
// returns only that need. A rule that fails changes nothing and stops no other rule, so the draft is valid beside an error.
func next(f *facts) (d draft, missing *need, err error) {
	d = draft{Endpoint: f.stored}
	for _, r := range f.rules() {
		if !r.applies {
			continue
		}
		changed := d
		if failure := r.change(&changed); errors.As(failure, &missing) {
			return draft{}, missing, nil
		} else if failure != nil {
			err = errors.Join(err, failure)
			continue
		}
		if d = changed; d.action == put {
			d.Node = f.node.Name // Even that of the same pod can name another node, if it was bound again after a restore of etcd.
		}
	}
	return d, nil, err
}

// A rule changes the draft that the rules before it have left. It does not write into the draft's slices.
type rule struct {
	applies bool
	change  func(*draft) error
}

// rules returns all rules, in their order.
func (f *facts) rules() []rule {
	if f.occasion == etcdRestored {
		return []rule{{true, f.replayJournal}}
	}
	var (
		isHere       = f.pod != nil
		isLive       = isHere && cluster.WouldRecreateSandbox(f.pod)
		isOfPod      = isHere && f.name == f.pod.Name
		isOfIdentity = isHere && f.name == f.id.Name

		isAssigned = len(f.entries) > 0 && f.occasion != pinningFailed
		isOmitted  = isAssigned && f.omitsEndpoint()
		isListed   = isAssigned && !isOmitted && f.name == f.entries[0].Pod
		watchLags  = len(f.entries) == 0 && f.journalHasOtherPod()
		isIdle     = len(f.entries) == 0 && !watchLags

		isUnrecorded = isIdle && isLive && len(f.retainedFor(f.key)) == 0 && f.reportsUnrecordedAddress(&f.stored)
		// The endpoint may name the pod to which the virtual machine has migrated, and each check would ask again.
		mayHaveLeft = f.occasion == periodic && f.id.Traits().SharesAddresses && (!isAssigned || f.entries[0].Moved || !isLive)
	)
	return []rule{
		// The journal has assigned addresses for the name, so the endpoint lists them, once the watch shows their pod (journal.go).
		{isListed && !mayHaveLeft, func(d *draft) error { return f.list(d, f.entries) }},
		{watchLags, func(*draft) error { return errPodNotInInformerYet }},

		// The pod does not use what is listed (unused.go). The collector watches no pods, and learns from the endpoint that a
		// name gives up its addresses. The endpoint of a stateless pod ends with the pod's addresses.
		{(isIdle || isOmitted) && isLive && isOfPod, f.dropDeclined},
		{isIdle && isLive && isOfIdentity, f.dropUnused},
		{isIdle && !isHere, f.removeIfPodIsElsewhere},
		{isIdle && !isLive && isOfPod, f.removeIfPodHasEnded},

		// Without assigned addresses, a missing record is made from the pod's report, or from what this node retains (missing.go).
		{isUnrecorded && isOfIdentity && !mayHaveLeft, f.listReported},
		{isIdle && !isUnrecorded && f.name == f.key && f.occasion == queued, f.listRetained},

		// Whatever is listed by now stays only if a pin, a sandbox or the journal bears it out (unproven.go).
		{true, f.dropUngranted},
		{isLive && isOfIdentity, f.dropAssumed},
		{isOfPod, f.dropLost},
	}
}

// A draft is what an endpoint should be, and what has to be done for that.
type draft struct {
	lease.Endpoint
	action action
	// unassign has the journal entries whose addresses no sandbox has.
	unassign []lessee.Entry
	// confirmed has the addresses whose blocks need not be read again while the endpoint stays as it is.
	confirmed []netip.Addr
}

type action int

const (
	leave action = iota
	put
	remove
	// forget drops the endpoint from the cache only.
	forget
)

// A fate is what a rule decides for one address.
type fate int

const (
	stays fate = iota
	// parked stays under a placeholder for its interface ([lease.Park]), where another interface can still find it.
	parked
	dropped
	// needsBlock stays unless its block says otherwise.
	needsBlock
)

// sift appends addresses to a list, each as its fate says. The parked ones come last.
func sift(list *[]lease.EndpointAddress, addresses []lease.EndpointAddress, fateOf func(*lease.EndpointAddress) fate) {
	var last []lease.EndpointAddress
	for _, a := range addresses {
		switch fateOf(&a) {
		case stays, needsBlock:
			*list = append(*list, a)
		case parked:
			last = append(last, a)
		}
	}
	for _, a := range last {
		*list = lease.Park(*list, a)
	}
}

// drop removes the addresses that match, and reports whether there were any. The draft then has to be written.
func (d *draft) drop(match func(lease.EndpointAddress) bool) bool {
	if !slices.ContainsFunc(d.Addresses, match) {
		return false
	}
	d.Addresses, d.action = slices.DeleteFunc(slices.Clone(d.Addresses), match), put
	return true
}
