package command

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/holdfast-ipam/holdfast/cmd/kubectl-holdfast/internal/inventory"
	"github.com/holdfast-ipam/holdfast/cmd/kubectl-holdfast/internal/reader"
	"github.com/holdfast-ipam/holdfast/internal/feature/subnets/subnetview"
)

// showSubnet answers `kubectl holdfast show subnet/NAME`, with a row for each pool, each shortage and what is left.
func (s *cliSession) showSubnet(ctx context.Context, r *reader.Reader, name string) error {
	found, err := r.RecordsOfSubnet(ctx, name, true)
	if err != nil {
		return err
	}
	defer s.printNotes(found.Warnings)
	d := found.DescribeSubnet(found.View, name, found.Addresses)
	a := commandOutput{
		kind: "SubnetPools", items: "pools",
		fields: struct {
			inventory.SubnetDescription
			Missing []string `json:"missing,omitempty"`
		}{d, found.Warnings},
		columns: []tableColumn{{name: "POOL"}, {name: "APPLICATION"}, {name: "SIZE"}, {name: "USED"}, {name: "RANGES"}, {name: "NOTE"}},
	}
	for _, p := range d.Pools {
		a.names = append(a.names, "spiderippool/"+p.Name)
		a.rows = append(a.rows, []string{p.Name, orNone(p.Application), formatCount(p.Size), formatCount(p.Used), orNone(strings.Join(p.Ranges, ",")), orNone(p.Note)})
	}
	for _, shortage := range d.Shortages {
		a.rows = append(a.rows, []string{"-", shortage.Application, "-", "-", "-", shortage.Reason})
	}
	left := fmt.Sprintf("left for pools, of %d addresses in %s", d.Size, d.Network)
	a.rows = append(a.rows, []string{"<free>", "-", formatCount(d.Free), "-", subnetview.FormatRanges(d.FreeRanges), left})
	return s.printInOutputFormat(a)
}

// showAllSubnets answers `kubectl holdfast show subnets`.
func (s *cliSession) showAllSubnets(ctx context.Context, r *reader.Reader) error {
	found, err := r.RecordsOfSubnet(ctx, "", false)
	if err != nil {
		return err
	}
	defer s.printNotes(found.Warnings)
	a := commandOutput{kind: "SubnetList", items: "subnets", columns: []tableColumn{{name: "SUBNET"}, {name: "NETWORK"}, {name: "SIZE"}, {name: "IN POOLS"}, {name: "FREE"}}}
	summaries := []inventory.SubnetSummary{}
	for _, name := range slices.Sorted(maps.Keys(found.View.Subnets)) {
		sum := inventory.SummarizeSubnet(found.View, name)
		summaries, a.names = append(summaries, sum), append(a.names, "spidersubnet/"+name)
		a.rows = append(a.rows, []string{name, sum.Network, formatCount(sum.Size), formatCount(sum.InPools), formatCount(sum.Free)})
	}
	if len(summaries) == 0 && s.printsTable() {
		s.errOut.Line("There are no SpiderSubnets.")
		return nil
	}
	a.fields = map[string]any{"subnets": summaries}
	return s.printInOutputFormat(a)
}

// showFreeAddressesOfSubnet answers `kubectl holdfast free subnet/NAME`.
func (s *cliSession) showFreeAddressesOfSubnet(ctx context.Context, r *reader.Reader, name string, count int) error {
	found, err := r.RecordsOfSubnet(ctx, name, false)
	if err != nil {
		return err
	}
	defer s.printNotes(found.Warnings)
	usage := found.UsageOfSubnet(new(found.View.Divide(name)), count)
	a := poolUsageOutput(usage)
	a.kind, a.fields = "SubnetRoom", map[string]any{"subnet": name, "free": usage.Free, "uses": usage.Uses}
	return s.printInOutputFormat(a)
}

func formatCount(n int64) string { return strconv.FormatInt(n, 10) }
