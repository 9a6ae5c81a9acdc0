package command

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"
	"k8s.io/apimachinery/pkg/util/duration"

	"github.com/holdfast-ipam/holdfast/cmd/kubectl-holdfast/internal/inventory"
	"github.com/holdfast-ipam/holdfast/cmd/kubectl-holdfast/internal/manifest"
	"github.com/holdfast-ipam/holdfast/cmd/kubectl-holdfast/internal/reader"
	"github.com/holdfast-ipam/holdfast/internal/diagnose/view"
)

func (s *cliSession) newShowAddressesCommand() *cobra.Command {
	var withHistory bool
	var count int
	cmd := &cobra.Command{
		Use:   "show [ADDRESS | CIDR | KIND/NAME | networks | subnets]",
		Short: "Show all pools, or which pod has an address and what keeps it",
		Long: "Without an argument, show each pool with its range and its use, and the pods that wait for their network. With -n,\n" +
			"show only what concerns that namespace.\n\n" +
			"For an address, show which pod has it, since when, on which node and interface, what keeps it from other pods, and\n" +
			"which pods had it before, as far as the agents remember them. For a CIDR, a pod, a workload, a pool or a node, show\n" +
			"all of its addresses. On a terminal, a pool begins with a map, its free addresses and its parts. For a subnet, show its\n" +
			"pools and what is left.\n\n" +
			"The kinds are pod, sts, deployment and other workloads, vm, pool, subnet, network and node. A name needs no kind if\n" +
			"only one object has it.",
		Example: `  # Is a pool running out, and does a pod wait?
  kubectl holdfast show
  # A map of a pool, and what is free
  kubectl holdfast show pool/office
  # Who has this address, and who had it before?
  kubectl holdfast show 10.6.168.101
  # All addresses of a pod, also after it is gone, if its name keeps them
  kubectl holdfast show pod/web-0 -n shop
  # Which application has which range of a subnet?
  kubectl holdfast show subnet/lan
  # A node's assigned and spare addresses, as JSON
  kubectl holdfast show node/worker-1 -o json`,
		Args:              requireArgs(0, 1, "10.6.168.101"),
		ValidArgsFunction: onlyFirst(s.completeSubject(append(workloadKinds(), pods, machines, pools, subnets, nodes), []string{pods, pools, subnets, nodes})),
		RunE: func(cmd *cobra.Command, args []string) error {
			if count < 0 || count > maxPoolPartsToList {
				return fmt.Errorf("--count is %d: type a number up to %d", count, maxPoolPartsToList)
			}
			if len(args) > 0 {
				return s.showArgument(cmd.Context(), withKindJoined(args)[0], withHistory && s.showsHistory(), count)
			}
			r, err := s.newClusterReader()
			if err != nil {
				return err
			}
			return s.showOverview(cmd.Context(), r)
		},
	}
	cmd.Flags().IntVar(&count, "count", 0, "also list so many free addresses of a pool, and so many of its parts, whether a node has them or not")
	s.addOutputFlags(cmd)
	cmd.Flags().BoolVarP(&s.allNamespaces, "all-namespaces", "A", false, "look for the pod in all namespaces, or show the pools of all")
	cmd.Flags().BoolVar(&withHistory, "history", true, "ask every agent for the last holders of an address")
	return cmd
}

// showsHistory reports whether the output has room for the history. Scripts that ask for lines expect only addresses.
func (s *cliSession) showsHistory() bool {
	return s.output != "name" && !s.noHeaders && !strings.HasPrefix(s.output, "custom-columns")
}

