package dns

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-ipam/holdfast/internal/ipam/holder"
)

const (
	// briefDelay is how long a problem has to last if the next write of a user or an agent may end it.
	briefDelay = 3 * time.Second
	// podStartBurstDelay is how long single pods may lack a SpiderEndpoint without an event. An agent delays
	// these objects for up to 20 s while many pods start.
	podStartBurstDelay = 30 * time.Second
	// eventRepeatInterval is how often a lasting problem is reported. The API server keeps an event for an hour.
	eventRepeatInterval = 30 * time.Minute
)

// problem is the content of a warning on a Service.
type problem struct {
	reason, message string
	// delay is how long the problem has to last before it is reported.
	delay time.Duration
}

// invalidRequest returns the problem for a mistake in a Service's manifest.
func invalidRequest(format string, args ...any) problem {
	return problem{"InvalidEndpointsRequest", fmt.Sprintf(format, args...), 0}
}

// findUnpublishedPods returns a problem if pods of the source have no address for the Service. The problem explains
// the first of these pods. onlyKeptAreRecorded is set if stateless pods get no SpiderEndpoint.
func (p publication) findUnpublishedPods(members []member, onlyKeptAreRecorded bool) []problem {
	unpublished := slices.DeleteFunc(slices.Clone(members), func(m member) bool {
		return slices.ContainsFunc(p.selectAddresses(m.addresses), p.hasFamilyOf)
	})
	delay := podStartBurstDelay
	if len(unpublished) == len(members) {
		delay = briefDelay
	}
	// A terminating pod loses its addresses before it leaves the source's slices.
	if unpublished = slices.DeleteFunc(unpublished, member.isTerminating); len(unpublished) == 0 {
		return nil
	}
	message := fmt.Sprintf("pod %s of Service %s is not published: %s", unpublished[0].podName(), p.source, p.explainMissingAddress(unpublished[0], onlyKeptAreRecorded))
	return []problem{{"PodsNotPublished", message, delay}}
}

// explainMissingAddress says why a pod has no address for the Service, and what the user can do.
func (p publication) explainMissingAddress(m member, onlyKeptAreRecorded bool) string {
	all := m.addresses
	var has []string
	for _, a := range all {
		has = append(has, a.ifname+" from pool "+a.pool)
	}
	switch selected := p.selectAddresses(all); {
	case m.record == nil && onlyKeptAreRecorded:
		return "it has no SpiderEndpoint. With the chart's value ipam.endpoints=statefulset, only pods that keep their addresses have one: set it to all"
	case m.record != nil && len(selected) == 0 && len(all) < len(m.record.Evidence):
		return "its SpiderEndpoint lists an address that no IPBlock shows as this pod's. Create a pool with that address if there is none, or delete the pod"
	case len(all) == 0:
		return "no SpiderEndpoint shows an address of it. Give the pod a network whose addresses come from Holdfast"
	case len(selected) > 0:
		return fmt.Sprintf("it has only an %s address there, and spec.ipFamilies of this Service is %v. Give the pod a pool of that IP version, "+
			"or create the Service again with spec.clusterIP None and without spec.ipFamilies and spec.ipFamilyPolicy", familyOf(selected[0]), p.service.Spec.IPFamilies)
	case p.ifname != "":
		return fmt.Sprintf("it has no address from Holdfast on interface %.80q, only %s. Correct annotation %s, or the pod's networks",
			p.ifname, holder.JoinFirstNames(has, 6), interfaceAnnotation)
	}
	return fmt.Sprintf("it has no address of pool %.200q, only %s. Correct annotation %s, which takes names separated by commas, or the pod's pools",
		strings.Join(p.pools, ","), holder.JoinFirstNames(has, 6), poolAnnotation)
}

// eventSchedule holds the current problems of a Service, each with the time at which its next event is due.
type eventSchedule map[problem]time.Time

// update replaces the problems in the schedule. It returns the problems whose events are due now, and the time until
// the next event, which is zero if there are no problems.
func (s *eventSchedule) update(problems []problem, now time.Time) (due []problem, next time.Duration) {
	before := *s
	*s = eventSchedule{}
	for _, p := range problems {
		at, known := before[p]
		if !known {
			at = now.Add(p.delay)
		}
		if !at.After(now) {
			due, at = append(due, p), now.Add(eventRepeatInterval)
		}
		(*s)[p] = at
		if next == 0 || at.Sub(now) < next {
			next = at.Sub(now)
		}
	}
	return due, next
}
