package inventory

import (
	"net/netip"
	"slices"
	"strings"
	"testing"

	"go4.org/netipx"

	"github.com/holdfast-ipam/holdfast/internal/diagnose/view"
	"github.com/holdfast-ipam/holdfast/lease"
)

func poolOf(t *testing.T, ranges ...string) view.Pool {
	var b netipx.IPSetBuilder
	for _, r := range ranges {
		b.AddRange(netipx.MustParseIPRange(r))
	}
	set, err := b.IPSet()
	if err != nil {
		t.Fatal(err)
	}
	return view.Pool{Name: "p", Addresses: set}
}

func TestMapHasAsManyDetailsAsFit(t *testing.T) {
	const all64 = "fd00::-fd00::ffff:ffff:ffff:ffff"
	for name, c := range map[string]struct {
		ranges, kept []string
		bits         int
		isPartial    bool
		want         []string
	}{
		"a small pool is whole": {[]string{"10.0.0.2-10.0.0.9", "10.0.0.11-10.0.0.11"}, []string{"10.0.0.3"}, 0, false,
			[]string{"10.0.0.0 __fkffrr", "10.0.0.8 ff_f____"}},
		"a /16 has the rows in use": {[]string{"10.1.0.0-10.1.255.255"}, []string{"10.1.7.9", "10.1.200.0"}, 0, true,
			[]string{"10.1.7.8 fkffffff", "10.1.200.0 kfffffff"}},
		"an unused /64 has one row": {[]string{all64}, nil, 0, true, []string{"fd00:: ffffffff"}},
		"a /64 is zoomed until its addresses fit": {[]string{all64}, []string{"fd00::1", "fd00::20", "fd00::ffff:0:0:0"}, 3, true,
			[]string{"fd00:: kfffkfff", "fd00::ffff:0:0:0 kfffffff"}},
		"the last addresses end the map": {[]string{"255.255.255.254-255.255.255.255"}, nil, 0, false, []string{"255.255.255.248 ______ff"}},
	} {
		r := &Records{Blocks: map[netip.Prefix]lease.Block{}, Pods: map[string]*view.Pod{}, Reserved: []view.Pool{poolOf(t, "10.0.0.6-10.0.0.7")}}
		for _, text := range c.kept {
			addr := netip.MustParseAddr(text)
			b, err := lease.NewBlock(lease.BlockOf(addr))
			if err != nil {
				t.Fatal(err)
			}
			b.Hold(addr, lease.Identity{Namespace: "shop", Pod: "db-0", Interface: "eth0"})
			r.Blocks[b.Prefix()] = b
		}
		m := r.MapOfPool(poolOf(t, c.ranges...), 3, 2)
		var got []string
		for _, row := range m.Rows {
			var cells strings.Builder
			for _, state := range row.Cells {
				cells.WriteByte((state + "_")[0])
			}
			got = append(got, row.First.String()+" "+cells.String())
		}
		if !slices.Equal(got, c.want) || m.CellBits != c.bits || m.IsPartial != c.isPartial {
			t.Errorf("%s: the map is %q with %d bits, partial: %t", name, got, m.CellBits, m.IsPartial)
		}
	}
}
