package autopools

import (
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/feature/subnets/subnetplan"
	"github.com/holdfast-ipam/holdfast/internal/kube/application"
	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
	"github.com/holdfast-ipam/holdfast/internal/testing/memtest"
	"github.com/holdfast-ipam/holdfast/lease"
)

// Each case has a cluster in memory, and starts its own controllers with the chart's rights.
func TestAutomaticPools(t *testing.T) {
	suite := memtest.NewSuite(t, memtest.ChartRights(t))
	for _, test := range []struct {
		name string
		run  func(*site)
	}{
		{"WorkloadsAreWatchedOnlyWhileThereIsASubnet", watchedOnlyWithSubnet},
		{"ThirtyApplicationsFillASubnetAfterOneSurvey", thirtyApplications},
		{"SubnetsThatWaitTogetherShareAListingOfPods", manySubnets},
		{"PoolsThatComeTogetherShareTwoListingsOfPods", manyPools},
		{"LongSurveyEndsAndHoldsUpNoOtherPool", longSurvey},
		{"PoolGetsAnotherNameThanOneInADistantNetwork", nameOfDistantPool},
		{"PlanWaitsUntilTheCachesHaveTheSubnetsNetwork", grownSubnet},
		{"EveryKindOfWorkloadGetsAPoolThatFollowsIt", everyKind},
		{"PoolKeepsAPinnedAddressAndOutlivesItsApplicationForIt", pinnedAddress},
		{"KeptPoolServesTheNextWorkloadOfItsKindAndName", keptPool},
		{"WorkloadIsToldWhyItLacksAddresses", toldWhy},
		{"AddressOfAnotherIPAMGoesIntoNoPool", foreignAddress},
		{"PoolKeepsItsRangeAcrossControllers", keptRange},
		{"RestoredPodsGetTheirAddressesBeforeTheyHaveOwners", restoredPods},
		{"OwnerReferencesDecideTheApplication", ownedWorkloads},
		{"TwoControllersEndWithPoolsThatDoNotOverlap", twoControllers},
	} {
		suite.Run(t, test.name, func(t *testing.T, c *memtest.Cluster) { test.run(newSite(t, c)) })
	}
}

func watchedOnlyWithSubnet(s *site) {
	isForDeployments := func(_, path string) bool { return strings.HasSuffix(path, "/deployments") }
	s.apply("Deployment", "web", "replicas: 1")
	sent, _ := s.startController()
	time.Sleep(time.Minute)
	if n := sent.count(false, isForDeployments); n > 0 {
		s.Errorf("without a subnet there are %d requests for Deployments", n)
	}
	s.createSubnet(9)
	s.awaitRanges("Deployment/web=1-2")
	if sent.count(true, isForDeployments) == 0 {
		s.Error("Deployments are not watched")
	}
	s.must(s.Kinds().Subnets().Delete(s.Context(), s.name, metav1.DeleteOptions{}))
	s.awaitEvent("web", subnetplan.ReasonSubnetUnusable, "does not exist")
	s.awaitRanges("Deployment/web=1-2")
	s.delete("Deployment", "web")
	s.awaitRanges()
	apitest.Eventually(s, func() string {
		return map[bool]string{true: "Deployments are still watched"}[sent.count(true, isForDeployments) > 0]
	})
}

func manySubnets(s *site) {
	s.listingTakes = 50 * time.Second
	var all []site
	for i := range 10 {
		other := *s
		other.name, other.network = fmt.Sprint("site-", i), fmt.Sprintf("10.7.%d.", i)
		_, err := s.Kube().Namespaces().Create(s.Context(), &corev1.Namespace{Name: other.name}, metav1.CreateOptions{})
		s.must(err)
		other.createSubnet(9)
		other.apply("Deployment", "web", "replicas: 1")
		all = append(all, other)
	}
	sent, _ := s.startController()
	time.Sleep(4 * time.Minute)
	for _, other := range all {
		other.awaitRanges("Deployment/web=1-2")
	}
	if n := sent.count(false, func(_, path string) bool { return path == "/api/v1/pods" }) - 1; n != 1 { // One request is a watch.
		s.Errorf("the cluster's pods were listed %d times, want once", n)
	}
}

