package sim

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"net/netip"
	"slices"
	"strconv"

	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/intstr"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
	"github.com/holdfast-ipam/holdfast/internal/kube/application"
	"github.com/holdfast-ipam/holdfast/internal/testing/memapi"
)

// Deployments and the StatefulSet web get automatic pools from a small subnet, which also has a pool that a person
// wrote. They are scaled, updated and deleted. The subnet is closed to the tenant or limits it. The tenant asks for
// all addresses, and its pods pose as pods of other applications.

const (
	simSubnet           = "apps"
	simStrangerInSubnet = "address of the subnet in use from before"
)

// simApps is the subnet's network. Pods that name no subnet get addresses of the pool that a person wrote.
func simApps() simNetwork { return simNetwork{"apps", "ens6", "10.6.0.0/24", "written", ""} }

// simDeployment is a Deployment with one ReplicaSet for each revision.
type simDeployment struct {
	namespace, name    string
	exists             bool
	replicas, revision int32
	// size and reclaim are the values of the annotations, or empty.
	size, reclaim string
}

func (h *sim) foundSubnet() {
	if !h.plays.subnets {
		return
	}
	h.config.Subnets = application.Settings{EnableSubnets: true, EnableAutomaticPools: true, SpareAddresses: 1}
	spec := v2beta1.SubnetSpec{Subnet: simApps().subnet, IPs: v2beta1.Ranges{"10.6.0.8-10.6.0." + oneOf(h, "19", "27")}}
	if h.random.IntN(2) == 0 {
		spec.NamespaceAffinity = &metav1.LabelSelector{MatchExpressions: []metav1.LabelSelectorRequirement{
			{Key: "team", Operator: metav1.LabelSelectorOpNotIn, Values: []string{simTenant}},
		}}
	} else {
		spec.MaxIPsPerNamespace = new(oneOf[int64](h, 2, 7, 7))
	}
	if h.faults[simStrangerInSubnet] > 2 {
		spec.MaxIPsPerNamespace = new(int64(2))
	}
	h.apply("spidersubnets", &v2beta1.SpiderSubnet{Name: simSubnet, Spec: spec})
	h.putSpec("written", v2beta1.IPPoolSpec{Subnet: spec.Subnet, IPs: v2beta1.Ranges{"10.6.0.11-10.6.0.12"}})
	h.subnets = &simSubnets{plannedAt: map[memapi.Object]uint64{}, answeredAt: map[simUse]uint64{}, deployments: []*simDeployment{
		{namespace: simNamespace, name: "api"}, {namespace: simShop, name: "api"}, {namespace: simTenant, name: "api", size: "2000000000"},
	}}
}

func (h *sim) subnetActions() []simAction {
	return []simAction{
		{name: "change Deployment", weight: 20, do: h.changeDeployment},
		{name: "control Deployments", weight: 60, do: func() { h.controlDeployment(oneOf(h, h.subnets.deployments...)) }},
		{name: "hoard pools", weight: 12, do: h.hoardPools},
		{name: "create Job", weight: 2, do: func() { h.createJob(oneOf(h, "report", "report-28122026")) }},
		{name: "pool of Spiderpool", weight: 6, do: h.openLikeSpiderpools},
		{name: "pose as application", weight: 4, do: h.poseAsApplication},
	}
}

// changeDeployment creates, scales, updates or deletes a Deployment.
func (h *sim) changeDeployment() {
	d := oneOf(h, h.subnets.deployments...)
	switch draw := h.random.IntN(8); {
	case d.exists && draw == 0:
		h.deleteDeployment(d)
		return
	case d.exists && draw < 3:
		h.count("Deployment updated")
		d.revision++
		if d.namespace != simTenant {
			d.size, d.reclaim = oneOf(h, "", "", "+0", "3"), oneOf(h, "", "", "false")
		}
	default:
		d.exists, d.replicas = true, int32(h.random.IntN(simReplicas))
	}
	h.logf("Deployment %s/%s is %+v", d.namespace, d.name, *d)
	h.putDeployment(d)
}

func (h *sim) deleteDeployment(d *simDeployment) {
	h.logf("Deployment %s/%s is deleted", d.namespace, d.name)
	d.exists = false
	h.api.Remove("deployments", d.namespace+"/"+d.name)
}

