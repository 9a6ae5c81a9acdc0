package holder_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/rest"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/feature/subnets/subnetdemand"
	"github.com/holdfast-ipam/holdfast/internal/ipam/holder"
	"github.com/holdfast-ipam/holdfast/internal/kube/application"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
)

// poolFor returns a pool of a range for the namespaces of some names, or with the label team.
func poolFor(ips, team string, names ...string) *v2beta1.SpiderIPPool {
	p := &v2beta1.SpiderIPPool{Spec: v2beta1.IPPoolSpec{Subnet: "10.6.0.0/16", IPs: v2beta1.Ranges{ips}, NamespaceName: names}}
	if team != "" {
		p.Spec.NamespaceAffinity = &metav1.LabelSelector{MatchLabels: map[string]string{"team": team}}
	}
	return p
}

var addr = netip.MustParseAddr("10.6.0.1")

func TestAddressIsOpenUnlessAllItsPoolsAreForOtherNamespaces(t *testing.T) {
	const has, lacks = "10.6.0.1-10.6.0.9", "10.6.0.2-10.6.0.9"
	type pools = []*v2beta1.SpiderIPPool
	for name, test := range map[string]struct {
		pools pools
		want  bool
	}{
		"no pool has it":                    {pools{poolFor(lacks, "", "bank")}, true},
		"its pool is for all":               {pools{poolFor(has, "")}, true},
		"its pool names the namespace":      {pools{poolFor(has, "", "bank", "shop")}, true},
		"its pool selects the namespace":    {pools{poolFor(has, "red")}, true},
		"one of its pools is open":          {pools{poolFor(has, "", "bank"), poolFor(has, "red")}, true},
		"its pool names another namespace":  {pools{poolFor(has, "", "bank")}, false},
		"its pool selects other namespaces": {pools{poolFor(has, "blue")}, false},
		"names go before labels":            {pools{poolFor(has, "red", "bank")}, false},
		"only a pool that lacks it is open": {pools{poolFor(has, "", "bank"), poolFor(lacks, "")}, false},
	} {
		if got := holder.NamespaceMayUse(test.pools, "shop", map[string]string{"team": "red"}, addr); got != test.want {
			t.Errorf("%s: open %t, want %t", name, got, test.want)
		}
	}
}

// accessTo returns an Access to an API server with one pool and the namespace shop of team red, and a function that returns
// the ends of the paths that were read. The server answers with a code to the get of a namespace.
func accessTo(t *testing.T, pool *v2beta1.SpiderIPPool, code int) (*holder.NamespaceAccessChecker, func() []string) {
	var mu sync.Mutex
	var read []string
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		mu.Lock()
		defer mu.Unlock()
		last := r.URL.Path[strings.LastIndexByte(r.URL.Path, '/')+1:]
		read = append(read, last)
		shop := corev1.Namespace{Name: "shop", Labels: map[string]string{"team": "red"}}
		w.Header().Set("Content-Type", "application/json")
		var answer any = shop
		switch {
		case last == "spiderippools":
			answer = v2beta1.SpiderIPPoolList{Items: []v2beta1.SpiderIPPool{*pool}}
		case last == "namespaces" && r.URL.Query().Get("fieldSelector") == "metadata.name=shop":
			answer = corev1.NamespaceList{Items: []corev1.Namespace{shop}}
		case code != http.StatusOK:
			w.WriteHeader(code)
			return
		}
		if err := json.NewEncoder(w).Encode(answer); err != nil {
			t.Error(err)
		}
	}))
	t.Cleanup(server.Close)
	c, err := cluster.New(&rest.Config{Host: server.URL}, nil)
	if err != nil {
		t.Fatal(err)
	}
	return &holder.NamespaceAccessChecker{Cluster: c}, func() []string {
		mu.Lock()
		defer mu.Unlock()
		return slices.Clone(read)
	}
}