// The survey takes longer than any other work on a pool may, and more pools wait for it than there are workers.
func longSurvey(s *site) {
	s.listingTakes = 50 * time.Second
	create := func(i int) {
		_, err := s.Kinds().IPPools().Create(s.Context(), &v2beta1.SpiderIPPool{Name: fmt.Sprint("p", i), Spec: v2beta1.IPPoolSpec{
			Subnet: fmt.Sprintf("10.8.%d.0/24", i), IPs: v2beta1.Ranges{fmt.Sprintf("10.8.%d.1", i)},
		}}, metav1.CreateOptions{})
		s.must(err)
	}
	statusOf := func(name string) v2beta1.IPPoolStatus {
		return apitest.Must[*v2beta1.SpiderIPPool](s)(s.Kinds().IPPools().Get(s.Context(), name, metav1.GetOptions{})).Status
	}
	create(0)
	s.startController()
	time.Sleep(5 * time.Minute)
	for i := range 30 {
		create(1 + i)
	}
	time.Sleep(10 * time.Second)
	_, err := s.Kinds().IPPools().Patch(s.Context(), "p0", "application/merge-patch+json", []byte(`{"status": {"totalIPCount": 7}}`), metav1.PatchOptions{}, "status")
	s.must(err)
	time.Sleep(3 * time.Second)
	if total := statusOf("p0").TotalIPCount; *total != 1 {
		s.Errorf("during the survey of other pools, a wrong count of %d stays", *total)
	}
	time.Sleep(5 * time.Minute)
	for i := range 31 {
		if status := statusOf(fmt.Sprint("p", i)); !meta.IsStatusConditionTrue(status.Conditions, v2beta1.ConditionSurveyed) {
			s.Errorf("pool p%d has the conditions %v", i, status.Conditions)
		}
	}
}

// Each pool gets its defaults, and so a second generation, only when a worker is free.
func manyPools(s *site) {
	s.listingTakes, s.patchTakes = time.Second, time.Millisecond
	sent, _ := s.startController()
	time.Sleep(time.Minute)
	for i := range 30 {
		s.createPool(fmt.Sprint("p", i), fmt.Sprintf("10.8.%d.", i))
	}
	time.Sleep(5 * time.Minute)
	if n := sent.count(false, func(_, path string) bool { return path == "/api/v1/pods" }); n < 1 || n > 2 {
		s.Errorf("the cluster's pods were listed %d times, want once or twice", n)
	}
}

// createPool creates a pool by hand, with the addresses 1 and 2 of a /24 that begins with network.
func (s *site) createPool(name, network string) {
	s.Helper()
	_, err := s.Kinds().IPPools().Create(s.Context(), &v2beta1.SpiderIPPool{Name: name, Spec: v2beta1.IPPoolSpec{
		Subnet: network + "0/24", IPs: v2beta1.Ranges{network + "1-" + network + "2"},
	}}, metav1.CreateOptions{})
	s.must(err)
}

func nameOfDistantPool(s *site) {
	s.createSubnet(9)
	s.apply("Deployment", "web", "replicas: 1")
	_, stop := s.startController()
	s.awaitRanges("Deployment/web=1-2")
	stop()
	name := s.pools()[0].Name
	s.must(s.Kinds().IPPools().Delete(s.Context(), name, metav1.DeleteOptions{}))
	s.createPool(name, "192.168.7.")
	s.startController()
	s.awaitRanges("Deployment/web=1-2")
}

// The caches have seen neither that the subnet has grown, nor which pools its new network has.
func grownSubnet(s *site) {
	s.createSubnet(9)
	cached := apitest.Must[*v2beta1.SpiderSubnet](s)(s.Kinds().Subnets().Get(s.Context(), s.name, metav1.GetOptions{}))
	s.patchSubnet(`{"spec": {"subnet": "10.6.0.0/23", "ips": ["10.6.0.1-10.6.1.9"]}}`)
	if err := (&reconciler{Cluster: s.Client}).readSubnetAndPools(s.Context(), &subnetplan.State{Name: s.name, Subnet: cached}); !errors.Is(err, lease.ErrConflict) {
		s.Errorf("the plan goes on with the pools of the smaller network: %v", err)
	}
}