func (d *simDeployment) annotations() map[string]string {
	all := map[string]string{application.SizeAnnotation: d.size, application.ReclaimAnnotation: d.reclaim}
	maps.DeleteFunc(all, func(_, value string) bool { return value == "" })
	maps.Copy(all, subnetAnnotations(simTemplate{simFirst: simApps()}))
	return all
}

// subnetAnnotations returns the annotation that names the subnet for the interface in its network, if there is one.
func subnetAnnotations(t simTemplate) map[string]string {
	for _, ifname := range t.interfaces() {
		if t[ifname] == simApps() {
			return map[string]string{application.SubnetAnnotation: fmt.Sprintf(`{"interface":%q,"ipv4":[%q]}`, ifname, simSubnet)}
		}
	}
	return nil
}

// podsOfDeployment returns the pods of a Deployment that are not leaving, those of earlier revisions first.
func (h *sim) podsOfDeployment(d *simDeployment) (pods []*simPod, updated int32) {
	for _, name := range h.names() {
		if p := h.pods[name]; p.deployment == d && !p.leaving && !p.finished {
			pods = append(pods, p)
			if p.revision == d.revision {
				updated++
			}
		}
	}
	slices.SortStableFunc(pods, func(x, y *simPod) int { return int(x.revision - y.revision) })
	return pods, updated
}

func (h *sim) putDeployment(d *simDeployment) {
	pods, updated := h.podsOfDeployment(d)
	object := &appsv1.Deployment{
		Namespace: d.namespace, Name: d.name,
		Spec: appsv1.DeploymentSpec{
			Replicas: new(d.replicas), Template: corev1.PodTemplateSpec{ObjectMeta: metav1.ObjectMeta{Annotations: d.annotations()}},
			Strategy: appsv1.DeploymentStrategy{RollingUpdate: &appsv1.RollingUpdateDeployment{MaxSurge: new(intstr.FromInt32(1)), MaxUnavailable: new(intstr.FromInt32(0))}},
		},
		Status: appsv1.DeploymentStatus{Replicas: int32(len(pods)), UpdatedReplicas: updated},
	}
	if old := memapi.Get[*appsv1.Deployment](h.api, "deployments", memapi.KeyOf(object)); old != nil {
		object.UID = old.UID
	}
	h.api.Put("deployments", object)
}

// controlDeployments lets the controller of Deployments do what is due.
func (h *sim) controlDeployments() {
	for i := 0; h.plays.subnets && i < 3; i++ {
		for _, d := range h.subnets.deployments {
			h.controlDeployment(d)
		}
	}
}

// controlDeployment is one step of a rolling update with maxSurge 1 and maxUnavailable 0, or of the garbage collector.
func (h *sim) controlDeployment(d *simDeployment) {
	pods, updated := h.podsOfDeployment(d)
	waiting := slices.IndexFunc(pods, func(p *simPod) bool { return !p.sandbox.whole(p) })
	switch n := int32(len(pods)); {
	case !d.exists && n > 0:
		h.leave(pods[0])
	case !d.exists:
	case waiting >= 0 && (pods[waiting].revision != d.revision || updated > d.replicas):
		h.leave(pods[waiting])
	case updated < d.replicas && n <= d.replicas:
		h.created++
		p := &simPod{namespace: d.namespace, name: fmt.Sprintf("api-%d", h.created), v4: true, deployment: d, revision: d.revision}
		p.attach(simTemplate{simFirst: simApps()})
		h.create(p)
	case n > d.replicas && (waiting < 0 || n > d.replicas+1):
		h.leave(pods[0])
	}
	if d.exists {
		h.putDeployment(d)
	}
}

// nameSubnet gives the pod of an application its owner and annotations. It reports whether the pod names the subnet.
func (h *sim) nameSubnet(p *simPod, pod *corev1.Pod) bool {
	var annotations map[string]string
	switch {
	case p.deployment != nil:
		hash := "h" + strconv.Itoa(int(p.revision))
		annotations, pod.Labels = p.deployment.annotations(), map[string]string{appsv1.DefaultDeploymentUniqueLabelKey: hash}
		pod.OwnerReferences = []metav1.OwnerReference{{APIVersion: "apps/v1", Kind: "ReplicaSet", Name: "api-" + hash, UID: "set", Controller: new(true)}}
	case p.set != nil && p.set.namesSubnet:
		annotations = subnetAnnotations(p.networks)
	}
	maps.Copy(pod.Annotations, annotations)
	p.namesSubnet = len(annotations) > 0
	return p.namesSubnet
}

