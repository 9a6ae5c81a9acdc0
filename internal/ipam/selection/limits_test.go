package selection

import (
	"fmt"
	"strings"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/internal/base/bounded"
)

func TestPodIsServedAtEachLimitAndRefusedBeyondIt(t *testing.T) {
	list := func(n int, format string) string {
		items := make([]string, n)
		for i := range items {
			items[i] = strings.ReplaceAll(format, "#", fmt.Sprint(i))
		}
		return strings.Join(items, ",")
	}
	for name, test := range map[string]struct {
		limit int
		key   string
		text  func(n int) string
	}{
		"networks":               {bounded.Interfaces, networksAnnotation, func(n int) string { return list(n, "lan") }},
		"networks in JSON":       {bounded.Interfaces, networksAnnotation, func(n int) string { return "[" + list(n, `{"name":"lan"}`) + "]" }},
		"a network's name":       {bounded.NameBytes, defaultNetworkAnnotation, func(n int) string { return strings.Repeat("x", n) }},
		"pools by interface":     {bounded.Interfaces, PoolListAnnotation, func(n int) string { return "[" + list(n, `{"ipv4":["a"]}`) + "]" }},
		"addresses by interface": {bounded.Interfaces, AddressesAnnotation, func(n int) string { return "{" + list(n, `"net#":["fd00::#"]`) + "}" }},
		"pools":                  {bounded.PoolNames, PoolAnnotation, func(n int) string { return `{"ipv4":[` + list(n, `"p#"`) + "]}" }},
		"patterns":               {bounded.Patterns, PoolAnnotation, func(n int) string { return `{"ipv4":[` + list(n, `"[a#]"`) + "]}" }},
		"a pattern":              {bounded.PatternBytes, PoolAnnotation, func(n int) string { return `{"ipv4":["` + strings.Repeat("*", n) + `"]}` }},
		"routes":                 {bounded.Routes, RoutesAnnotation, func(n int) string { return "[" + list(n, `{"dst":"fd07:#::/64","gw":"fd00::1"}`) + "]" }},
		"values":                 {bounded.TextValues, PoolAnnotation, func(n int) string { return `{"ipv4":["a"],"x":[` + list(n-3, "0") + "]}" }},
	} {
		for _, n := range []int{test.limit, test.limit + 1} {
			in := newInput(t)
			in.Pod.Annotations[test.key] = test.text(n)
			_, err := Select(in)
			if isRefused := err != nil && strings.Contains(err.Error(), "Holdfast's limit"); isRefused != (n > test.limit) {
				t.Errorf("%s, %d of %d: %.300v", name, n, test.limit, err)
			}
		}
	}
}

func TestPodWithTooManyLabelsIsRefusedOnlyIfAPoolSelectsByThem(t *testing.T) {
	in := newInput(t)
	in.Pod.Annotations[PoolAnnotation], in.Pod.Labels = `{"ipv4":["a","b"]}`, map[string]string{}
	for i := range 2 * bounded.Labels {
		in.Pod.Labels[fmt.Sprint(i)] = ""
	}
	bounded.SlimPod(in.Pod)
	if _, err := Select(in); err != nil {
		t.Fatal(err)
	}
	pool, _ := in.Pools.Get("a")
	pool.Spec.PodAffinity = &metav1.LabelSelector{MatchLabels: map[string]string{"500": ""}}
	if _, err := Select(in); err == nil || !strings.Contains(err.Error(), "more than 256 labels") {
		t.Errorf("the error is %v", err)
	}
}