func thirtyApplications(s *site) {
	const applications = 30
	s.createSubnet(5 * applications)
	sent, _ := s.startController()
	awaitAll := func(size int) {
		s.await(func(pool *v2beta1.SpiderIPPool) string {
			c := meta.FindStatusCondition(pool.Status.Conditions, v2beta1.ConditionSurveyed)
			return fmt.Sprint(sizeOf(pool), " ", c != nil && c.Status == metav1.ConditionTrue && c.ObservedGeneration == pool.Generation)
		}, slices.Repeat([]string{fmt.Sprintf("Deployment=%d true", size)}, applications)...)
	}
	for _, size := range []int{3, 5} {
		for i := range applications {
			s.apply("Deployment", fmt.Sprint("app-", i), "replicas: 2", fmt.Sprintf("ippool-ip-number: '%d'", size))
		}
		awaitAll(size)
	}
	s.awaitNoOverlap()
	isForPods := func(_, path string) bool { return path == "/api/v1/pods" }
	if n := sent.count(false, isForPods) - 1; n != 1 { // One request is the watch of restored pods.
		s.Errorf("the cluster's pods were listed %d times, want once", n)
	}
	if n := sent.count(false, func(method, path string) bool {
		return method == http.MethodPost && strings.HasSuffix(path, "/spiderippools")
	}); n != applications {
		s.Errorf("there were %d requests to create a pool", n)
	}
	for i := range applications {
		s.delete("Deployment", fmt.Sprint("app-", i))
	}
	s.awaitRanges()
}

func (s *site) awaitNoOverlap() {
	s.Helper()
	apitest.Eventually(s, func() string {
		var seen subnetplan.Set
		for _, pool := range s.pools() {
			addrs, _ := pool.Spec.Addresses()
			if twice := subnetplan.SetOf(addrs).Within(seen); len(twice) > 0 {
				return fmt.Sprintf("%v are in two pools", twice)
			}
			seen = subnetplan.Union(seen, subnetplan.SetOf(addrs))
		}
		return ""
	})
}

func everyKind(s *site) {
	s.createSubnet(100)
	s.startController()
	scalable := []string{"Deployment", "StatefulSet", "ReplicaSet", "ReplicationController", "CloneSet"}
	s.apply("DaemonSet", "web", "")
	daemonSets, _ := s.workloads("DaemonSet")
	for _, n := range []int{1, 3} {
		var want []string
		for _, kind := range slices.Concat(scalable, []string{"Job", "CronJob", "DaemonSet"}) {
			want = append(want, fmt.Sprint(kind, "=", n+1))
		}
		for _, kind := range scalable {
			s.apply(kind, "web", fmt.Sprint("replicas: ", n))
		}
		s.apply("Job", "web", fmt.Sprint("parallelism: ", n))
		s.apply("CronJob", "web", fmt.Sprint("parallelism: ", n))
		_, err := daemonSets.Patch(s.Context(), "web", "application/merge-patch+json", fmt.Appendf(nil, `{"status": {"desiredNumberScheduled": %d}}`, n), metav1.PatchOptions{}, "status")
		s.must(err)
		s.await(sizeOf, want...)
	}
	if pool := s.pools()[0]; pool.Spec.Gateway != s.network+"254" || !strings.HasPrefix(pool.Name, "auto4-web-eth0-") {
		s.Errorf("pool %s has the gateway %q", pool.Name, pool.Spec.Gateway)
	}
	for _, kind := range append(scalable, "Job", "CronJob", "DaemonSet") {
		s.delete(kind, "web")
	}
	s.awaitRanges()
}

func pinnedAddress(s *site) {
	s.createSubnet(9)
	s.startController()
	s.apply("StatefulSet", "db", "replicas: 4")
	s.awaitRanges("StatefulSet/db=1-5")
	unpin := s.pin("5")
	s.apply("StatefulSet", "db", "replicas: 1", "ippool-ip-number: '2'")
	s.awaitRanges("StatefulSet/db=1,5")
	s.delete("StatefulSet", "db")
	s.apply("StatefulSet", "next", "replicas: 2") // Its pool shows that the controller has seen the deletion.
	s.awaitRanges("StatefulSet/db=1,5", "StatefulSet/next=2-4")
	unpin()
	s.awaitRanges("StatefulSet/next=2-4")
}

