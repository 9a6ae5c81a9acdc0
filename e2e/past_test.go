//go:build e2e

//scenario:covers internal/ipam/survey/ internal/ipam/holder/ internal/controller/pins/
//scenario:takes 150s

package e2e

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// hostLocal makes a network whose pods get their addresses from the plugin host-local, and
// returns its name. The plugin knows nothing of other nodes, so use it on one.
func (s *scenario) hostLocal(first, last string) string {
	s.Helper()
	s.must(s.kubectl(fmt.Sprintf(`
apiVersion: k8s.cni.cncf.io/v1
kind: NetworkAttachmentDefinition
metadata: {name: before}
spec:
  config: |
    {"cniVersion": "1.0.0", "name": "before", "type": "macvlan", "master": "ens192",
     "ipam": {"type": "host-local", "ranges": [[{"subnet": "10.6.0.0/16", "rangeStart": %q, "rangeEnd": %q}]]}}
`, first, last), "apply", "-f", "-"))
	return s.namespace + "/before"
}

func TestAddressesOfAnotherAddressManagerStayWithTheirPods(t *testing.T) {
	s := begin(t, "past")
	const first, last, before, size = "10.6.13.64", "10.6.13.72", 5, 9
	node := s.workers()[0]
	s.deployment("old", before, template("old", "", onNode(node), annotated(networkAnnotation, s.hostLocal(first, last))))
	old := s.ready("old", before)
	s.within(first, last, old)

	pool := s.wholePool("p", first+"-"+last)
	s.deployment("new", size-before, template("new", pool, spread))
	all := append(old, s.ready("new", size-before)...)
	s.within(first, last, all)
	s.distinct(all)
	s.complains(s.bare("one-more", template("one-more", pool)), "all IP addresses used out")
	stored, err := s.cluster.CRDs.IPPools().Get(s.ctx, pool, metav1.GetOptions{})
	s.must(err)
	if n := stored.Status.AllocatedIPCount; n == nil || *n != size {
		t.Errorf("the pool counts %v addresses in use, want %d", n, size)
	}

	// The address of a pod comes back with its end.
	s.scale("deployment/old", before-1)
	s.await(2*time.Minute, "the pod that waits has the address of one that has ended", func(context.Context) error {
		return s.kubectl("", "wait", "pod", "-l", "app=one-more", "--for=condition=Ready", "--timeout=5s")
	})
	s.must(s.kubectl("", "delete", "deployment", "old", "--cascade=foreground"))
	s.counts(2*time.Minute, pool, size-before+1)
}

// A backup restores the pod before its StatefulSet, which then adopts it.
func TestPodThatItsStatefulSetAdoptsKeepsItsAddressOnAnotherNode(t *testing.T) {
	s := begin(t, "adopted")
	pool := s.wholePool("p", "10.6.13.80-10.6.13.89")
	s.bare("web-0", template("web", pool))
	before := s.ready("web", 1)
	s.statefulSet("web", 1, template("web", pool))
	s.await(grace, "the StatefulSet owns the pod, and its endpoint stays", func(ctx context.Context) error {
		e, err := s.cluster.CRDs.Endpoints(s.namespace).Get(ctx, "web-0", metav1.GetOptions{})
		if err == nil && (len(e.OwnerReferences) > 0 || e.Status.OwnerControllerType != "StatefulSet") {
			err = fmt.Errorf("it belongs to %v, and shows a %s", e.OwnerReferences, e.Status.OwnerControllerType)
		}
		return err
	})
	s.cordon(before[0].Spec.NodeName)
	s.deletePods(before...)
	s.keeps(before, s.ready("web", 1, before...))
}

// A runtime whose shim is stopped cannot end the container. Its pod's object is gone at once.
func TestAddressOfAContainerThatCannotBeEndedGoesToNoOtherPod(t *testing.T) {
	s := begin(t, "stuck")
	pool := s.wholePool("p", "10.6.13.90")
	s.watchAddresses()
	stuck := s.bare("stuck", template("stuck", pool))
	pods := s.ready("stuck", 1)
	shim := func(signal string) {
		_, err := s.cluster.OnNode(s.ctx, pods[0].Spec.NodeName, fmt.Sprintf(
			`shim=$(pgrep -f "containerd-shim.*-id $(cat /tmp/stuck)") || exit 0 # it has ended
kill -%s $shim`, signal))
		s.must(err)
	}
	_, err := s.cluster.OnNode(s.ctx, pods[0].Spec.NodeName, fmt.Sprintf("crictl pods --quiet --no-trunc --label io.kubernetes.pod.uid=%s >/tmp/stuck", stuck.UID))
	s.must(err)
	shim("STOP")
	s.Cleanup(func() { shim("CONT") })
	s.must(s.kubectl("", "delete", "pod", "stuck", "--force", "--grace-period=0"))
	next := s.bare("next", template("next", pool))
	s.complains(next, "all IP addresses used out")
	s.await(3*time.Minute, "an event on the Node names the sandbox", func(ctx context.Context) error {
		text, err := s.cluster.Kubectl(ctx, "", "get", "events", "--all-namespaces", "--field-selector=involvedObject.kind=Node,involvedObject.name="+pods[0].Spec.NodeName)
		if err == nil && !strings.Contains(text, s.namespace+"/stuck") {
			err = fmt.Errorf("the events are\n%s", text)
		}
		return err
	})
	now, err := s.cluster.Kube.CoreV1().Pods(s.namespace).Get(s.ctx, next.Name, metav1.GetOptions{})
	s.must(err)
	if now.Status.PodIP != "" {
		t.Errorf("another pod has %s while the container runs", now.Status.PodIP)
	}
	shim("CONT")
	s.within("10.6.13.90", "10.6.13.90", s.ready("next", 1))
}
