package policytest

import (
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/holdfast-ipam/holdfast/crds/holdfast/v1alpha1"
)

func TestAgentWritesOnlyTheReportOfItsNode(t *testing.T) {
	policies := chart(t)
	report := func(name, uid, owner string) *v1alpha1.NodeReport {
		return &v1alpha1.NodeReport{Name: name, OwnerReferences: []metav1.OwnerReference{{UID: types.UID(owner)}}, Spec: v1alpha1.NodeReportSpec{NodeUID: uid}}
	}
	judge := func(w Write) error {
		w.Account, w.Node, w.UID, w.Resource = Namespace+":holdfast", self().Name, self().UID, v1alpha1.GroupVersion().WithResource("nodereports")
		return policies.Judge(t.Context(), w)
	}
	own := report(self().Name, self().UID, self().UID)
	for _, w := range []Write{{New: own}, {Old: own, New: own}, {Old: own}} {
		if err := judge(w); err != nil {
			t.Error(err)
		}
	}
	refusedBy(t, "another name", judge(Write{New: report("other", self().UID, self().UID)}), "its own node")
	refusedBy(t, "another node's leases", judge(Write{New: report(self().Name, "other", self().UID)}), "its own node")
	refusedBy(t, "delete another's", judge(Write{Old: report("other", "other", "other")}), "its own node")
	refusedBy(t, "outlive the Node", judge(Write{New: report(self().Name, self().UID, "other")}), "its only owner")
}