// showArgument answers `kubectl holdfast show`. The argument is an IP address, a CIDR, or the name of a pod, pool,
// subnet, network or node. Only an address has a history.
func (s *cliSession) showArgument(ctx context.Context, text string, withHistory bool, count int) error {
	kind, name, hasKind := strings.Cut(text, "/")
	addr, isAddr := parseAddress(text)
	workload, isWorkload := manifest.FindWorkloadKind(kind)
	unknownKind := !isAddr && hasKind && !isWorkload && canonicalKind(kind) == ""
	missingName := hasKind && name == ""
	if unknownKind || missingName {
		return fmt.Errorf("%q is no address, and no pod/NAME, sts/NAME, pool/NAME, subnet/NAME or node/NAME: name the namespace of a pod with -n", text)
	}
	r, err := s.newClusterReader()
	if err != nil {
		return err
	}
	namespace, err := s.selectedNamespace()
	if err != nil {
		return err
	}
	if kind = canonicalKind(kind); !isAddr && !hasKind {
		if kind, name, err = findKindOfName(ctx, r, namespace, text); err != nil {
			return err
		}
	}
	var records *reader.AddressRecords
	var history *inventory.AddressHistory
	prefix, _ := netip.ParsePrefix(text)
	switch {
	case prefix.IsValid() && prefix == prefix.Masked() && !prefix.IsSingleIP(): // Anything else is an address as `ip addr` prints it.
		return s.showPrefix(ctx, r, prefix)
	case isAddr && withHistory:
		records, history, err = findRecordsAndHistory(ctx, r, addr, namespace)
	case isAddr:
		records, err = requireKnownAddress(r.RecordsOfAddress(ctx, addr, namespace))
	case isWorkload && hasKind:
		records, err = r.RecordsOfWorkload(ctx, workload, namespace, name)
	case kind == pools && name == "":
		return s.showAllPools(ctx, r)
	case kind == pools:
		return s.showPool(ctx, r, name, count)
	case kind == networks:
		return s.showNetworks(ctx, r, name)
	case kind == subnets && name == "":
		return s.showAllSubnets(ctx, r)
	case kind == subnets:
		return s.showSubnet(ctx, r, name)
	case kind == nodes:
		records, err = r.RecordsOfNode(ctx, name)
	default:
		records, err = r.RecordsOfPod(ctx, namespace, name)
	}
	if errors.Is(err, errInNoPool) {
		if subnet := r.FindSubnetOfAddress(ctx, addr); subnet != "" {
			return fmt.Errorf("%s is in SpiderSubnet %s, and in no pool: kubectl holdfast show subnet/%[2]s lists its pools", addr, subnet)
		}
	}
	if err != nil {
		return err
	}
	return s.printAddresses(records, history)
}

// printAddresses prints the addresses in the records, and their history, which may be nil.
func (s *cliSession) printAddresses(found *reader.AddressRecords, history *inventory.AddressHistory) error {
	if len(found.Addresses) == 0 && s.printsTable() {
		s.errOut.Line("No addresses are in use or spare there.")
		if o := found.Origin; o.Application != "" {
			s.errOut.Line(fmt.Sprintf("It is the automatic pool of %s, from SpiderSubnet %s.", o.Application, o.Subnet))
		}
	} else if err := s.printInOutputFormat(addressListOutput(found, history)); err != nil {
		return err
	}
	if history != nil && s.printsTable() {
		if err := s.printHistoryTable(history); err != nil {
			return err
		}
	}
	s.printNotes(found.Warnings)
	return nil
}

// parseAddress parses an address as people paste it, with or without a prefix length.
func parseAddress(text string) (netip.Addr, bool) {
	addr, err := netip.ParseAddr(text)
	if prefix, other := netip.ParsePrefix(text); other == nil {
		addr, err = prefix.Addr(), nil
	}
	return addr.Unmap().WithZone(""), err == nil
}

// errInNoPool ends the message about an unused address that no pool has.
var errInNoPool = errors.New("is in no pool: kubectl get spiderippools lists the subnets of all pools")

