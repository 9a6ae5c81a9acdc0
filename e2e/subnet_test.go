//go:build e2e

//scenario:covers internal/kube/application/ internal/feature/subnets/subnetplan/ internal/feature/subnets/autopools/ internal/feature/subnets/ agent/autopool.go internal/ipam/selection/application.go

package e2e

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/watch"
	"sigs.k8s.io/yaml"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/e2e/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/application"
)

// subnet creates a SpiderSubnet, and returns its name in the cluster. At the end of the scenario, the subnet must
// lose all its pools.
func (s *scenario) subnet(name, network string, ips ...string) string {
	s.Helper()
	subnet := &v2beta1.SpiderSubnet{ObjectMeta: labels(s.namespace + "-" + name), Spec: v2beta1.SubnetSpec{Subnet: network, IPs: ips}}
	_, err := s.cluster.CRDs.Subnets().Create(s.ctx, subnet, metav1.CreateOptions{})
	s.must(err)
	s.subnets = append(s.subnets, subnet.Name)
	return subnet.Name
}

func (s *scenario) removeSubnets() {
	s.Helper()
	for _, name := range s.subnets {
		s.awaitSubnet(name, 0, 0)
		s.must(s.cluster.CRDs.Subnets().Delete(s.ctx, name, metav1.DeleteOptions{}))
	}
}

// from lets pods get an automatic pool from an IPv4 subnet, with a size unless that is empty.
func from(subnet, size string) option {
	return func(t *corev1.PodTemplateSpec) {
		delete(t.Annotations, poolAnnotation)
		t.Annotations[application.SubnetAnnotation] = use(subnet)
		if size != "" {
			t.Annotations[application.SizeAnnotation] = size
		}
	}
}

func (s *scenario) poolsOfSubnet(ctx context.Context, subnet string) ([]v2beta1.SpiderIPPool, error) {
	list, err := s.cluster.CRDs.IPPools().List(ctx, metav1.ListOptions{LabelSelector: application.LabelSubnet + "=" + subnet})
	if err != nil {
		return nil, err
	}
	return list.Items, nil
}

// awaitSubnet waits until a subnet has so many pools, and its status counts so many addresses in them.
func (s *scenario) awaitSubnet(name string, pools int, addresses int64) (found []v2beta1.SpiderIPPool) {
	s.Helper()
	s.await(patience, fmt.Sprintf("subnet %s has %d pools with %d addresses", name, pools, addresses), func(ctx context.Context) error {
		subnet, err := s.cluster.CRDs.Subnets().Get(ctx, name, metav1.GetOptions{})
		if err != nil {
			return err
		}
		if found, err = s.poolsOfSubnet(ctx, name); err != nil {
			return err
		}
		status := subnet.Status
		if len(found) != pools || status.AllocatedIPCount == nil || *status.AllocatedIPCount != addresses || (status.ControlledIPPools == nil) != (pools == 0) {
			text, _ := yaml.Marshal(status)
			return fmt.Errorf("it has %d pools, and the status\n%s", len(found), text)
		}
		return nil
	})
	return found
}

// inOwnPools fails unless each address of each pod is in one of the pools, and that pool is its application's.
func (s *scenario) inOwnPools(pods []corev1.Pod, pools ...v2beta1.SpiderIPPool) {
	s.Helper()
	for i := range pods {
		id, _ := application.OfPod(&pods[i])
		for _, ip := range pods[i].Status.PodIPs {
			if !slices.ContainsFunc(pools, func(p v2beta1.SpiderIPPool) bool {
				return application.KeyOfPool(&p).Application == id && p.Spec.Has(netip.MustParseAddr(ip.IP))
			}) {
				s.Errorf("%s has %s, which is in no pool of %s", pods[i].Name, ip.IP, id)
			}
		}
	}
}

// awaitWarning waits for a warning in the scenario's namespace, and logs it.
func (s *scenario) awaitWarning(namespace, says string) {
	s.Helper()
	s.await(patience, "an event says "+says, func(ctx context.Context) error {
		events, err := s.cluster.Kube.CoreV1().Events(namespace).List(ctx, metav1.ListOptions{FieldSelector: "type=Warning"})
		if err != nil {
			return err
		}
		for _, e := range events.Items {
			if strings.Contains(e.Message, says) {
				s.Logf("%s/%s  %s  %s", e.InvolvedObject.Kind, e.InvolvedObject.Name, e.Reason, e.Message)
				return nil
			}
		}
		return fmt.Errorf("none of %d does", len(events.Items))
	})
}