func keptPool(s *site) {
	name := strings.Repeat("long-", 20) + "name"
	short := application.NewID("", "", "", name).Name
	s.createSubnet(9)
	_, stop := s.startController()
	s.apply("Deployment", name, "replicas: 1", "ippool-reclaim: 'false'")
	s.awaitRanges("Deployment/" + short + "=1-2")
	kept := s.pools()[0]
	s.delete("Deployment", name)
	s.apply("ReplicaSet", name, "replicas: 1")
	s.awaitRanges("Deployment/"+short+"=1-2", "ReplicaSet/"+short+"=3-4")
	stop()
	s.apply("Deployment", name, "replicas: 2")
	s.startController()
	s.awaitRanges("Deployment/"+short+"=1-2,5", "ReplicaSet/"+short+"=3-4")
	if !slices.ContainsFunc(s.pools(), func(pool v2beta1.SpiderIPPool) bool { return pool.UID == kept.UID }) {
		s.Errorf("pool %s was replaced", kept.Name)
	}
	s.delete("Deployment", name)
	s.awaitRanges("ReplicaSet/" + short + "=3-4")
}

func toldWhy(s *site) {
	s.createSubnet(3)
	s.startController()
	s.apply("Deployment", "web", "replicas: 4")
	s.awaitRanges("Deployment/web=1-3")
	s.awaitEvent("web", subnetplan.ReasonSubnetTooSmall, "eth0 gets 3 of 5 addresses")
	s.patchSubnet(fmt.Sprintf(`{"spec": {"ips": ["%s1-%[1]s20"], "maxIPsPerApplication": 4}}`, s.network))
	s.awaitEvent("web", "PoolResized", s.network+"1-"+s.network+"4")
	s.awaitEvent("web", subnetplan.ReasonSubnetLimit, "spec.maxIPsPerApplication is 4")
	s.apply("Deployment", "typo", "replicas: 1", "ippool-ip-number: five")
	s.awaitEvent("typo", "InvalidSubnetAnnotation", `it is "five"`)
	s.patchSubnet(`{"spec": {"namespaceAffinity": {"matchLabels": {"underlay": "yes"}}}}`)
	s.awaitEvent("web", subnetplan.ReasonSubnetClosed, "closed to namespace "+s.name)
	s.awaitRanges()
	_, err := s.Kube().Namespaces().Patch(s.Context(), s.name, "application/merge-patch+json", []byte(`{"metadata": {"labels": {"underlay": "yes"}}}`), metav1.PatchOptions{})
	s.must(err)
	s.awaitRanges("Deployment/web=1-4")
}

// One pod has address 1 in its status. Another one claims 2 to 5 in an annotation, which its tenant can write.
func foreignAddress(s *site) {
	for name, annotations := range map[string]map[string]string{"old": nil, "liar": {
		"k8s.v1.cni.cncf.io/networks": "lan,lan,lan,lan",
		"k8s.v1.cni.cncf.io/network-status": strings.ReplaceAll(
			`[{"interface": "net1", "ips": ["N2"]}, {"interface": "net2", "ips": ["N3"]}, {"interface": "net3", "ips": ["N4"]}, {"interface": "net4", "ips": ["N5"]}]`, "N", s.network),
	}} {
		pod := apitest.Must[*corev1.Pod](s)(s.Kube().Pods(s.name).Create(s.Context(), &corev1.Pod{
			Name: name, Annotations: annotations,
			Spec: corev1.PodSpec{NodeName: "worker", Containers: []corev1.Container{{Name: "a", Image: "none"}}},
		}, metav1.CreateOptions{}))
		addr := map[string]string{"old": s.network + "1", "liar": "192.168.0.1"}[name]
		pod.Status = corev1.PodStatus{Phase: corev1.PodRunning, PodIP: addr, PodIPs: []corev1.PodIP{{IP: addr}}}
		apitest.Must[*corev1.Pod](s)(s.Kube().Pods(s.name).UpdateStatus(s.Context(), pod, metav1.UpdateOptions{}))
	}
	s.createSubnet(9)
	s.patchSubnet(`{"spec": {"maxIPsPerNamespace": 2}}`)
	s.startController()
	s.apply("Deployment", "web", "replicas: 1")
	s.awaitRanges("Deployment/web=6-7")
	s.awaitEvent(s.name, subnetplan.ReasonSubnetLimit, "site (5)")
}

