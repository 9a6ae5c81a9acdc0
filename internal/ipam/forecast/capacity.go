package forecast

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
	"github.com/holdfast-ipam/holdfast/internal/kube/application"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
)

// enoughFindings ends the look at the further pods of a StatefulSet.
const enoughFindings = 16

// JudgeWorkload returns what is wrong with the pods of a workload, with their number, and with its updates. Once ctx has
// ended, it judges no further pod.
func (f *Facts) JudgeWorkload(ctx context.Context, w *Workload) []Finding {
	found, first := f.judgePod(w.Pods[0])
	if !w.IsHelper {
		found.add(judgeListsOfInstances(first)...)
	}
	last := first
	for _, pod := range w.Pods[1:] {
		var more findings
		more, last = f.judgePod(pod)
		found.add(more...)
	}
	for pod := range w.MiddlePodsWithStaticAddresses() {
		if ctx.Err() != nil || len(found) >= enoughFindings {
			break
		}
		found.add(f.JudgePod(pod)...)
	}
	for _, i := range first {
		found.add(f.judgeNodes(ctx, w, i)...)
		for _, version := range []int64{4, 6} {
			static := i.Selected.Chosen
			switch n := slices.IndexFunc(static, func(s selection.StaticAddress) bool { return selection.IPVersionOf(s.Addr) == version }); {
			case n < 0:
				found.add(f.judgePools(w, i, i.Selected.Of(version))...)
			case !slices.ContainsFunc(last, func(other *Interface) bool { return slices.Contains(other.Selected.Chosen, static[n]) }):
				// Each pod asks for another address.
			case w.Replicas > 1:
				same := w.SameAddress(w.Replicas, static[n].Addr)
				same.Interface = i.Input.Interface
				found.add(same)
			case w.Surges:
				found.add(w.updateHangs(i, "its pods ask for "+static[n].Addr.String(), ""))
			}
		}
	}
	found.add(w.judgeMACs(f.FixedMACs(w.Pods[0]), slices.ContainsFunc(found, func(f Finding) bool { return f.Reason == UpdateHangs }))...)
	return found
}

// judgeNodes finds the first node of the workload on which an interface gets no address. A node gets its part of a pool later.
func (f *Facts) judgeNodes(ctx context.Context, w *Workload, i *Interface) []Finding {
	hasParts := slices.ContainsFunc(i.pools(), func(pool *v2beta1.SpiderIPPool) bool { return pool.Spec.PerNode != nil })
	if hasParts || !slices.ContainsFunc(i.pools(), LimitsNodes) {
		return nil
	}
	for _, node := range w.Nodes {
		if ctx.Err() != nil {
			break
		}
		if there := f.Foresee(i.Input.Decoded, i.Input.Interface, node); there.Err != nil {
			return []Finding{there.refusal()}
		}
	}
	return nil
}

// SameAddress is the finding for several pods of a workload that ask for one address.
func (w *Workload) SameAddress(pods int64, addr netip.Addr) Finding {
	f := Finding{Reason: TooFewAddresses, Cause: fmt.Sprintf("all %d pods of %s ask for %s, and only one can have it", pods, w, addr), Cure: "name a pool instead"}
	if w.Kind == "StatefulSet" {
		f.Cure += ", or an address for each pod in the annotation " + selection.AddressesAnnotation
	}
	return f
}

// judgePools compares the number of pods with the size of their pools of one IP version. The pods of a Job take turns, and
// those of a StatefulSet that exists may keep addresses of other pools, so it is counted only when it grows.
func (f *Facts) judgePools(w *Workload, i *Interface, pools []*v2beta1.SpiderIPPool) []Finding {
	if len(pools) == 0 || strings.HasSuffix(w.Kind, "Job") || w.MayKeepOtherAddresses && !w.Grows {
		return nil
	}
	var size, named int64
	var names []string
	routers := selection.FindRouters(i.Input.Pools.List())
	for _, pool := range pools {
		addrs, err := pool.Spec.Addresses()
		if err != nil || pool.Spec.PerNode != nil || application.IsAutomatic(pool) {
			return nil
		}
		usable := v2beta1.Count(routers.LeaveOut(addrs))
		if f.NamedForOthers != nil {
			n := min(f.NamedForOthers(pool), usable)
			usable, named = usable-n, named+n
		}
		if size, names = size+min(usable, w.Replicas+1), append(names, pool.Name); size > w.Replicas {
			return nil
		}
	}
	has := fmt.Sprintf("there are only %d addresses for %s, in pool %s", size, i.Input.Interface, strings.Join(names, ", "))
	if size == 1 {
		has = fmt.Sprintf("there is only one address for %s, in pool %s", i.Input.Interface, strings.Join(names, ", "))
	}
	if named > 0 {
		has += fmt.Sprintf(", besides %d that other workloads name", named)
	}
	if w.MayKeepOtherAddresses {
		has += ", unless its pods keep addresses of another pool"
	}
	switch {
	case size < w.Replicas:
		return []Finding{{
			Reason: TooFewAddresses, Interface: i.Input.Interface, MayComeLater: true,
			Cause: fmt.Sprintf("%s needs %d, and %s", w, w.Replicas, has), Cure: "add addresses to spec.ips, or name another pool",
		}}
	case w.Surges:
		return []Finding{w.updateHangs(i, has, ", or add an address to the pool")}
	}
	return nil
}

