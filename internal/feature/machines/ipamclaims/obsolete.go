package ipamclaims

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/holdfast-ipam/holdfast/internal/base/bounded"
	"github.com/holdfast-ipam/holdfast/internal/feature/machines/kubevirt"
	"github.com/holdfast-ipam/holdfast/internal/ipam/forecast"
	"github.com/holdfast-ipam/holdfast/internal/kube/ipamclaim"
	"github.com/holdfast-ipam/holdfast/lease"
)

// deleteObsoleteIPAMClaims deletes the generated IPAMClaims ([ipamclaim.IPAMClaim.OwningMachine]) whose virtual
// machine has lost their network, or has moved the interface to another network. It returns namespace/name of
// each. Such an IPAMClaim would keep its addresses until the machine is deleted.
//
// Only IPAMClaims with a pin of their own in the cached block are checked. While a pod of the machine may use an
// address, the address is pinned to the machine instead.
func (h *Pinner) deleteObsoleteIPAMClaims(ctx context.Context, prefix netip.Prefix) (deleted []string, err error) {
	b, ok := h.blocks.Get(lease.Name(prefix))
	if !ok || !h.machinesKeepAddresses {
		return nil, nil
	}
	for _, p := range b.Block.Pins {
		ipamClaim, ok := h.IPAMClaims.Get(p.Holder().Key())
		if p.Holder().Kind != lease.HolderIPAMClaim || !ok || !slices.Contains(ipamClaim.Status.Addresses(), p.Addr) {
			continue
		}
		obsolete, failed := h.isObsolete(ctx, ipamClaim)
		if obsolete {
			failed = h.deleteIPAMClaim(ctx, ipamClaim)
		}
		switch {
		case apierrors.IsNotFound(failed):
			// A missing object proves nothing.
		case failed != nil:
			err = errors.Join(err, fmt.Errorf("IPAMClaim %s: %w", p.Holder().Key(), failed))
		case obsolete:
			deleted = append(deleted, p.Holder().Key())
		}
	}
	return deleted, err
}

// isObsolete reports, by quorum reads, whether the IPAMClaim was generated for an existing virtual machine that
// no longer has the IPAMClaim's network under the IPAMClaim's name.
func (h *Pinner) isObsolete(ctx context.Context, ipamClaim *ipamclaim.IPAMClaim) (bool, error) {
	owner := ipamClaim.OwningMachine()
	awaitsOtherFinalizers := ipamClaim.DeletionTimestamp != nil && !slices.Contains(ipamClaim.Finalizers, ipamclaim.MachineFinalizer)
	if owner == nil || awaitsOtherFinalizers {
		return false, nil
	}
	machine, err := kubevirt.FetchMachine(ctx, h.Cluster.Kube().REST(), owner.Kind, ipamClaim.Namespace, owner.Name)
	if err != nil || machine.UID != string(owner.UID) {
		return false, err
	}
	i := slices.IndexFunc(machine.Networks, func(n kubevirt.Network) bool { return ipamclaim.GeneratedName(owner.Name, n.Name) == ipamClaim.Name })
	if i < 0 {
		// An IPAMClaim whose name has another form may be for any network of the machine.
		return strings.HasPrefix(ipamClaim.Name, owner.Name+"."), nil
	}
	if machine.Networks[i].Attachment == "" {
		return false, nil // The pod network has no name to compare.
	}
	network, err := h.fetchCNINetworkName(ctx, ipamClaim.Namespace, machine.Networks[i].Attachment)
	return network != "" && network != ipamClaim.Spec.Network, err
}

// fetchCNINetworkName returns the name in the CNI configuration of a NetworkAttachmentDefinition, or an empty
// string if that name is unknown. reference has the form [NAMESPACE/]NAME.
func (h *Pinner) fetchCNINetworkName(ctx context.Context, defaultNamespace, reference string) (string, error) {
	namespace, name, ok := strings.Cut(reference, "/")
	if !ok {
		namespace, name = defaultNamespace, reference
	}
	if len(validation.IsDNS1123Label(namespace))+len(validation.IsDNS1123Subdomain(name)) > 0 {
		return "", nil
	}
	attachment, err := h.Cluster.Kube().Networks(namespace).Get(ctx, name, metav1.GetOptions{})
	if err != nil {
		return "", err
	}
	network, _ := forecast.ParseNetwork(reference, attachment.Spec.Config) // An invalid network has no name.
	if len(network.Config.Name) > bounded.NameBytes {
		return "", nil
	}
	return network.Config.Name, nil
}

// deleteIPAMClaim deletes an IPAMClaim, and then removes the finalizer of the ipam-extensions. In this order, the
// retry after a failure still recognizes the IPAMClaim as obsolete.
func (h *Pinner) deleteIPAMClaim(ctx context.Context, ipamClaim *ipamclaim.IPAMClaim) error {
	client := h.Cluster.Kube().IPAMClaims(ipamClaim.Namespace)
	err := client.Delete(ctx, ipamClaim.Name, metav1.DeleteOptions{Preconditions: metav1.NewUIDPreconditions(string(ipamClaim.UID))})
	i := slices.Index(ipamClaim.Finalizers, ipamclaim.MachineFinalizer)
	if err != nil || i < 0 {
		return err
	}
	patch := fmt.Appendf(nil, `[{"op":"test","path":"/metadata/uid","value":%q},
		{"op":"test","path":"/metadata/finalizers/%[2]d","value":%[3]q},{"op":"remove","path":"/metadata/finalizers/%[2]d"}]`,
		ipamClaim.UID, i, ipamclaim.MachineFinalizer)
	_, err = client.Patch(ctx, ipamClaim.Name, types.JSONPatchType, patch, metav1.PatchOptions{})
	return err
}