func (s *scenario) rollOut(deployment string) {
	s.Helper()
	s.must(s.kubectl("", "rollout", "restart", "deployment/"+deployment))
	s.must(s.kubectl("", "rollout", "status", "deployment/"+deployment, "--timeout", patience.String()))
}

func TestThirtyApplicationsThatAreAppliedAtOnceFillASubnet(t *testing.T) {
	const applications = 30
	s := begin(t, "thirty")
	subnet := s.subnet("lan", "10.138.0.0/24", "10.138.0.11-10.138.0.160")
	watcher, err := s.cluster.CRDs.IPPools().Watch(s.ctx, metav1.ListOptions{LabelSelector: application.LabelSubnet + "=" + subnet, TimeoutSeconds: new(int64(patience.Seconds()))})
	s.must(err)
	defer watcher.Stop()
	started := time.Now()
	var creating errgroup.Group
	for i := range applications {
		pods := template(fmt.Sprint("app-", i), "", from(subnet, "5"))
		creating.Go(func() error {
			_, err := s.cluster.Kube.AppsV1().Deployments(s.namespace).Create(s.ctx, &appsv1.Deployment{
				Name: pods.Labels["app"],
				Spec: appsv1.DeploymentSpec{Selector: &metav1.LabelSelector{MatchLabels: pods.Labels}, Template: pods},
			}, metav1.CreateOptions{})
			return err
		})
	}
	s.must(creating.Wait())
	applied, created, usable := time.Since(started), time.Duration(0), map[string]bool{}
	for event := range watcher.ResultChan() {
		if event.Type == watch.Added {
			created = time.Since(started)
		}
		if pool, ok := event.Object.(*v2beta1.SpiderIPPool); ok && meta.IsStatusConditionTrue(pool.Status.Conditions, v2beta1.ConditionSurveyed) {
			usable[pool.Name] = true
		}
		if len(usable) == applications {
			break
		}
	}
	s.Logf("after the first request, the Deployments exist in %.2f s, their pools in %.2f s, and %d pools are surveyed in %.2f s",
		applied.Seconds(), created.Seconds(), len(usable), time.Since(started).Seconds())
	pools := s.awaitSubnet(subnet, applications, 5*applications)
	for i := range applications {
		s.inOwnPools(s.ready(fmt.Sprint("app-", i), 1), pools...)
	}
	s.scale("deployment/app-0", 3)
	s.inOwnPools(s.ready("app-0", 3), s.awaitSubnet(subnet, applications, 5*applications)...)
}

