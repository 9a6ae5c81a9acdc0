package lease_test

import (
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-ipam/holdfast/lease"
)

func TestRankPutsTheBestMatchAndTheLaterRecordFirst(t *testing.T) {
	// A record is written as its source and its last byte, such as J1. Its pod has used it on this node at the second used.
	record := func(name string, match lease.Match, pod string, used int64) lease.Candidate {
		c := lease.Candidate{Addr: netip.MustParseAddr("10.0.0." + name[1:]), Match: match, PodUID: pod}
		if name[0] == 'E' {
			c.Source = lease.FromEndpoint
		}
		if used > 0 {
			c.Since = time.Unix(used, 0)
		}
		return c
	}
	const own, usable = lease.SamePlace, lease.Usable
	for claim, test := range map[string]struct {
		judged          []lease.Candidate
		endpointIsNewer bool
		want            string
	}{
		"the match goes before the source":                 {[]lease.Candidate{record("J1", usable, "a", 1), record("E2", own, "", 0)}, false, "E2 J1"},
		"the journal goes before an endpoint of this node": {[]lease.Candidate{record("J1", own, "a", 1), record("E2", own, "", 0)}, false, "J1 E2"},
		"another node's endpoint goes before the journal":  {[]lease.Candidate{record("J1", own, "a", 1), record("E2", own, "", 0)}, true, "E2 J1"},
		"only the journal's latest record counts":          {[]lease.Candidate{record("J2", own, "b", 2), record("J1", own, "a", 1)}, false, "J2 (J1)"},
		"an earlier record with another match counts":      {[]lease.Candidate{record("J2", usable, "b", 2), record("J1", own, "a", 1)}, false, "J1 J2"},
		"the endpoint decides between addresses of one pod": {[]lease.Candidate{
			record("J2", usable, "a", 2), record("J1", usable, "a", 1), record("E1", usable, "a", 1), record("E2", usable, "a", 2),
		}, false, "E1 E2 J2 (J1)"},
		"a later pod's address is in no tie": {[]lease.Candidate{
			record("J2", usable, "b", 2), record("J1", usable, "a", 1), record("E1", usable, "a", 1), record("E2", usable, "b", 2),
		}, false, "J2 (J1) E1 E2"},
	} {
		held := lease.Holdings{EndpointIsNewer: test.endpointIsNewer}
		var got []string
		for _, c := range held.Rank(test.judged) {
			name := map[lease.Source]string{lease.FromJournal: "J", lease.FromEndpoint: "E"}[c.Source] + strings.TrimPrefix(c.Addr.String(), "10.0.0.")
			if c.Refusal == lease.Outdated {
				name = "(" + name + ")"
			}
			got = append(got, name)
		}
		if strings.Join(got, " ") != test.want {
			t.Errorf("%s: the order is %s, want %s", claim, got, test.want)
		}
	}
}