// requireKnownAddress rejects the lookup of one address if it has nothing to show: the address's records could not be
// read, or the address is unused and outside every pool.
func requireKnownAddress(records *reader.AddressRecords, err error) (*reader.AddressRecords, error) {
	if err != nil {
		return nil, err
	}
	switch a := records.DescribeAddresses(records.Addresses...)[0]; {
	case records.IsHidden(a.Namespace): // Its owner is known.
	case a.State == inventory.StateUnknown && !slices.Contains(records.SilentNodes, a.Node) && len(records.Warnings) > 0:
		return nil, fmt.Errorf("the holder of %s is unknown: %s", a.Address, strings.Join(records.Warnings, "; "))
	case a.State == inventory.Free && len(a.Pools) == 0 && records.Pools != nil:
		return nil, fmt.Errorf("%s %w", a.Address, errInNoPool)
	}
	return records, nil
}

// canonicalKind maps kubectl's names and short names of a kind to one word. It returns "" for other kinds.
func canonicalKind(text string) string {
	switch strings.ToLower(text) {
	case "pod", "pods", "po", "se", "spiderendpoint", "spiderendpoints":
		return pods
	case "pool", "pools", "sp", "spiderippool", "spiderippools":
		return pools
	case "subnet", "subnets", "ss", "spidersubnet", "spidersubnets":
		return subnets
	case "vm", "vms", "vmi", "virtualmachine", "virtualmachines", "virtualmachineinstance":
		return machines
	case "node", "nodes", "no":
		return nodes
	case "network", "networks", "net-attach-def", "network-attachment-definitions", "smc", "spidermultusconfigs":
		return networks
	}
	return ""
}

// findKindOfName returns the kind of the object that a word names. It fails if no such object exists, or if objects
// of several kinds have the name. A subnet counts only if no pod, pool or node has its name, and the words "subnets",
// "pools" and "networks" then give an empty name.
func findKindOfName(ctx context.Context, r *reader.Reader, namespace, word string) (kind, name string, err error) {
	kinds, err := r.KindsWithObjectNamed(ctx, namespace, word)
	switch {
	case err != nil:
		return "", "", err
	case len(kinds) == 1:
		return kinds[0], word, nil
	case len(kinds) > 1:
		return "", "", fmt.Errorf("there is a %s and a %s of the name %s: type %s/%s", kinds[0], kinds[1], word, kinds[0], word)
	case r.HasSubnet(ctx, word):
		return subnets, word, nil
	case canonicalKind(word) == subnets, canonicalKind(word) == pools, canonicalKind(word) == networks:
		return canonicalKind(word), "", nil
	case strings.Trim(word, "0123456789.") == "" || strings.Contains(word, ":"):
		return "", "", fmt.Errorf("%q is no address: type one like 10.6.168.101 or fd00::1", word)
	case namespace == "":
		return "", "", fmt.Errorf("there is no pod, pool or node %s", word)
	}
	return "", "", fmt.Errorf("there is no pod %s in namespace %s, and no pool or node of that name: name the namespace with -n", word, namespace)
}

func addressListOutput(records *reader.AddressRecords, history *inventory.AddressHistory) commandOutput {
	addrs, now := records.DescribeAddresses(records.Addresses...), time.Now()
	a := commandOutput{
		kind: "AddressList", items: "addresses",
		fields: struct {
			Addresses []inventory.AddressDescription `json:"addresses"`
			History   *inventory.AddressHistory      `json:"history,omitempty"`
			Missing   []string                       `json:"missing,omitempty"`
			view.Origin
		}{addrs, history, records.Warnings, records.Origin},
		columns: []tableColumn{
			{name: "ADDRESS"}, {name: "POOL"}, {name: "STATE", tone: toneOfState}, {name: "POD"}, {name: "INTERFACE"}, {name: "NODE"},
			{name: "SINCE"}, {name: "KEPT BY"}, {name: "CONTAINER", wide: true},
		},
	}
	hasSubnet := slices.ContainsFunc(addrs, func(h inventory.AddressDescription) bool { return h.Subnet != "" })
	if hasSubnet {
		a.columns = append(a.columns, tableColumn{name: "SUBNET"}, tableColumn{name: "APPLICATION"})
	}
	for _, h := range addrs {
		pod := ""
		if h.Pod != "" {
			pod = h.Namespace + "/" + h.Pod
			a.names = append(a.names, "pod/"+h.Pod)
		}
		kept := h.KeptBy
		if left := h.Until.Sub(now).Round(time.Second); !h.Until.IsZero() {
			kept += ", for " + duration.HumanDuration(max(left, 0))
		}
		row := []string{
			h.Address.String(), orNone(strings.Join(h.Pools, ",")), h.State.Word(), orNone(pod), orNone(h.Interface), orNone(h.Node),
			formatAge(h, now), orNone(kept), orNone(h.Container),
		}
		if hasSubnet {
			row = append(row, orNone(h.Subnet), orNone(h.Application))
		}
		a.rows = append(a.rows, row)
	}
	return a
}

