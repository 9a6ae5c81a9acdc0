package agent

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/agentapi"
	"github.com/holdfast-ipam/holdfast/internal/ipam/forecast"
	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
	"github.com/holdfast-ipam/holdfast/internal/kube/application"
	"github.com/holdfast-ipam/holdfast/lease"
	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

// explainAssignmentFailure turns the error of an assignment into one that tells the user what to do.
func (a *Agent) explainAssignmentFailure(ctx context.Context, d *agentapi.Decision, err error) error {
	if errors.Is(err, lease.ErrInvalid) {
		return agentapi.InvalidConfigError(err)
	}
	return a.explainTakenAddress(ctx, d, err)
}

// explainPoolExhaustion extends an [lessee.ExhaustedError] for the user: which addresses will not become free by
// themselves, why other requested pools were not used, and what to do. Other errors are returned unchanged.
func (a *Agent) explainPoolExhaustion(d *agentapi.Decision, err error) error {
	exhausted, ok := errors.AsType[*lessee.ExhaustedError](err)
	if !ok {
		return err
	}
	others, advice := "", fmt.Sprintf("the pools are named by %s: %s", d.Selected.From, forecast.CureForFullPools(d.Pod))
	for _, name := range exhausted.Pools {
		stored, ok := a.pools.Get(name)
		if !ok {
			continue
		}
		if application.IsAutomatic(stored) {
			advice = explainFullAutomaticPool(stored)
		}
		if isPoolSplitPerNode(stored) {
			others += fmt.Sprintf("; this node has only the part %s of pool %s, see kubectl holdfast parts", a.pools.poolSpecForThisNode(stored).Subnet, name)
		}
		if listed, err := a.pools.assignableAddresses(stored); err == nil {
			routers := a.pools.routersAmong(listed.Contains)
			if within := routers.Within(listed); len(within) > 0 {
				others += "; pool " + name + " " + routers.Explain(within[0])
			}
		}
		if c := meta.FindStatusCondition(stored.Status.Conditions, v2beta1.ConditionScarce); c != nil && c.Message != "" {
			others += fmt.Sprintf("; of the addresses of pool %s, %s", name, c.Message)
		}
	}
	if len(d.Selected.Refused) > 0 {
		others += "; " + selection.FormatRefusals(d.Selected.Refused)
	}
	return fmt.Errorf("%w (exhausted)%s; %s", err, others, advice)
}

// addressHolderLookupTimeout bounds the lookup of the pod that holds an address. The lookup has its own
// timeout because the ADD's deadline may have passed.
const addressHolderLookupTimeout = 2 * time.Second

// explainTakenAddress handles the error that a requested static address is taken: it adds which pod or
// IPAMClaim has the address. This agent cannot see the journals of other nodes, so it looks the pod up in the
// pool's status. Other errors are returned unchanged.
func (a *Agent) explainTakenAddress(ctx context.Context, d *agentapi.Decision, err error) error {
	taken, ok := errors.AsType[*lessee.TakenError](err)
	if !ok {
		return err
	}
	pod, ifname := d.Pod, d.Request.Owner.Interface
	isStatic := slices.ContainsFunc(d.Selected.Chosen, func(c selection.StaticAddress) bool { return c.Addr == taken.Addr })
	if own := taken.Entry.Owner; isStatic && own.PodUID == pod.UID && own.Interface != ifname && taken.Entry.State == lessee.Assigned {
		return fmt.Errorf("%w; %w", err, new(forecast.SameAddressTwice(pod.Object.Name, own.Interface, ifname, taken.Addr)))
	}
	text := "; choose another address, or wait until it is free"
	if agentapi.IsOnlyLeased(taken) {
		text = "; the pod had it before an export or a backup, and gets another one if that node has not given it up within two minutes"
	}
	for _, c := range d.Selected.Chosen {
		if c.Addr == taken.Addr {
			text = "; " + c.From + " asks for it: choose another one, or wait until it is free"
		}
	}
	has, holder := "", taken.Entry.Namespace+"/"+taken.Entry.PodName()
	pinned := taken.Holder.Holder()
	heldByPod := pinned.Kind == lease.HolderNone || pinned.EndsWithPod()
	if pinned.Kind == lease.HolderIPAMClaim {
		has = "; " + pinned.String() + " names it"
	} else if taken.Entry.Pod == "" && heldByPod {
		if holder = a.fetchPodUsingAddress(ctx, taken.Addr, d.Pools()); holder != "" {
			has = "; pod " + holder + " has it"
		}
	}
	if f, isOwnPredecessor := forecast.JudgeHolder(pod, a.fetchSibling(ctx, pod, holder)); isOwnPredecessor {
		text = "; " + f.Error()
	}
	return fmt.Errorf("%w%s%s%s%s", err, has, text, selection.AdviceForAddressOfOtherMachine(pinned, pod.Object), selection.RenumberAdvice(pod.Object.Namespace, pinned, taken.Addr))
}

// fetchSibling returns the pod with the key namespace/name if it may be of the same Deployment as pod, or else nil.
func (a *Agent) fetchSibling(ctx context.Context, pod *selection.Pod, key string) *corev1.Pod {
	name, isInNamespace := strings.CutPrefix(key, pod.Object.Namespace+"/")
	if !isInNamespace || pod.OwnerKind != "Deployment" {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), addressHolderLookupTimeout)
	defer cancel()
	sibling, err := a.Kube.Pods(pod.Object.Namespace).Get(ctx, name, metav1.GetOptions{})
	if err != nil {
		return nil
	}
	return sibling
}

// fetchPodUsingAddress returns the pod that holds an address according to the status of the pools, or "".
func (a *Agent) fetchPodUsingAddress(ctx context.Context, addr netip.Addr, pools []*v2beta1.SpiderIPPool) string {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), addressHolderLookupTimeout)
	defer cancel()
	for _, pool := range pools {
		stored, err := a.Kinds.IPPools().Get(ctx, pool.Name, metav1.GetOptions{})
		if err != nil {
			continue // Without the pod's name, the error still names the node that has the address.
		}
		if allocations, err := v2beta1.DecodeAllocations(stored.Status.AllocatedIPs); err == nil && allocations[addr].Pod != "" {
			return allocations[addr].Pod
		}
	}
	return ""
}