func TestAutomaticPoolsFollowTheirWorkloads(t *testing.T) {
	s := begin(t, "subnets")
	subnet, six := s.subnet("lan", "10.138.1.0/24", "10.138.1.11-10.138.1.30"), s.subnet("six", "fd00:138:1::/64", "fd00:138:1::11-fd00:138:1::ffff")
	storage := s.subnet("storage", "10.138.2.0/24", "10.138.2.11-10.138.2.12")
	s.statefulSetWith("db", appsv1.StatefulSetSpec{
		Replicas: new(int32(2)), Ordinals: &appsv1.StatefulSetOrdinals{Start: 1}, PodManagementPolicy: appsv1.ParallelPodManagement,
		Template: template("db", "", from(subnet, "+0"), annotated(networksAnnotation, s.lan()), annotated(application.SubnetListAnnotation,
			fmt.Sprintf(`[{"interface": "eth0", "ipv4": [%q], "ipv6": [%q]}, {"interface": "net1", "ipv4": [%q]}]`, subnet, six, storage))),
	})
	s.deployment("web", 1, template("web", "", from(subnet, "+0")))
	agent := template("agent", "", from(subnet, "+0"))
	_, err := s.cluster.Kube.AppsV1().DaemonSets(s.namespace).Create(s.ctx, &appsv1.DaemonSet{
		Name: "agent", Spec: appsv1.DaemonSetSpec{Selector: &metav1.LabelSelector{MatchLabels: agent.Labels}, Template: agent},
	}, metav1.CreateOptions{})
	s.must(err)
	workers := len(s.workers())
	db := s.ready("db", 2)
	pools := slices.Concat(s.awaitSubnet(subnet, 3, int64(3+workers)), s.awaitSubnet(six, 1, 2), s.awaitSubnet(storage, 1, 2))
	s.inOwnPools(slices.Concat(db, s.ready("web", 1), s.ready("agent", workers)), pools...)
	if len(db[0].Status.PodIPs) != 2 || !strings.Contains(db[0].Annotations["k8s.v1.cni.cncf.io/network-status"], "10.138.2.1") {
		t.Errorf("%s has %v, and the networks %s", db[0].Name, db[0].Status.PodIPs, db[0].Annotations["k8s.v1.cni.cncf.io/network-status"])
	}
	s.must(s.kubectl("", "get", "spidersubnets,spiderippools"))

	// The pool of web has no spare address, so the update needs one for its surge.
	s.rollOut("web")
	s.deletePods(db...)
	s.keeps(db, s.ready("db", 2, db...))
	s.must(s.kubectl("", "delete", "daemonset", "agent"))
	s.scale("deployment/web", 4)
	s.inOwnPools(s.ready("web", 4), s.awaitSubnet(subnet, 2, 6)...)

	s.scale("statefulset/db", 3)
	s.awaitWarning(s.namespace, "net1 gets 2 of 3 addresses from SpiderSubnet "+storage)
	s.scale("statefulset/db", 1)
	s.keeps(db[:1], s.ready("db", 1))
	s.awaitSubnet(storage, 1, 2)

	web := pools[slices.IndexFunc(pools, func(p v2beta1.SpiderIPPool) bool { return p.Labels[application.LabelName] == "web" })]
	if s.kubectl("", "patch", "spiderippool", web.Name, "--type", "merge", "-p", `{"spec": {"ips": ["10.138.1.30"]}}`) == nil {
		t.Error("the addresses of an automatic pool can be edited")
	}
	s.deployment("thief", 1, template("thief", web.Name))
	s.bare("bare", template("bare", "", from(subnet, "")))
	s.awaitWarning(s.namespace, "is the automatic pool of Deployment "+s.namespace+"/web")
	s.awaitWarning(s.namespace, "a bare pod gets no pool")
	s.must(s.kubectl("", "delete", "deployment/thief", "pod/bare"))
	_, err = s.plugin("show", "subnet/"+subnet)
	s.must(err)
}

func TestOnlyNewAndGrownApplicationsWaitForTheController(t *testing.T) {
	s := begin(t, "subnet-alone")
	subnet := s.subnet("lan", "10.138.3.0/24", "10.138.3.11-10.138.3.30")
	s.deployment("web", 2, template("web", "", from(subnet, "")))
	s.statefulSet("db", 1, template("db", "", from(subnet, "")))
	web, db := s.ready("web", 2), s.ready("db", 1)
	pools := s.awaitSubnet(subnet, 2, 5)

	selectNodes := func(value string) {
		_, err := s.cluster.Kubectl(s.ctx, "", "--namespace", cluster.Namespace, "patch", "daemonset/holdfast-controller", "--type", "merge",
			"-p", `{"spec": {"template": {"spec": {"nodeSelector": {"e2e-no-such-label": `+value+`}}}}}`)
		s.must(err)
	}
	defer selectNodes("null")
	selectNodes(`"yes"`)
	s.await(patience, "no controller runs", func(ctx context.Context) error {
		left, err := s.cluster.Pods(ctx, cluster.Namespace, "app.kubernetes.io/name=holdfast,app.kubernetes.io/component=controller")
		if err == nil && len(left) > 0 {
			err = fmt.Errorf("%s does", left[0].Name)
		}
		return err
	})
	s.deployment("new", 1, template("new", "", from(subnet, "")))
	s.rollOut("web")
	s.inOwnPools(s.ready("web", 2, web...), pools...)
	s.scale("deployment/web", 4)
	s.cordon(db[0].Spec.NodeName)
	s.deletePods(db...)
	s.keeps(db, s.ready("db", 1, db...))
	s.awaitWarning(s.namespace, "waits for Holdfast's controller to give Deployment "+s.namespace+"/new an IPv4 pool")
	s.awaitWarning(s.namespace, "until Holdfast's controller enlarges the pool")

	selectNodes("null")
	s.inOwnPools(slices.Concat(s.ready("new", 1), s.ready("web", 4)), s.awaitSubnet(subnet, 3, 9)...)
}