// orNone returns text, or "<none>" if text is empty, as kubectl does in tables.
func orNone(text string) string { return cmp.Or(text, "<none>") }

// formatAge returns how long an address has been in its current state, such as assigned to a pod. It returns
// "<none>" for held, free and reserved addresses, which have no start time.
func formatAge(a inventory.AddressDescription, now time.Time) string {
	switch {
	case a.State == inventory.HeldByNode || a.State == inventory.Free || a.State == inventory.Reserved:
		return "<none>"
	case a.Since.IsZero() || a.Since.After(now):
		return "<unknown>"
	}
	return duration.HumanDuration(now.Sub(a.Since))
}

const maxHoldersInTable = 10

// findRecordsAndHistory reads the records of an address, and meanwhile asks the agents for its history. An
// address that had a holder is shown even if its pool is gone.
func findRecordsAndHistory(ctx context.Context, r *reader.Reader, addr netip.Addr, namespace string) (*reader.AddressRecords, *inventory.AddressHistory, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var history *inventory.AddressHistory
	var warnings []string
	var fetching sync.WaitGroup
	fetching.Go(func() { history, warnings = r.FetchAddressHistory(ctx, addr) })
	records, err := r.RecordsOfAddress(ctx, addr, namespace)
	if err != nil {
		cancel()
	}
	fetching.Wait()
	if history == nil || len(history.Holders) == 0 {
		records, err = requireKnownAddress(records, err)
	}
	if err != nil {
		return nil, nil, err
	}
	records.Warnings = append(warnings, records.Warnings...)
	return records, history, nil
}

// printHistoryTable prints the last holders of an address, and how far back the list is complete.
func (s *cliSession) printHistoryTable(h *inventory.AddressHistory) error {
	if h.Answered == 0 {
		return nil // The notes say why.
	}
	holders := h.Holders[:s.countShown(len(h.Holders), maxHoldersInTable)]
	table := commandOutput{columns: []tableColumn{
		{name: "LAST HOLDERS"}, {name: "INTERFACE"}, {name: "NODE"}, {name: "FROM"}, {name: "UNTIL"}, {name: "REASON"},
		{name: "OWNER", wide: true}, {name: "UID", wide: true},
	}}
	for _, r := range holders {
		table.rows = append(table.rows, []string{
			r.Namespace + "/" + r.Pod, r.Interface, r.Node, formatTime(r.From), formatTime(r.Until),
			orNone(string(r.Reason)), orNone(r.Owner), r.PodUID,
		})
	}
	fmt.Fprintln(s.out)
	if len(holders) == 0 {
		s.out.Line("No agent remembers a pod with this address.")
	} else if err := s.printInOutputFormat(table); err != nil {
		return err
	}
	if more := len(h.Holders) - len(holders); more > 0 {
		s.out.Line(fmt.Sprintf("-o wide lists %d earlier holders.", more))
	}
	s.out.Line(fmt.Sprintf("%d of %d agents answered. Their history is complete since %s (limited by node %s).", h.Answered, h.Agents, formatTime(h.CompleteSince), h.LimitedBy))
	return nil
}

// formatTime returns a time in UTC, as the logs have it, or "<none>" for the zero time.
func formatTime(t time.Time) string {
	if t.IsZero() {
		return "<none>"
	}
	return t.UTC().Format(time.RFC3339)
}