func twoControllers(s *site) {
	const applications = 8
	s.createSubnet(3 * applications)
	s.startController()
	s.startController()
	for i := range applications {
		s.apply("Deployment", fmt.Sprint("app-", i), "replicas: 2")
	}
	s.awaitNoOverlap()
	s.await(sizeOf, slices.Repeat([]string{"Deployment=3"}, applications)...)
	s.awaitNoOverlap()
}

func keptRange(s *site) {
	s.createSubnet(20)
	_, stop := s.startController()
	s.apply("StatefulSet", "db", "replicas: 4")
	s.awaitRanges("StatefulSet/db=1-5")
	s.apply("StatefulSet", "db", "replicas: 1")
	time.Sleep(time.Minute)
	stop()
	time.Sleep(subnetplan.SurplusLifetime - 5*time.Minute)
	s.startController()
	s.apply("Deployment", "guest", "replicas: 1")
	s.awaitRanges("StatefulSet/db=1-5", "Deployment/guest=6-7")
	time.Sleep(5 * time.Minute)
	s.awaitRanges("StatefulSet/db=1-2", "Deployment/guest=6-7")
}

func restoredPods(s *site) {
	s.createSubnet(20)
	s.startController()
	for name, last := range map[string]string{"db-0": "2", "web-5d9f-abcde": "9"} {
		labels := map[string]string{application.RestoreLabel: "r", "pod-template-hash": "5d9f", "statefulset.kubernetes.io/pod-name": "db-0"}
		apitest.Must[*corev1.Pod](s)(s.Kube().Pods(s.name).Create(s.Context(), &corev1.Pod{
			Name: name, Labels: labels, Annotations: map[string]string{
				application.SubnetAnnotation: `{"ipv4": ["site"]}`, "k8s.v1.cni.cncf.io/network-status": `[{"ips": ["` + s.network + last + `"]}]`,
			},
			Spec: corev1.PodSpec{NodeName: "worker", Containers: []corev1.Container{{Name: "a", Image: "none"}}},
		}, metav1.CreateOptions{}))
	}
	s.apply("Deployment", "other", "replicas: 1")
	s.awaitRanges("Deployment/other=3-4")
	s.apply("Deployment", "web", "replicas: 1")
	s.apply("StatefulSet", "db", "replicas: 1")
	s.awaitRanges("Deployment/other=3-4", "Deployment/web=9-10", "StatefulSet/db=1-2")
}

func ownedWorkloads(s *site) {
	s.createSubnet(20)
	s.apply("CronJob", "dump", "")
	for kind, owner := range map[string]string{"Job": `"batch/v1", "kind": "CronJob", "name": "dump"`, "ReplicaSet": `"argoproj.io/v1alpha1", "kind": "Rollout", "name": "web"`} {
		s.apply(kind, "web-a", "")
		client, _ := s.workloads(kind)
		_, err := client.Patch(s.Context(), "web-a", "application/merge-patch+json", []byte(`{"metadata": {"ownerReferences": [{"apiVersion": `+owner+`, "uid": "u", "controller": true}]},
			"spec": {"template": {"metadata": {"labels": {"rollouts-pod-template-hash": "a"}}}}}`), metav1.PatchOptions{})
		s.must(err)
	}
	s.startController()
	withJobs := func(pool *v2beta1.SpiderIPPool) string {
		return sizeOf(pool) + " " + pool.Annotations[application.JobsAnnotation]
	}
	s.await(withJobs, "CronJob=2 web-a", "Rollout=2 ")
	s.delete("Job", "web-a")
	s.delete("ReplicaSet", "web-a")
	s.await(withJobs, "CronJob=2 ")
}
