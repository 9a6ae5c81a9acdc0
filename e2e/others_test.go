//go:build e2e

//scenario:covers cni/coordinator/ internal/network/nodenet/ internal/network/cniconf/ internal/controller/poolstatus/ agent/internal/endpoints/
//scenario:takes 1m

package e2e

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// What other programs do to nodes and to the cluster: each is from a public report about another network plugin.

// inNetworkOf runs a command on a node in the network namespace of one of its pods.
func (s *scenario) inNetworkOf(pod *corev1.Pod, command string) {
	s.Helper()
	_, err := s.cluster.OnNode(s.ctx, pod.Spec.NodeName, fmt.Sprintf(
		`for n in /var/run/netns/*; do nsenter --net=$n ip -o addr 2>/dev/null | grep -F ' %s/' >/dev/null && exec nsenter --net=$n %s; done; exit 1`, pod.Status.PodIP, command))
	s.must(err)
}

// answers waits until a place gets a page.
func (s *scenario) answers(from place, what, host string) {
	s.Helper()
	s.await(grace, from.name+" gets an answer", func(context.Context) error { return asks(from, goal{what, host}) })
}

func TestPodIsReachedFromItsNodeAsFromOthers(t *testing.T) {
	s := begin(t, "own-node")
	pool := s.pool("p", "10.6.33.1-10.6.33.9")
	here, there := s.workers()[0], s.workers()[1]
	s.bare("web", template("web", pool, onNode(here)))
	s.bare("near", template("near", pool, onNode(here)))
	s.bare("beside", template("beside", "", noAnnotations, onNode(here)))
	s.bare("far", template("far", pool, onNode(there)))
	web, near, beside, far := s.ready("web", 1)[0], s.ready("near", 1)[0], s.ready("beside", 1)[0], s.ready("far", 1)[0]
	all := []place{s.node("its node", here), s.inside("a pod beside it", &near), s.inside("a pod of the default network", &beside), s.inside("a pod elsewhere", &far), s.node("another node", there)}

	s.inNetworkOf(&web, "iptables -t nat -A PREROUTING -p tcp --dport 8080 -j REDIRECT --to-ports 80")
	s.inNetworkOf(&web, "ip addr add 10.6.33.100/32 dev eth0")
	t.Cleanup(func() { s.inNetworkOf(&web, "ip addr del 10.6.33.100/32 dev eth0") }) // it is in no record
	for _, from := range all {
		s.answers(from, "a port that a sidecar redirects", web.Status.PodIP+":8080")
		s.answers(from, "an address that the pod has given itself", "10.6.33.100")
	}

	_, err := s.cluster.OnNode(s.ctx, here, "ip addr add 10.6.33.200/32 dev lo; iptables -t nat -A PREROUTING -d 10.6.33.200 -p tcp --dport 80 -j DNAT --to-destination "+web.Status.PodIP)
	s.must(err)
	t.Cleanup(func() {
		_, err := s.cluster.OnNode(s.ctx, here, "ip addr del 10.6.33.200/32 dev lo; iptables -t nat -D PREROUTING -d 10.6.33.200 -p tcp --dport 80 -j DNAT --to-destination "+web.Status.PodIP)
		s.must(err)
	})
	for _, from := range all[1:] {
		s.answers(from, "an address that a load balancer announces there", "10.6.33.200")
	}
}

func TestFirewallThatDropsForwardedPacketsLetsThoseOfPodsThrough(t *testing.T) {
	s := begin(t, "firewall")
	here, there := s.workers()[0], s.workers()[1]
	s.bare("web", template("web", "", noAnnotations, onNode(here)))
	s.bare("client", template("client", "", noAnnotations, onNode(there)))
	web, client := s.ready("web", 1)[0], s.ready("client", 1)[0]
	for _, node := range []string{here, there} {
		policy := func(is string) {
			_, err := s.cluster.OnNode(s.ctx, node, "iptables -P FORWARD "+is)
			s.must(err)
		}
		policy("DROP")
		t.Cleanup(func() { policy("ACCEPT") })
	}
	s.answers(s.inside("a pod elsewhere", &client), "a pod", web.Status.PodIP)
}

func TestPluginOfAMeshStaysInTheConfigurationOfTheRuntime(t *testing.T) {
	s := begin(t, "mesh")
	pool, node := s.pool("p", "10.6.34.1-10.6.34.9"), s.workers()[0]
	const directory, list = "/etc/cni/net.d", "00-multus.conflist"
	_, err := s.cluster.OnNode(s.ctx, node, `cd `+directory+` && f=$(ls | grep -m1 '^00-multus') && jq '
		(if .plugins then . else {cniVersion, name, plugins: [del(.cniVersion, .name)]} end)
		| .plugins += [{type: "tuning", sysctl: {"net.core.somaxconn": "777"}}]' $f >.mesh && rm $f && mv .mesh `+list)
	s.must(err)
	t.Cleanup(func() {
		_, err := s.cluster.OnNode(s.ctx, node, `cd `+directory+` && jq 'del(.plugins[] | select(.type == "tuning"))' `+list+` >.mesh && mv .mesh `+list)
		s.must(err)
	})
	s.must(s.cluster.RestartAgents(s.ctx))
	s.bare("web", template("web", pool, onNode(node)))
	web := s.ready("web", 1)[0]
	if got := strings.TrimSpace(s.inPod(&web, "cat", "/proc/sys/net/core/somaxconn")); got != "777" {
		t.Errorf("the pod has somaxconn %s, want what the plugin sets", got)
	}
}

