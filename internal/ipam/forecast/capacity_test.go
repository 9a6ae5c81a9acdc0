package forecast

import (
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
)

func TestUpdateHangsOnlyWhileThePredecessorStays(t *testing.T) {
	podOf := func(deployment, hash string) *corev1.Pod {
		return &corev1.Pod{
			Namespace: "shop", Labels: map[string]string{"pod-template-hash": hash},
			OwnerReferences: []metav1.OwnerReference{{Kind: "ReplicaSet", Name: deployment + "-" + hash, Controller: new(true)}},
		}
	}
	deleted, evicted, stranger := podOf("web", "old"), podOf("web", "old"), podOf("web", "old")
	deleted.DeletionTimestamp, evicted.Status.Phase, stranger.Namespace = new(metav1.Now()), corev1.PodFailed, "bank"
	next := selection.DecodePod(podOf("web", "new"), identity.AddressKeepingRules{})
	if _, hangs := JudgeHolder(next, podOf("web", "old")); !hangs {
		t.Error("an update does not hang while the old pod runs")
	}
	for what, holder := range map[string]*corev1.Pod{
		"is gone": nil, "is being deleted": deleted, "was evicted": evicted, "is in another namespace": stranger,
		"has the same template": podOf("web", "new"), "is another Deployment's": podOf("web-api", "old"),
	} {
		if f, hangs := JudgeHolder(next, holder); hangs {
			t.Errorf("the holder %s, and the advice is: %v", what, &f)
		}
	}
}