func (w *Workload) updateHangs(i *Interface, because, otherCure string) Finding {
	f := rollingUpdate(w.Kind, w.Name)
	f.Interface, f.Cause, f.Cure = i.Input.Interface, "no update can finish, because "+because+", and "+f.Cause, f.Cure+otherCure
	return f
}

func rollingUpdate(kind, name string) Finding {
	cure := "set its spec.strategy.type to Recreate, or maxSurge to 0"
	if kind == "DaemonSet" {
		cure = "set its maxSurge to 0, and maxUnavailable to 1"
	}
	return Finding{Reason: UpdateHangs, Cause: fmt.Sprintf("a rolling update of %s %s ends the old pod only when the new one runs", kind, name), Cure: cure}
}

// JudgeHolder finds a rolling update that waits for itself. holder is the pod that has the static address that a new pod asks
// for, or nil. With any strategy that can finish, the pod of the former template is gone or being deleted by now.
func JudgeHolder(pod *selection.Pod, holder *corev1.Pod) (f Finding, isOwnPredecessor bool) {
	if holder == nil || holder.Namespace != pod.Object.Namespace || !cluster.WouldRecreateSandbox(holder) {
		return f, false
	}
	kind, name := identity.TopOwner(holder)
	hasOtherTemplate := holder.Labels[appsv1.DefaultDeploymentUniqueLabelKey] != pod.Object.Labels[appsv1.DefaultDeploymentUniqueLabelKey]
	return rollingUpdate(kind, name), kind == "Deployment" && kind == pod.OwnerKind && name == pod.OwnerName && hasOtherTemplate
}

// CureForFullPools says how a pod whose pools are exhausted gets an address.
func CureForFullPools(pod *selection.Pod) string {
	cure := "add addresses to spec.ips of a pool, name another pool, or wait until a pod releases one"
	if pod.OwnerKind == "Deployment" {
		cure += fmt.Sprintf("; during a rolling update, Deployment %s needs more addresses than replicas, unless its maxSurge is 0", pod.OwnerName)
	}
	return cure
}

// JudgeWaitingPod finds a pod of the workload that waits with other annotations than the template has by now. A Deployment
// replaces such a pod itself, and so does a StatefulSet with the strategy Recreate.
func (w *Workload) JudgeWaitingPod(pod *corev1.Pod) (f Finding, isOutdated bool) {
	template := w.Pods[0].Annotations
	key := ChangedAnnotation(pod.Annotations, template)
	isCurrent := w.Revision != "" && pod.Labels[appsv1.ControllerRevisionHashLabelKey] == w.Revision // A webhook has changed the pod.
	ordinal, _ := identity.Ordinal(pod)
	keepsRevision := w.Kind == "StatefulSet" && int64(ordinal)-w.FirstOrdinal < w.Partition
	isReplaceable := slices.Contains([]string{"StatefulSet", "DaemonSet", "ReplicaSet", "ReplicationController"}, w.Kind) && !w.Recreates
	if key == "" || isCurrent || keepsRevision || !isReplaceable || namesGroup(template) || !cluster.AwaitsAddress(pod) || pod.DeletionTimestamp != nil {
		return f, false
	}
	return Finding{
		Reason: OutdatedPod, Pod: pod.Name,
		Cause: fmt.Sprintf("pod %s is older than the template of %s %s, and waits with the former annotation %s", pod.Name, w.Kind, w.Name, key),
		Cure:  fmt.Sprintf("Delete the pod, and the next one has the template's: kubectl delete pod %s -n %s", pod.Name, pod.Namespace),
	}, true
}