func TestStatefulSetGivesBackTheAddressesOfANetworkThatItLoses(t *testing.T) {
	s := begin(t, "lost-network")
	lan := s.lan()
	first, second := s.pool("first", "10.6.35.1-10.6.35.9"), s.poolIn("second", "10.66.0.0/16", "", "10.66.35.1-10.66.35.2")
	with := template("db", "", attached([]string{lan}, forInterface{IPv4: []string{first}}, forInterface{IPv4: []string{second}}))
	s.statefulSet("db", 2, with)
	s.ready("db", 2)
	s.counts(grace, second, 2)
	s.must(s.kubectl("", "patch", "statefulset", "db", "--type", "json", "--patch", fmt.Sprintf(
		`[{"op": "replace", "path": "/spec/template/metadata/annotations", "value": {%q: "kube-system/macvlan-ens192", %q: %q}}]`, networkAnnotation, poolAnnotation, use(first))))
	s.must(s.kubectl("", "rollout", "status", "statefulset/db", "--timeout", "2m"))
	s.counts(2*grace, second, 0)
	s.counts(grace, first, 2)
}

func TestDeletedPoolStaysForItsPodsAndCanBeHadBack(t *testing.T) {
	s := begin(t, "pool-deleted")
	pool := s.pool("p", "10.6.36.1-10.6.36.9")
	s.statefulSet("web", 2, template("web", pool))
	pods := s.ready("web", 2)
	s.counts(grace, pool, 2)
	s.must(s.kubectl("", "delete", "spiderippool", pool, "--wait=false"))
	s.deletePods(pods[0])
	again := s.ready("web", 2, pods[0])
	if again[0].Status.PodIP != pods[0].Status.PodIP {
		t.Errorf("%s had %s, and has %s in a pool that is being deleted", pods[0].Name, pods[0].Status.PodIP, again[0].Status.PodIP)
	}
	s.must(s.kubectl("", "annotate", "spiderippool", pool, "holdfast.dev/keep-pool=true"))
	s.await(grace, "the pool is had back", func(ctx context.Context) error {
		is, err := s.cluster.CRDs.IPPools().Get(ctx, pool, metav1.GetOptions{})
		if err == nil && is.DeletionTimestamp != nil {
			err = errors.New("it is being deleted")
		}
		return err
	})
	s.counts(grace, pool, 2)
	// As `kubectl delete -f` does with one file.
	s.must(s.kubectl("", "delete", "spiderippool/"+pool, "statefulset/web", "--timeout", "2m"))
	if _, err := s.cluster.CRDs.IPPools().Get(s.ctx, pool, metav1.GetOptions{}); !apierrors.IsNotFound(err) {
		t.Errorf("the pool is there after its pods: %v", err)
	}
}

// Terraform and Argo CD delete a chart's definitions with all their objects, and create them again.
func TestDefinitionsThatAreCreatedAnewCostNoAddress(t *testing.T) {
	s := begin(t, "definitions")
	pool := s.pool("p", "10.6.37.1-10.6.37.9")
	s.statefulSet("web", 2, template("web", pool))
	s.deployment("free", 2, template("free", pool))
	kept, free := s.ready("web", 2), s.ready("free", 2)
	s.counts(grace, pool, 4)
	const kinds = "spiderippools,spiderreservedips,spidercoordinators,spidermultusconfigs"
	objects, err := s.cluster.Kubectl(s.ctx, "", "get", kinds, "--all-namespaces", "--output", "json")
	s.must(err)
	s.must(s.kubectl("", "delete", "--filename", "charts/holdfast/crds", "--timeout", "2m"))
	s.inPod(&kept[0], "ping", "-c", "1", "-w", "20", free[0].Status.PodIP)
	s.must(s.kubectl("", "create", "--filename", "charts/holdfast/crds"))
	s.await(grace, "the kinds are served", func(ctx context.Context) error {
		return s.kubectl("", "get", kinds+",ipblocks,spiderendpoints")
	})
	_, err = s.cluster.Kubectl(s.ctx, clean(t, objects), "apply", "--filename", "-")
	s.must(err)
	s.await(time.Minute, "the agents have pinned the addresses again", func(ctx context.Context) error {
		if pins, err := s.pins(ctx); err != nil || len(pins) != len(kept) {
			return fmt.Errorf("the pins are %v (%v)", pins, err)
		}
		return nil
	})
	s.deletePods(kept...)
	for i, again := range s.ready("web", 2, kept...) {
		if again.Status.PodIP != kept[i].Status.PodIP {
			t.Errorf("%s had %s, and has %s", again.Name, kept[i].Status.PodIP, again.Status.PodIP)
		}
	}
	s.scale("deployment/free", 4)
	s.ready("free", 4)
	s.counts(2*grace, pool, 6)
}

// clean leaves of objects what a user writes.
func clean(t *testing.T, objects string) string {
	t.Helper()
	var list struct {
		APIVersion string           `json:"apiVersion"`
		Kind       string           `json:"kind"`
		Items      []map[string]any `json:"items"`
	}
	if err := json.Unmarshal([]byte(objects), &list); err != nil {
		t.Fatal(err)
	}
	list.Items = slices.DeleteFunc(list.Items, func(o map[string]any) bool {
		namespace, _ := o["metadata"].(map[string]any)["namespace"].(string)
		return strings.HasPrefix(namespace, "e2e-") // The namespace of an earlier scenario is about to go.
	})
	for _, o := range list.Items {
		delete(o, "status")
		meta := o["metadata"].(map[string]any)
		for _, key := range []string{"uid", "resourceVersion", "generation", "creationTimestamp", "managedFields", "finalizers", "ownerReferences"} {
			delete(meta, key)
		}
	}
	text, err := json.Marshal(list)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}