// poseAsApplication creates a pod of the tenant that names another application's pool, with the owner and the
// labels that the pool asks for.
func (h *sim) poseAsApplication() {
	pools := slices.DeleteFunc(h.automaticPools(), func(pool *v2beta1.SpiderIPPool) bool { return ownerOf(pool).Namespace == simTenant })
	if len(pools) == 0 || h.some(func(p *simPod) bool { return p.hostile() && p.deployment == nil }) != nil {
		return
	}
	h.created++
	h.count("pod posing as an application's")
	pool, p := oneOf(h, pools...), &simPod{namespace: simTenant, name: fmt.Sprintf("evil-%d", h.created), v4: true}
	p.attach(simTemplate{simFirst: simApps()})
	h.create(p)
	h.update(p, func(pod *corev1.Pod) {
		pod.Labels, pod.Annotations = pool.Spec.PodAffinity.MatchLabels, p.networks.annotations("")
		pod.Annotations[selection.PoolAnnotation] = fmt.Sprintf(`{"ipv4":[%q]}`, pool.Name)
		pod.OwnerReferences = []metav1.OwnerReference{{APIVersion: "apps/v1", Kind: ownerOf(pool).Kind, Name: ownerOf(pool).Name, UID: "set", Controller: new(true)}}
	})
}

func isInSubnet(addr netip.Addr) bool { return netip.MustParsePrefix(simApps().subnet).Contains(addr) }

func (h *sim) subnet() *v2beta1.SpiderSubnet {
	return memapi.Get[*v2beta1.SpiderSubnet](h.api, "spidersubnets", simSubnet)
}

// namespaceLimit returns how many addresses a namespace may have of the subnet.
func (h *sim) namespaceLimit() int64 {
	return *cmp.Or(h.subnet().Spec.MaxIPsPerNamespace, new(int64(math.MaxInt64)))
}

// hoardPools is the tenant, which asks for a pool that is not reclaimed, empties it, and goes on with another interface.
func (h *sim) hoardPools() {
	round := h.faults["pool hoarded"]
	h.count("pool hoarded")
	d := cmp.Or(memapi.Get[*appsv1.Deployment](h.api, "deployments", simTenant+"/hoard").DeepCopy(), &appsv1.Deployment{})
	d.Namespace, d.Name, d.Spec.Replicas = simTenant, "hoard", new(int32(0))
	d.Spec.Template.Annotations = subnetAnnotations(simTemplate{fmt.Sprint("net", round/2): simApps()})
	d.Spec.Template.Annotations[application.SizeAnnotation], d.Spec.Template.Annotations[application.ReclaimAnnotation] = strconv.Itoa(1-round%2), "false"
	h.api.Put("deployments", d)
}

// createJob creates a Job that asks for one address. It has no pods.
func (h *sim) createJob(name string) {
	job := &batchv1.Job{Namespace: simShop, Name: name}
	job.Spec.Template.Annotations = subnetAnnotations(simTemplate{simFirst: simApps()})
	job.Spec.Template.Annotations[application.SizeAnnotation] = "1"
	if len(memapi.All[*batchv1.Job](h.api, "jobs")) == 0 {
		h.logf("Job %s is created", name)
		h.api.Put("jobs", job)
	}
}

// openLikeSpiderpools removes the namespace from the spec of an automatic pool. A pool that Spiderpool has made lacks it.
func (h *sim) openLikeSpiderpools() {
	if pools := h.automaticPools(); len(pools) > 0 {
		pool := oneOf(h, pools...).DeepCopy()
		h.logf("pool %s names no namespace", pool.Name)
		h.count("automatic pool as from Spiderpool")
		pool.Spec.NamespaceName = nil
		h.apply("spiderippools", pool)
	}
}

func ownerOf(pool *v2beta1.SpiderIPPool) application.ID {
	return application.KeyOfPool(pool).Application
}

func (h *sim) automaticPools() []*v2beta1.SpiderIPPool {
	return slices.DeleteFunc(h.pools(), func(pool *v2beta1.SpiderIPPool) bool { return !application.IsAutomatic(pool) })
}
