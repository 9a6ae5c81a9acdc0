package node

import (
	"fmt"
	"maps"
	"slices"
	"strconv"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/intstr"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/application"
	"github.com/holdfast-ipam/holdfast/internal/selection"
)

// Deployments and the StatefulSet web get automatic pools from a small subnet, which also has a pool that a person
// wrote. They are scaled, updated and deleted. The subnet is closed to the tenant or limits it. The tenant asks for
// all addresses, and its pods pose as pods of other applications.

const (
	simSubnet = "apps"
	// simNamespaceLimit is spec.maxIPsPerNamespace of a subnet that is open to the tenant.
	simNamespaceLimit = 7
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
		spec.MaxIPsPerNamespace = new(int64(simNamespaceLimit))
	}
	h.api.put("spidersubnets", &v2beta1.SpiderSubnet{ObjectMeta: metav1.ObjectMeta{Name: simSubnet}, Spec: spec})
	h.putSpec("written", v2beta1.IPPoolSpec{Subnet: spec.Subnet, IPs: v2beta1.Ranges{"10.6.0.11-10.6.0.12"}})
	h.subnets = &simSubnets{answeredAt: map[simUse]uint64{}, pools: map[string]*v2beta1.SpiderIPPool{}, deployments: []*simDeployment{
		{namespace: simNamespace, name: "api"}, {namespace: simShop, name: "api"}, {namespace: simTenant, name: "api", size: "2000000000"},
	}}
}

func (h *sim) subnetActions() []simAction {
	return []simAction{
		{name: "change Deployment", weight: 20, do: h.changeDeployment},
		{name: "control Deployments", weight: 60, do: func() { h.controlDeployment(oneOf(h, h.subnets.deployments...)) }},
		{name: "sync subnet", weight: 70, do: func() { h.syncSubnet(h.someElected()) }},
		{name: "survey automatic pool", weight: 40, do: func() { h.survey(h.someElected()) }},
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
	h.api.remove("deployments", d.namespace+"/"+d.name)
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
		ObjectMeta: metav1.ObjectMeta{Namespace: d.namespace, Name: d.name},
		Spec: appsv1.DeploymentSpec{
			Replicas: new(d.replicas), Template: corev1.PodTemplateSpec{ObjectMeta: metav1.ObjectMeta{Annotations: d.annotations()}},
			Strategy: appsv1.DeploymentStrategy{RollingUpdate: &appsv1.RollingUpdateDeployment{MaxSurge: new(intstr.FromInt32(1)), MaxUnavailable: new(intstr.FromInt32(0))}},
		},
		Status: appsv1.DeploymentStatus{Replicas: int32(len(pods)), UpdatedReplicas: updated},
	}
	if old := simGet[*appsv1.Deployment](h.api, "deployments", keyOf(object)); old != nil {
		object.UID = old.UID
	}
	h.api.put("deployments", object)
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

func ownerOf(pool *v2beta1.SpiderIPPool) application.ID {
	return application.KeyOfPool(pool).Application
}

func (h *sim) automaticPools() []*v2beta1.SpiderIPPool {
	return slices.DeleteFunc(simAll[*v2beta1.SpiderIPPool](h.api, "spiderippools"), func(pool *v2beta1.SpiderIPPool) bool { return !application.IsAutomatic(pool) })
}