func TestAccessReadsPoolsAndANamespaceOnce(t *testing.T) {
	const ips = "10.6.0.1-10.6.0.9"
	for name, test := range map[string]struct {
		pool  *v2beta1.SpiderIPPool
		code  int
		open  bool
		reads string
	}{
		"names need no namespace":        {poolFor(ips, "blue", "shop"), http.StatusOK, true, "spiderippools"},
		"the labels match":               {poolFor(ips, "red"), http.StatusOK, true, "spiderippools shop"},
		"the labels do not match":        {poolFor(ips, "blue"), http.StatusOK, false, "spiderippools shop"},
		"an agent may only list":         {poolFor(ips, "red"), http.StatusForbidden, true, "spiderippools shop namespaces"},
		"the namespace has been deleted": {poolFor(ips, "red"), http.StatusNotFound, false, "spiderippools shop"},
	} {
		access, read := accessTo(t, test.pool, test.code)
		for range 2 {
			if open, err := access.NamespaceMayUse(t.Context(), "shop", addr); err != nil || open != test.open {
				t.Errorf("%s: open %t, %v, want %t", name, open, err, test.open)
			}
		}
		if got := strings.Join(read(), " "); got != test.reads {
			t.Errorf("%s: it reads %q, want %q", name, got, test.reads)
		}
	}
}

func TestNamespaceThatCannotBeReadIsAnErrorEachTime(t *testing.T) {
	access, _ := accessTo(t, poolFor("10.6.0.1", "red"), http.StatusInternalServerError)
	for range 2 {
		if open, err := access.NamespaceMayUse(t.Context(), "shop", addr); err == nil {
			t.Errorf("open %t, and no error", open)
		}
	}
}

func TestOnlyTheKubeletsWordIsNoHearsay(t *testing.T) {
	for name, test := range map[string]struct{ node, networks, status, want string }{
		"a further interface": {
			"a", "lan", `[{"interface":"eth0","ips":["10.6.0.1"]},{"interface":"net1","ips":["10.7.0.1","fd07::1"]}]`,
			"eth0 10.6.0.1 false, net1 10.7.0.1 true, net1 fd07::1 true",
		},
		"a pod without a node":                 {"", "lan", `[{"interface":"net1","ips":["10.7.0.1"]}]`, "eth0 10.6.0.1 false"},
		"an interface that it did not ask for": {"a", "", `[{"interface":"net1","ips":["10.7.0.1"]}]`, "eth0 10.6.0.1 false"},
		"two addresses of one IP version": {
			"a", "lan", `[{"interface":"eth0","ips":["10.6.0.2"]},{"interface":"net1","ips":["10.7.0.1","10.7.0.2"]}]`,
			"eth0 10.6.0.1 false, net1 10.7.0.1 true",
		},
		"a name that is too long":   {"a", "lan", `[{"interface":"sixteen-letters!","ips":["10.7.0.1"]}]`, "eth0 10.6.0.1 false, unknown 10.7.0.1 true"},
		"the name of a claim's pin": {"a", "lan", `[{"interface":"kind:IPAMClaim","ips":["10.7.0.1"]}]`, "eth0 10.6.0.1 false, unknown 10.7.0.1 true"},
	} {
		pod, _ := holder.PodOf(&corev1.Pod{
			Namespace: "shop", Name: "front", Annotations: map[string]string{
				"k8s.v1.cni.cncf.io/networks": test.networks, "k8s.v1.cni.cncf.io/network-status": test.status,
			},
			Spec: corev1.PodSpec{NodeName: test.node}, Status: corev1.PodStatus{PodIPs: []corev1.PodIP{{IP: "10.6.0.1"}}},
		})
		var got []string
		for _, c := range holder.EvidenceFromPod(&pod) {
			got = append(got, fmt.Sprint(c.Holder.Interface, " ", c.Addr, " ", c.Unverified))
		}
		if got := strings.Join(got, ", "); got != test.want {
			t.Errorf("%s: the claims are %q, want %q", name, got, test.want)
		}
	}
}

// Spiderpool sets no spec.namespaceName in its automatic pools.
func TestAdoptedAutomaticPoolIsOpenOnlyToTheNamespaceOfItsApplication(t *testing.T) {
	pool := poolFor("10.6.0.1-10.6.0.9", "")
	pool.Labels = subnetdemand.NewPool(&subnetdemand.Workload{Namespace: "bank", Name: "web"}, application.Use{}).Labels
	access, _ := accessTo(t, pool, http.StatusOK)
	for namespace, want := range map[string]bool{"bank": true, "shop": false} {
		if got, err := access.NamespaceMayUse(t.Context(), namespace, addr); err != nil || got != want {
			t.Errorf("the pool is open to %s: %t, %v, want %t", namespace, got, err, want)
		}
	}
}
