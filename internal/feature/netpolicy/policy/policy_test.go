package policy

import (
	"encoding/json"
	"fmt"
	"net/netip"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/yaml"

	"github.com/holdfast-ipam/holdfast/crds/holdfast/v1alpha1"
	"github.com/holdfast-ipam/holdfast/internal/base/bounded"
	"github.com/holdfast-ipam/holdfast/internal/feature/netpolicy/rules"
)

// decode returns a policy of the namespace shop that was created at a second.
func decode(t *testing.T, second int, spec, exempt string) *Policy {
	t.Helper()
	stored := &networkingv1.NetworkPolicy{
		Namespace: "shop", Name: fmt.Sprint("p", second), CreationTimestamp: metav1.NewTime(time.Unix(int64(second), 0)), Annotations: map[string]string{ExemptAnnotation: exempt},
	}
	if err := yaml.UnmarshalStrict([]byte(spec), &stored.Spec); err != nil {
		t.Fatal(err)
	}
	return Decode(stored)
}

func TestPolicyBecomesRules(t *testing.T) {
	const own = "kubernetes.io/metadata.name=shop"
	for spec, want := range map[string]string{
		"{ingress: [{}]}": `[[{anyPeer:true}],null]`,
		"{policyTypes: [Egress], ingress: [{}], egress: [{ports: [{port: 53, protocol: UDP}, {port: 80, endPort: 90}, {protocol: SCTP}]}]}": `[null,[{anyPeer:true,ports:[` +
			`{protocol:17,first:53,last:53},{protocol:6,first:80,last:90},{protocol:132,last:65535}]}]]`,
		"{ingress: [{from: [{ipBlock: {cidr: 10.6.0.9/16, except: [10.6.1.0/24]}}, {ipBlock: {cidr: 10.6.1.0/25}}, {ipBlock: {cidr: 'fd00::/127'}}]}]}": `[[{blocks:[` +
			`10.6.0.0-10.6.1.127,10.6.2.0-10.6.255.255,fd00::-fd00::1]}],null]`,
		"{ingress: [{from: [{podSelector: {matchLabels: {b: x, a: z}}}, {namespaceSelector: {}}, {namespaceSelector: {matchLabels: {c: x}}, podSelector: {matchLabels: {d: x}}}]}]}": `[[{sets:[` +
			own + `|a=z,b=x|,||,c=x|d=x|]}],null]`,
		"{ingress: [{ports: [{port: http}]}], egress: [{ports: [{port: dns, protocol: UDP}]}]}": `[[{anyPeer:true,ports:[{protocol:6,set:` + own + `||http/TCP}]}],` +
			`[{anyPeer:true,ports:[{protocol:17,set:||dns/UDP}]}]]`,
		// What is not understood allows nothing.
		"{ingress: [{from: [{}, {ipBlock: {cidr: 10.6.0.0/16, except: [nonsense]}}]}, {ports: [{protocol: QUIC}]}]}": `[[{}],null]`,
	} {
		p := decode(t, 0, spec, "")
		text, err := json.Marshal(p.Allows.Rules)
		got := strings.ReplaceAll(string(text), `"`, "")
		for name, s := range p.Sets {
			got = strings.ReplaceAll(got, name, s.Namespaces+"|"+s.Pods+"|"+s.Port)
		}
		if got != want || err != nil {
			t.Errorf("%s allows\n%s (%v), want\n%s", spec, got, err, want)
		}
	}
}

