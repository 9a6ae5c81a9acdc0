package command

import (
	"cmp"
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/holdfast-ipam/holdfast/cmd/kubectl-holdfast/internal/inventory"
	"github.com/holdfast-ipam/holdfast/cmd/kubectl-holdfast/internal/reader"
	"github.com/holdfast-ipam/holdfast/internal/renumber"
)

func (s *cliSession) newReleaseAddressCommand() *cobra.Command {
	var dry dryRun
	cmd := &cobra.Command{
		Use:   "release ADDRESS",
		Short: "Release an address that is not released by itself",
		Long: "Release an address, so that other pods can get it. It is refused while a pod, its sandbox or a StatefulSet\n" +
			"needs the address. Agents release addresses of pods that are gone by themselves: this makes them look at once.\n" +
			"It also releases an address that a StatefulSet retains after it was scaled down or deleted, one that awaits its\n" +
			"first pod after an export or a backup, and one that was set aside because an external host used it.",
		Example: `  # Would this address be released?
  kubectl holdfast release 10.6.168.101 --dry-run
  # Release it
  kubectl holdfast release 10.6.168.101`,
		Args:              requireArgs(1, 1, "10.6.168.101"),
		ValidArgsFunction: onlyFirst(s.completeAddresses()),
		RunE: func(cmd *cobra.Command, args []string) error {
			addr, ok := parseAddress(args[0])
			if !ok {
				return fmt.Errorf("%q is no address: type one like 10.6.168.101 or fd00::1", args[0])
			}
			r, err := s.newClusterReader()
			if err != nil {
				return err
			}
			namespace, err := s.selectedNamespace()
			if err != nil {
				return err
			}
			found, err := requireKnownAddress(r.RecordsOfAddress(cmd.Context(), addr, namespace))
			if err != nil {
				return err
			}
			done, err := releaseAddressUnlessNeeded(cmd.Context(), r, found, dry)
			if err != nil {
				return fmt.Errorf("%s stays in use: %w", addr, err)
			}
			suffix := ""
			if dry.isSet() {
				suffix = " (dry run)"
			}
			fmt.Fprintf(s.Out, "%s released%s: %s\n", addr, suffix, replaceControlChars(done))
			return nil
		},
	}
	addDryRunFlag(cmd, &dry)
	return cmd
}

// releaseAddressUnlessNeeded releases the only address in records.Addresses, and returns the reason why the
// address could be released. If the address is still needed, the error names the pod, virtual machine or
// object that needs it.
func releaseAddressUnlessNeeded(ctx context.Context, r *reader.Reader, records *reader.AddressRecords, dry dryRun) (reason string, err error) {
	a := records.DescribeAddresses(records.Addresses...)[0]
	deleteEndpoint := func() error {
		if dry == dryRunClient {
			return nil
		}
		return r.DeleteEndpoint(ctx, a.Namespace, a.Pod, dry.isSet())
	}
	switch {
	case a.State == inventory.Free:
		return "", fmt.Errorf("no pod and no node has it, so there is nothing to release")
	case a.State == inventory.Reserved || a.State == inventory.UsedByNodeInterface:
		return "", fmt.Errorf("%s keeps it from pods", a.KeptBy)
	case a.Awaited && a.State != inventory.AssignedToPod:
		return "SpiderEndpoint " + a.Namespace + "/" + a.Pod + " had kept it for its first pod, and is deleted with all its addresses", deleteEndpoint()
	case a.Retained && a.State != inventory.AssignedToPod:
		return "its StatefulSet had asked to keep it for " + a.Namespace + "/" + a.Pod, deleteEndpoint()
	case a.Wanted:
		return "", fmt.Errorf("%s wants it: to give its holder another address at the next restart, run: %s",
			a.KeptBy, renumber.Command(cmp.Or(a.Namespace, "default"), a.Address))
	case a.Node == "":
		return "", fmt.Errorf("it is kept by %s, and no node leases it: the controller releases it when that is gone", a.KeptBy)
	}
	return r.ReleaseAddressOnNode(ctx, a.Node, a.Address, dry.isSet())
}
