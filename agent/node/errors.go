package node

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"time"

	cnitypes "github.com/containernetworking/cni/pkg/types"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/cni"
	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/identity"
	"github.com/holdfast-ipam/holdfast/internal/kube/ipamclaim"
	"github.com/holdfast-ipam/holdfast/internal/selection"
	"github.com/holdfast-ipam/holdfast/lease"
)

// errSoon marks an error that passes within seconds: the plugin repeats the request.
var errSoon = errors.New("not known yet")

// cniError returns the CNI error of any error of the agent (CNI spec, "Error"). Code 11
// asks the runtime to try again; code 7 means that the request or an object is invalid.
func cniError(err error) *cni.Error {
	var chosen *cni.Error
	if errors.As(err, &chosen) {
		return chosen
	}
	return &cni.Error{Code: uint(cnitypes.ErrTryAgainLater), Message: cni.AddFailed, Details: err.Error()}
}

// invalid returns the error of an ADD that fails until the user changes an object.
func invalid(err error) error {
	return &cni.Error{Code: uint(cnitypes.ErrInvalidNetworkConfig), Message: cni.AddFailed, Details: err.Error()}
}

// httpStatus tells the plugin whether to repeat the request (503) or to return the error
// to the runtime.
func httpStatus(err error, e *cni.Error) int {
	switch {
	case errors.Is(err, lease.ErrNotStarted), errors.Is(err, errSoon):
		return http.StatusServiceUnavailable
	case e.Code == uint(cnitypes.ErrTryAgainLater):
		return http.StatusInternalServerError
	}
	return http.StatusUnprocessableEntity
}

// withReasons adds to the error of exhausted pools which addresses do not come back by
// themselves, why the other pools that were named were not used, and the remedy.
func (a *Agent) withReasons(err error, pod *corev1.Pod, chosen selection.Selection) error {
	var exhausted *lease.ExhaustedError
	if !errors.As(err, &exhausted) {
		return err
	}
	others := ""
	for _, name := range exhausted.Pools {
		if stored, ok := a.pools.Get(name); ok {
			if isCut(stored) {
				others += fmt.Sprintf("; this node has only the part %s of pool %s, see kubectl holdfast parts", a.pools.local(stored).Subnet, name)
			}
			if c := meta.FindStatusCondition(stored.Status.Conditions, v2beta1.ConditionScarce); c != nil && c.Message != "" {
				others += fmt.Sprintf("; of the addresses of pool %s, %s", name, c.Message)
			}
		}
	}
	if len(chosen.Refused) > 0 {
		others += "; " + selection.Reasons(chosen.Refused)
	}
	if kind, name := identity.TopOwner(pod); kind == "Deployment" {
		others += fmt.Sprintf("; during a rolling update, Deployment %s needs more addresses than replicas, unless its maxSurge is 0", name)
	}
	return fmt.Errorf("%w (exhausted)%s; the pools are named by %s: add addresses to spec.ips of a pool, name another pool, or wait until a pod releases one",
		err, others, chosen.From)
}

// holderTimeout bounds the look for the holder, after the ADD may have run out of time.
const holderTimeout = 2 * time.Second

// withHolder adds to the error of a chosen address that is taken which pod has it. The journals of
// other nodes are not known here, so the pool's status tells.
func (a *Agent) withHolder(ctx context.Context, err error, pod *corev1.Pod, chosen selection.Selection) error {
	taken, ok := errors.AsType[*lease.TakenError](err)
	if !ok {
		return err
	}
	text := "; choose another address, or wait until it is free"
	for _, c := range chosen.Chosen {
		if c.Addr == taken.Addr {
			text = "; " + c.From + " asks for it: choose another one, or wait until it is free"
		}
	}
	has, holder := "", taken.Entry.Namespace+"/"+taken.Entry.PodName()
	if ipamclaim.IsHolder(taken.Holder) {
		has = "; IPAMClaim " + taken.Holder.Namespace + "/" + taken.Holder.Pod + " names it"
	} else if taken.Entry.Pod == "" && (taken.Holder == lease.Identity{} || taken.Holder.Kind == lease.KindPod) {
		if holder = a.holderOf(ctx, taken.Addr, slices.Concat(chosen.IPv4, chosen.IPv6)); holder != "" {
			has = "; pod " + holder + " has it"
		}
	}
	if kind, name := identity.TopOwner(pod); kind == "Deployment" && isOfDeployment(holder, pod.Namespace, name) {
		text = fmt.Sprintf("; a rolling update of Deployment %s ends that pod only when the new one runs: set its spec.strategy.type to Recreate, or maxSurge to 0", name)
	}
	return fmt.Errorf("%w%s%s", err, has, text)
}

// isOfDeployment reports whether namespace/name is that of a pod that a Deployment has made: its name, the hash
// of the template, and five letters.
func isOfDeployment(pod, namespace, deployment string) bool {
	rest, ok := strings.CutPrefix(pod, namespace+"/"+deployment+"-")
	return ok && strings.Count(rest, "-") == 1
}

// holderOf returns the pod that has an address by the status of its pool, or an empty text.
func (a *Agent) holderOf(ctx context.Context, addr netip.Addr, pools []*v2beta1.SpiderIPPool) string {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), holderTimeout)
	defer cancel()
	for _, pool := range pools {
		stored, err := a.Kinds.IPPools().Get(ctx, pool.Name, metav1.GetOptions{})
		if err != nil {
			continue // the error names the node in any case
		}
		if allocations, err := v2beta1.DecodeAllocations(stored.Status.AllocatedIPs); err == nil && allocations[addr].Pod != "" {
			return allocations[addr].Pod
		}
	}
	return ""
}
