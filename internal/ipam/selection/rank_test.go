package selection_test

import (
	"net/netip"
	"testing"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
	"github.com/holdfast-ipam/holdfast/lease"
)

func TestEachRefusedAddressHasItsReason(t *testing.T) {
	addr, other := netip.MustParseAddr("10.1.0.1"), []netip.Addr{netip.MustParseAddr("10.1.0.2")}
	for claim, test := range map[string]struct {
		kept     lease.Kept
		wants    selection.Wants
		required bool
		want     lease.Refusal
		isLoss   bool
	}{
		"a pod that stays keeps an address of other nodes": {kept: lease.Kept{Interface: "net1"}},
		"a pod that has moved loses it":                    {kept: lease.Kept{Interface: "net1", Whence: lease.Elsewhere}, want: lease.LostByMove, isLoss: true},
		"a pod that may have stayed keeps it":              {kept: lease.Kept{Interface: "net1", Whence: lease.ProbablyHere}},
		"unless it must not start on the wrong node":       {kept: lease.Kept{Interface: "net1", Whence: lease.ProbablyHere}, required: true, want: lease.LostByMove, isLoss: true},
		"a static address does not replace it":             {kept: lease.Kept{Interface: "net1"}, wants: selection.Wants{Chosen: other}},
		"a binding one does":                               {kept: lease.Kept{Interface: "net1"}, wants: selection.Wants{Chosen: other, OnlyChosen: true}, want: lease.Overridden},
		"it follows its network to this interface":         {kept: lease.Kept{Interface: "net2"}},
		"but not before the ADD":                           {kept: lease.Kept{Interface: "net2"}, wants: selection.Wants{IsEarly: true}, want: lease.Unsuited},
		"nor while the pod uses it elsewhere":              {kept: lease.Kept{Interface: "net2", InUseOn: "net2"}, want: lease.OnOtherInterface},
	} {
		annotations := map[string]string{"k8s.v1.cni.cncf.io/networks": "lan"}
		if test.required {
			annotations[selection.NodeAffinityAnnotation] = selection.AffinityRequired
		}
		in := inputOnRack(annotations, &v2beta1.SpiderIPPool{Name: "old", Spec: v2beta1.IPPoolSpec{NodeName: []string{"far"}}})
		in.Config.Name = "lan"
		k := test.kept
		k.Addr, k.Source, k.Detail = addr, lease.FromEndpoint, []byte(`{"pool":"old","network":"lan"}`)
		got := selection.NewHeir(in, &selection.SelectedPools{}).Rank(&lease.Holdings{Kept: []lease.Kept{k}}, test.wants)
		if len(got) != 1 || got[0].Refusal != test.want || (got[0].Loss != "") != test.isLoss || (got[0].Blocks != nil) != test.required {
			t.Errorf("%s: got %+v, want the refusal %q", claim, got, test.want)
		}
	}
}
