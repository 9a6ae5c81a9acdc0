package subnets

import (
	"encoding/json"
	"fmt"
	"strings"
	"time"

	"go4.org/netipx"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/base/metrics"
	"github.com/holdfast-ipam/holdfast/internal/controller/admission"
	"github.com/holdfast-ipam/holdfast/internal/feature/subnets/subnetplan"
	"github.com/holdfast-ipam/holdfast/internal/kube/application"
)

const (
	// maxControlledPoolsBytes is the size above which status.controlledIPPools is omitted. The API server rejects
	// objects above 1.5 MiB, and the counts of a SpiderSubnet that cannot be written would become stale.
	maxControlledPoolsBytes = 768 << 10
	// maxListedConflicts is how many violated rules the Conflicting condition lists.
	maxListedConflicts = 3
)

// ControlledPool is one entry of status.controlledIPPools, in Spiderpool's format.
type ControlledPool struct {
	IPs []string `json:"ips"`
	// Application names the workload of an automatic pool, such as apps_v1_Deployment_shop_web.
	Application string `json:"application,omitempty"`
}

// NewControlledPool returns the entry that lists these addresses for a pool.
func NewControlledPool(p *v2beta1.SpiderIPPool, addrs subnetplan.Set) ControlledPool {
	entry := ControlledPool{IPs: append([]string{}, v2beta1.FormatRanges(addrs.IPSet())...)}
	if application.IsAutomatic(p) {
		id := application.KeyOfPool(p).Application
		entry.Application = strings.Join([]string{strings.Replace(application.APIVersionOfPool(p), "/", "_", 1), id.Kind, id.Namespace, id.Name}, "_")
	}
	return entry
}

// division describes how the addresses of a SpiderSubnet are divided among pools.
type division struct {
	// addrs holds the addresses of the SpiderSubnet. It is empty if the spec is invalid, and specErr then says why.
	addrs   subnetplan.Set
	specErr error
	// allocated holds the addresses in addrs that pools have.
	allocated subnetplan.Set
	// routers holds the routers of the SpiderSubnet and of the pools in its network.
	routers []netipx.IPRange
	pools   map[string]ControlledPool
}

// divide computes the division of a SpiderSubnet. others and pools are the objects in its network. The result has
// the members of the SpiderSubnet and any other pool with its addresses, so an address that it omits is in no pool.
// A pool that is being deleted still has its addresses.
func divide(s *v2beta1.SpiderSubnet, others []*v2beta1.SpiderSubnet, pools []v2beta1.SpiderIPPool) *division {
	addrs, err := s.Spec.AsPool().Addresses()
	d := &division{addrs: subnetplan.SetOf(addrs), specErr: err, routers: subnetplan.RoutersOf(s.Spec.AsPool()), pools: map[string]ControlledPool{}}
	var allocated []netipx.IPRange
	for i := range pools {
		p := &pools[i]
		d.routers = append(d.routers, subnetplan.RoutersOf(&p.Spec)...)
		listed, _ := subnetplan.AddressesOf(&p.Spec)
		for _, u := range p.Spec.Unusable() { // Spiderpool lists the network and broadcast addresses too.
			listed = append(listed, netipx.IPRangeFrom(u.Addr, u.Addr))
		}
		listed = subnetplan.Union(listed)
		inSubnet, frame := listed.Within(d.addrs), admission.SubnetOfPool(p, others)
		if isMember := frame != nil && frame.Name == s.Name; isMember || len(inSubnet) > 0 {
			d.pools[p.Name] = NewControlledPool(p, listed)
			allocated = append(allocated, inSubnet...)
		}
	}
	d.allocated = subnetplan.Union(allocated)
	return d
}

// setStatus overwrites the status of a SpiderSubnet. conflicts are the reasons why the webhook would reject it.
func (d *division) setStatus(s *v2beta1.SpiderSubnet, conflicts field.ErrorList) error {
	text, err := json.Marshal(d.pools)
	if err != nil {
		return fmt.Errorf("encode the pools of SpiderSubnet %s: %w", s.Name, err)
	}
	s.Status = v2beta1.SubnetStatus{TotalIPCount: new(d.addrs.Count()), AllocatedIPCount: new(d.allocated.Count()), Conditions: s.Status.Conditions}
	if len(d.pools) > 0 && len(text) <= maxControlledPoolsBytes {
		s.Status.ControlledIPPools = new(string(text))
	}
	usable := metav1.Condition{Type: v2beta1.ConditionUsable, Status: metav1.ConditionTrue, Reason: "SpecUnderstood", Message: "the spec is valid"}
	conflicting := metav1.Condition{Type: v2beta1.ConditionConflicting, Status: metav1.ConditionFalse, Reason: "RulesKept", Message: "no rule is broken"}
	if d.specErr != nil {
		usable.Status, usable.Reason, usable.Message = metav1.ConditionFalse, "SpecRefused", d.specErr.Error()
	} else if len(conflicts) > 0 {
		conflicting.Status, conflicting.Reason = metav1.ConditionTrue, "RuleBroken"
		conflicting.Message = conflicts[:min(len(conflicts), maxListedConflicts)].ToAggregate().Error()
	}
	for _, c := range []metav1.Condition{usable, conflicting} {
		c.ObservedGeneration = s.Generation
		meta.SetStatusCondition(&s.Status.Conditions, c)
	}
	return nil
}

// countByState returns the metrics of the SpiderSubnet.
func (d *division) countByState(reservations []*v2beta1.SpiderReservedIP) metrics.SubnetCounts {
	unallocated := d.addrs.Without(d.allocated)
	withheld := unallocated.Within(subnetplan.Union(subnetplan.ReservedBy(reservations), d.routers))
	counts := metrics.SubnetCounts{Allocated: d.allocated.Count(), Reserved: withheld.Count(), Free: unallocated.Without(withheld).Count()}
	for _, p := range d.pools {
		if p.Application != "" {
			counts.AutomaticPools++
		} else {
			counts.ManualPools++
		}
	}
	return counts
}

// A quiet SpiderSubnet gets up to immediateWrites status writes without delay, because scripts create a pool and
// then look for free addresses at once. Further changes are gathered into one write per writeInterval.
const (
	immediateWrites = 4
	writeInterval   = 500 * time.Millisecond
)

// pace is a token bucket for the status writes of one SpiderSubnet. The zero value is a full bucket.
type pace struct{ fullAt time.Time }

// delay returns how long the next write has to wait. The result is not positive if it need not wait.
func (p pace) delay(now time.Time) time.Duration {
	return max(p.fullAt.Sub(now), 0) - (immediateWrites-1)*writeInterval
}

func (p pace) afterWrite(now time.Time) pace {
	return pace{fullAt: now.Add(max(p.fullAt.Sub(now), 0) + writeInterval)}
}
