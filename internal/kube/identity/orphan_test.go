package identity

import (
	"testing"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func TestOrphanedPodKeepsItsAddressesUntilItsStatefulSetReturnsOrAWeekHasPassed(t *testing.T) {
	now, gone := time.Now(), StatefulSetRetention{}
	deleted := RetentionOf(&appsv1.StatefulSet{
		UID: "a", DeletionTimestamp: &metav1.Time{Time: now}, Finalizers: []string{metav1.FinalizerOrphanDependents}}).AfterStatefulSetDeletion()
	noted := deleted.DesiredAnnotations(EndpointRetentionAnnotations{}, false, now)
	keeps := func(s StatefulSetRetention, after time.Duration) bool {
		return s.KeepsRemovedPodAddresses(s.DesiredAnnotations(noted, false, now.Add(after)).After)
	}
	for claim, holds := range map[string]bool{
		"kept for six days":            keeps(gone, 6*24*time.Hour),
		"released after eight":         !keeps(gone, 8*24*time.Hour),
		"released with fewer replicas": !keeps(StatefulSetRetention{UID: "b"}, 0),
		"the same with whenDeleted":    !keeps(StatefulSetRetention{UID: "b", WhenDeleted: true}, 0),
		"kept by the agent's record":   gone.KeepsRemovedPodAddresses(RetainedAfter(&metav1.ObjectMeta{}, OwnerKindOfBarePod, "u")),
		"released if it had its owner": !gone.KeepsRemovedPodAddresses(RetainedAfter(&metav1.ObjectMeta{}, "StatefulSet", "u")),
	} {
		if !holds {
			t.Errorf("not so: %s", claim)
		}
	}
}
