package numbering

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/feature/pernode"
)

// poolFor returns a pool with parts of 256 addresses, for the nodes whose names are the given letters.
func poolFor(subnet, nodes string) pernode.Pool {
	pool, _ := pernode.Parse(&v2beta1.SpiderIPPool{Name: nodes, Spec: v2beta1.IPPoolSpec{
		Subnet: subnet, PerNode: &v2beta1.PerNode{PrefixLength: 24}, NodeName: strings.Split(nodes, ""),
	}})
	return pool
}

// parseNodes reads a list such as "a b=1 c~2", in which b has its number from an administrator, and c from the controller.
func parseNodes(text string) (nodes []*corev1.Node) {
	for word := range strings.FieldsSeq(text) {
		node := &corev1.Node{Name: word[:1], UID: "present"}
		if len(word) > 1 {
			node.Labels = map[string]string{v2beta1.LabelNodeNumber: word[2:]}
		}
		if strings.Contains(word, "~") {
			node.Annotations = map[string]string{assignedNumberAnnotation: word[2:]}
		}
		nodes = append(nodes, node)
	}
	return nodes
}

func TestNumbersChangeOnlyWhereThatIsSafe(t *testing.T) {
	type uses = map[nodeAndNumber]partUse
	large, small := []pernode.Pool{poolFor("10.0.0.0/16", "abcd")}, []pernode.Pool{poolFor("10.0.0.0/16", "abcd"), poolFor("10.1.0.0/23", "abcd")}
	held, busy := partUse{leased: 8, leaseUIDs: []string{"present"}}, partUse{leased: 1, ofLivePods: 1, leaseUIDs: []string{"present"}}
	for name, test := range map[string]struct {
		pools    []pernode.Pool
		nodes    string
		uses     uses
		lastSeen map[string]int
		want     string
	}{
		"leases show the former number":                {large, "a b", uses{{"b", 0}: held}, nil, "a~1 b=0"},
		"an idle node has the number last seen":        {large, "a", nil, map[string]int{"a": 7}, "a=7"},
		"pods count more than leases":                  {large, "a", uses{{"a", 1}: held, {"a", 2}: busy}, map[string]int{"a": 1}, "a=2"},
		"the node with pods wins a number":             {large, "a b", uses{{"a", 3}: held, {"b", 3}: busy}, nil, "a~0 b=3"},
		"another node's number is not restored":        {large, "a b=3", uses{{"a", 3}: busy}, nil, "a~0"},
		"a node of other pools may have that number":   {[]pernode.Pool{poolFor("10.0.0.0/16", "a"), poolFor("10.1.0.0/16", "b")}, "a b=3", uses{{"a", 3}: held}, nil, "a=3"},
		"a node that is taken out stays without":       {large, "x", uses{{"x", 3}: held}, map[string]int{"x": 3}, ""},
		"a node with pods gets it without a pool":      {large, "x", uses{{"x", 3}: busy}, nil, "x=3"},
		"a node that is registered again gets it too":  {large, "x", uses{{"x", 3}: {leased: 1, leaseUIDs: []string{"earlier"}}}, nil, "x=3"},
		"a new node avoids a renumbered node's leases": {large, "a=5 b", uses{{"a", 0}: busy}, nil, "b~1"},
		"a new node replaces a deleted one":            {large, "b", uses{{"a", 0}: held}, nil, "b~0"},
		"a node without a part moves":                  {small, "a=0 c~2 d~3", uses{{"c", 2}: held}, nil, "c~1"},
		"a waiting node comes before a new one":        {small, "a b=0 c~2", nil, nil, "a~3 c~1"},
		"an administrator's number stays":              {small, "c=2", nil, nil, ""},
		"removing the label frees that number":         {small, "c", uses{{"c", 2}: held}, map[string]int{"c": 2}, "c~0"},
		"pods keep the number":                         {small, "c~2", uses{{"c", 2}: busy}, nil, ""},
		"a kept address keeps the number":              {small, "c~2", uses{{"c", 2}: {inEndpoints: 1}}, nil, ""},
		"a deleted node's leases keep its part":        {small, "b=1 c~2", uses{{"a", 0}: held}, nil, ""},
		"a move that gains no part is not made":        {small, "a=0 b=1 c~5", nil, nil, ""},
	} {
		plan := newNumberPlan(test.pools, parseNodes(test.nodes), test.lastSeen)
		maps.Copy(plan.uses, test.uses)
		plan.decideChanges()
		var got []string
		for _, node := range slices.Sorted(maps.Keys(plan.changes)) {
			change := plan.changes[node]
			got = append(got, fmt.Sprint(node, map[bool]string{true: "~", false: "="}[change.assigned], change.number))
		}
		if strings.Join(got, " ") != test.want {
			t.Errorf("%s: the changes are %q, want %q", name, got, test.want)
		}
	}
}

func TestAddressThatAPodReportsCountsOnlyIfItsNodeLeasesIt(t *testing.T) {
	plan := newNumberPlan(nil, nil, nil)
	pod := corev1.Pod{Status: corev1.PodStatus{PodIPs: []corev1.PodIP{{IP: "10.0.1.1"}, {IP: "10.0.2.1"}, {IP: "10.0.3.1"}}}}
	plan.addUsesOfLivePods("a", []addressOnNode{
		{addr: netip.MustParseAddr("10.0.1.1"), number: 1, lesseeUID: "present"},
		{addr: netip.MustParseAddr("10.0.2.1"), number: 2, podUID: "of an absent pod"},
	}, []corev1.Pod{pod})
	if len(plan.uses) != 1 || plan.uses[nodeAndNumber{"a", 1}].ofLivePods != 1 {
		t.Errorf("the uses are %+v, want one address in part 1", plan.uses)
	}
}
