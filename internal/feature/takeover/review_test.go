package takeover_test

import (
	"strings"
	"testing"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/feature/takeover"
)

func TestUnsupportedFeaturesAreFoundWhereTheyAreUsed(t *testing.T) {
	pool := func(name string, labels map[string]string, ips ...string) *v2beta1.SpiderIPPool {
		return &v2beta1.SpiderIPPool{Name: name, Labels: labels, Spec: v2beta1.IPPoolSpec{Subnet: "10.6.0.0/16", IPs: ips}}
	}
	vlan := v2beta1.SpiderMultusConfig{Namespace: "n", Name: "vlan"}
	vlan.Spec.CNIType = v2beta1.CNITypeVlan
	vlan.Spec.Vlan = &v2beta1.VlanNetwork{Master: []string{"eth0"}, VlanMode: "auto"}
	wrong := v2beta1.SpiderMultusConfig{Namespace: "n", Name: "wrong"}
	wrong.Spec.CNIType = v2beta1.CNITypeMacvlan
	c := takeover.ClusterSnapshot{
		Version: "v1.30.9+k3s1", Blocks: 1, Settings: settingsOf(t, ""),
		Pools: []*v2beta1.SpiderIPPool{
			pool("auto4-web", map[string]string{"ipam.spidernet.io/owner-application-name": "web"}, "10.6.0.1"),
			pool("left", nil, "10.6.0.2-10.6.0.5"), pool("right", nil, "10.6.0.5"), pool("nonsense", nil, "x"),
		},
		Networks: []*v2beta1.SpiderMultusConfig{&vlan, &wrong},
		Templates: []takeover.ObjectAnnotations{
			{Object: "Deployment n/web", Annotations: map[string]string{"ipam.spidernet.io/subnet": "{}", "ipam.spidernet.io/ippool": "{}"}},
			{Object: "Namespace n", Annotations: map[string]string{"cni.spidernet.io/rdma-resource-inject": "x"}},
		},
		Multus: []string{"kube-system/kube-multus-ds"},
	}
	equal(t, []string{
		"differs: DaemonSet kube-system/kube-multus-ds -",
		"differs: Namespace n metadata.annotations[cni.spidernet.io/rdma-resource-inject]",
		"differs: SpiderIPPool left spec.ips",
		"differs: SpiderIPPool right spec.ips",
		"needed: API server -",
		"needed: IPBlocks -",
		"unsupported: SpiderIPPool nonsense spec",
		"unsupported: SpiderMultusConfig n/vlan spec.vlan.vlanMode",
		"unsupported: SpiderMultusConfig n/wrong spec",
	}, short(takeover.ReviewSwitchToHoldfast(&c)))
}

func TestFirstPatchOfAManagedClusterIsNewEnough(t *testing.T) {
	for version, findings := range map[string]int{"v1.31.0-gke.100": 0, "v1.31.0": 0, "v1.30.9-gke.100": 1} {
		if found := takeover.ReviewSwitchToHoldfast(&takeover.ClusterSnapshot{Version: version}); len(found) != findings {
			t.Errorf("%s: %v", version, found)
		}
	}
}

func TestExitCodeSaysWhatIsInTheWay(t *testing.T) {
	for _, test := range []struct {
		want   int
		unread []string
		result takeover.FindingCategory
	}{
		{takeover.ExitReady, nil, takeover.FindingWorksDifferently}, {takeover.ExitActionNeeded, nil, takeover.FindingNeedsAction},
		{takeover.ExitActionNeeded, nil, takeover.FindingUnsupported}, {takeover.ExitReviewIncomplete, []string{"x"}, takeover.FindingWorksAsBefore},
	} {
		r := takeover.Report{Findings: []takeover.Finding{{Result: test.result}}, Unread: test.unread}
		equal(t, test.want, r.ExitCode())
	}
}

func TestReportSaysWhatTheCommandHasChanged(t *testing.T) {
	needed, other := takeover.Finding{Result: takeover.FindingNeedsAction, Object: "a", Message: "m"}, takeover.Finding{Result: takeover.FindingWorksDifferently, Object: "b"}
	equal(t, []takeover.Finding(nil), takeover.ResolvedFindings([]takeover.Finding{needed, other}, []takeover.Finding{needed}))
	equal(t, []takeover.Finding{{Result: takeover.FindingResolved, Object: "a", Message: "changed"}}, takeover.ResolvedFindings([]takeover.Finding{needed, other}, nil))
}

func TestTableBreaksLongMessagesAndRepeatsNone(t *testing.T) {
	long := takeover.Finding{Result: takeover.FindingWorksDifferently, Object: "a", Message: strings.Repeat("word ", 30) + "end"}
	again := long
	again.Object = "b"
	var table strings.Builder
	if err := (&takeover.Report{Findings: []takeover.Finding{long, again}}).Write(&table, false); err != nil {
		t.Fatal(err)
	}
	lines := strings.Split(strings.TrimSpace(table.String()), "\n")
	if len(lines) != 4 || !strings.HasSuffix(lines[2], "end") || !strings.HasSuffix(lines[3], "the same") {
		t.Errorf("the table is\n%s", &table)
	}
}

func TestReportIsTextWhateverTheClusterSays(t *testing.T) {
	r := takeover.Report{Findings: []takeover.Finding{
		{Result: takeover.FindingWorksAsBefore, Object: "a", Message: "last"},
		{Result: takeover.FindingNeedsAction, Object: "b", Message: "x\x1b[2J\ty\nz\u009bq"},
	}}
	var table, object strings.Builder
	if err := r.Write(&table, false); err != nil {
		t.Fatal(err)
	}
	equal(t, "RESULT   OBJECT   FIELD   WHAT TO KNOW\nneeded   b        -       x [2J y z q\nstays    a        -       last\n", table.String())
	if err := r.Write(&object, true); err != nil || !strings.Contains(object.String(), `"unread": []`) {
		t.Errorf("%v: %s", err, &object)
	}
}

func TestReturnToSpiderpoolNamesRoutesWithoutGw(t *testing.T) {
	pool := func(name, gw string) *v2beta1.SpiderIPPool {
		spec := v2beta1.IPPoolSpec{Subnet: "10.6.0.0/16", Routes: []v2beta1.Route{{Dst: "10.7.0.0/16", Gw: gw}}}
		return &v2beta1.SpiderIPPool{Name: name, Spec: spec}
	}
	found := takeover.ReviewReturnToSpiderpool(&takeover.ClusterSnapshot{Pools: []*v2beta1.SpiderIPPool{pool("with", "10.6.0.2"), pool("without", "")}})
	if len(found) != 1 || found[0].Result != takeover.FindingUnsupported || found[0].Object != "SpiderIPPool without" {
		t.Errorf("the findings are %+v, want one about the pool without gw", found)
	}
}
