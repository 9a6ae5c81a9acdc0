package routing

import (
	"context"
	"io/fs"
	"log/slog"
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/fstest"
	"testing/synctest"
	"time"

	"go4.org/netipx"
	"k8s.io/client-go/tools/record"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/network/nodenet"
	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

// forwardingProc is a directory /proc in which ip_forward can be changed at any time.
type forwardingProc struct{ value atomic.Value }

func (p *forwardingProc) Open(name string) (fs.File, error) {
	return fstest.MapFS{"sys/net/ipv4/ip_forward": {Data: []byte(p.value.Load().(string))}}.Open(name)
}

func TestForwardingThatIsOffIsNamedWithinHalfAMinuteEachTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		events, proc := record.NewFakeRecorder(100), &forwardingProc{}
		proc.value.Store("1")
		n := &NodeNetworkReconciler{
			Events: events, Log: slog.New(slog.DiscardHandler), Subnets: func() (*netipx.IPSet, error) { return &netipx.IPSet{}, nil }}
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		go func() { _ = n.reportSysctls(ctx, proc) }()
		for i, step := range []struct {
			value  string
			lasts  time.Duration
			events int
		}{{"1", time.Minute, 0}, {"0", 20 * time.Second, 1}, {"1", 20 * time.Second, 0}, {"0", 20 * time.Second, 1}, {"0", eventRepeatPeriod, 1}} {
			proc.value.Store(step.value)
			<-time.After(step.lasts)
			synctest.Wait()
			if len(events.Events) != step.events {
				t.Errorf("step %d: %s of ip_forward=%s make %d events, want %d", i, step.lasts, step.value, len(events.Events), step.events)
			}
			for len(events.Events) > 0 {
				if event := <-events.Events; !strings.HasPrefix(event, "Warning ForwardingOff") {
					t.Errorf("the event is %q", event)
				}
			}
		}
	})
}

func TestContainerGetsAttachmentsAndUnderlaysWhenTheyChange(t *testing.T) {
	s, addr := NewDesiredStateSender("a"), netip.MustParseAddr("10.6.0.9")
	entries := []lessee.Entry{
		{Addr: addr, State: lessee.Assigned, Container: "c", Owner: lessee.Owner{Interface: "net1"}, Netns: map[string]string{"c": "1/cni-1"}},
		{Addr: addr.Next(), State: lessee.Cooling, Container: "d", Netns: map[string]string{"d": "1/cni-2"}},
	}
	pool := func(subnet, gateway string) *v2beta1.SpiderIPPool {
		p := &v2beta1.SpiderIPPool{}
		p.Spec.Subnet, p.Spec.Gateway = subnet, gateway
		return p
	}
	pools := []*v2beta1.SpiderIPPool{pool("10.6.0.0/16", "10.6.0.1"), pool("10.7.0.0/16", ""), pool("fd00::/64", "fd00::1"), pool("10.6.0.0/16", "10.6.0.1")}
	send := func() nodenet.DesiredStateChange {
		s.SetAttachments(attachmentsFromJournal(entries))
		s.SetUnderlays(underlaysOf(pools))
		return s.takeUnsentChange()
	}
	first := send()
	if want := []nodenet.Attachment{{Netns: "cni-1", Interface: "net1", Addr: addr}}; !slices.Equal(first.Attachments, want) {
		t.Errorf("the attachments are %v, want %v", first.Attachments, want)
	}
	if want := []nodenet.Underlay{{Subnet: prefixes("10.6.0.0/16")[0], Gateway: addrsOf("10.6.0.1")[0]}}; !slices.Equal(first.Underlays, want) {
		t.Errorf("the underlays are %v, want %v", first.Underlays, want)
	}
	if again := send(); again.Attachments != nil || again.Underlays != nil {
		t.Errorf("without a change, the container gets %+v", again)
	}
	entries, pools = nil, nil
	if last := send(); last.Attachments == nil || last.Underlays == nil {
		t.Errorf("without pods and pools, the container gets %+v, want empty lists", last)
	}
}
