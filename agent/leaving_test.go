package agent

import (
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/lease/leasetest"
)

// The API server of the test has no garbage collector, and the pod stays for its grace period.
func TestEndpointOfAPodThatIsBeingDeletedGoesWithItsDel(t *testing.T) {
	s := startServer(t)
	s.node(t, "leaving")
	l := s.begin(t, "leaving", leasetest.NewDisk(nil))
	pod := l.bear(t, "leaving", false)
	addr := l.give(t, pod, "10.161.0.1-10.161.0.9")
	if err := s.kube.CoreV1().Pods("default").Delete(t.Context(), pod.Name, metav1.DeleteOptions{}); err != nil {
		t.Fatal(err)
	}
	within(t, func() string {
		if seen, _ := l.pods.Cached("default", pod.Name); seen.DeletionTimestamp == nil {
			return "the watch does not show the deletion"
		}
		return ""
	})
	l.writeEndpoint(t, "leaving")
	l.hasEndpoint(t, pod, addr)
	l.stop(t, pod)
	l.clock.pass(100 * time.Millisecond) // The agent waits a moment for further pods that leave.
	l.hasNoEndpoint(t, pod.Name)
}