func TestInterfaceIsIsolatedByThePoliciesThatSelectItsPodAndDoNotExemptItsNetwork(t *testing.T) {
	deny, allow := decode(t, 0, "{policyTypes: [Egress]}", "storage, kube-system/backup"), decode(t, 1, "{podSelector: {matchLabels: {app: db}}, ingress: [{}]}", "")
	n, db, crowded := NewNamespace([]*Policy{allow, deny}), map[string]string{"app": "db"}, map[string]string{}
	for i := range bounded.Labels + 1 {
		crowded[fmt.Sprint(i)] = ""
	}
	closed, allowed := rules.Isolation{Isolated: true}, rules.Isolation{Isolated: true, Policies: []string{allow.ID}}
	for _, test := range []struct {
		labels  map[string]string
		network string
		want    [2]rules.Isolation
	}{
		{db, "kube-system/lan", [2]rules.Isolation{allowed, closed}},
		{db, "shop/storage", [2]rules.Isolation{allowed, {}}},
		{nil, "kube-system/storage", [2]rules.Isolation{{}, closed}},
		{nil, "kube-system/backup", [2]rules.Isolation{}},
		{crowded, "kube-system/lan", [2]rules.Isolation{closed, closed}},
	} {
		if got := n.Isolation(test.labels, test.network); !reflect.DeepEqual(got, test.want) {
			t.Errorf("with %d labels in %s: %v, want %v", len(test.labels), test.network, got, test.want)
		}
	}
	var said []string
	for _, e := range n.Explain(db, []string{"kube-system/lan", "shop/storage"}) {
		said = append(said, e.Sentence())
	}
	if want := []string{"NetworkPolicy p0 isolates the pod for egress, except in shop/storage", "NetworkPolicy p1 isolates the pod for ingress"}; !slices.Equal(said, want) {
		t.Errorf("the explanations are %q", said)
	}
}

func TestPolicyBeyondALimitIsolatesAndAllowsNothing(t *testing.T) {
	repeat := func(n int, format string) (list string) {
		for i := range n {
			list += fmt.Sprintf(format, i+1) + ","
		}
		return list
	}
	for spec, want := range map[string]string{
		"{ingress: [{from: [" + repeat(3000, "{podSelector: {matchLabels: {application: a%d}}}") + "]}]}":                                "bytes",
		"{ingress: [{from: [" + repeat(64, "{podSelector: {matchLabels: {a: a%d}}}") + "], ports: [" + repeat(64, "{port: %d}") + "]}]}": "pairs of a peer and a port",
		"{ingress: [{from: [" + repeat(bounded.OwnSelectors+1, "{podSelector: {matchLabels: {a: a%d}}}") + "]}]}":                        "its own pods",
		"{ingress: [{from: [" + repeat(bounded.WideSelectors+1, "{namespaceSelector: {matchLabels: {a: a%d}}}") + "]}]}":                 "other namespaces",
	} {
		older := decode(t, 0, "{ingress: [{}]}", "")
		n := NewNamespace([]*Policy{decode(t, 1, spec, ""), older})
		if n[0].Exceeded != nil || n[1].Exceeded == nil || !strings.Contains(n[1].Exceeded.Error(), want) || len(n[1].Sets) > 0 {
			t.Errorf("beyond the limit of %s, the errors are %v and %v", want, n[0].Exceeded, n[1].Exceeded)
		}
		if got := n[1:].Isolation(nil, "lan")[rules.Ingress]; !got.Isolated || len(got.Policies) > 0 {
			t.Errorf("beyond the limit of %s, the isolation is %v", want, got)
		}
	}
	var many []*Policy
	for i := range bounded.PoliciesOfPod + 1 {
		many = append(many, decode(t, i, "{ingress: [{}]}", ""))
	}
	if got := NewNamespace(many).Isolation(nil, "lan")[rules.Ingress].Policies; len(got) != bounded.PoliciesOfPod || slices.Contains(got, many[bounded.PoliciesOfPod].ID) {
		t.Errorf("%d policies allow something", len(got))
	}
}

func TestSetIsStoredAsFarAsItFits(t *testing.T) {
	var addrs []netip.Addr
	for addr := netip.MustParseAddr("fd00:1111:2222:3333:4444:5555::1"); len(addrs) < 40_000; addr = addr.Next().Next() {
		addrs = append(addrs, addr)
	}
	small := []rules.Group{{Port: 80, Policies: []string{"p"}, Ranges: rules.Ranges([]netip.Addr{addrs[0].Next(), netip.MustParseAddr("10.6.0.1"), addrs[0]})}}
	stored, isWhole := EncodeGroups(small)
	if got := DecodeSet(&v1alpha1.AddressSet{Spec: v1alpha1.AddressSetSpec{Groups: stored}}); !isWhole || len(stored[0].Addresses) != 2 || !reflect.DeepEqual(got.Groups, small) {
		t.Errorf("%v is stored as %v, and read as %v", small, stored, got.Groups)
	}
	if stored, isWhole = EncodeGroups([]rules.Group{{Ranges: rules.Ranges(addrs)}}); isWhole || bounded.Size(stored) > bounded.SetBytes {
		t.Errorf("a large set takes %d bytes", bounded.Size(stored))
	}
}
