package agent

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	pernode "github.com/holdfast-ipam/holdfast/internal/feature/pernode/onnode"
	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
)

// renumber gives the agent's Node another number.
func (l *life) renumber(t *testing.T, number string) {
	t.Helper()
	patch := fmt.Appendf(nil, `{"metadata":{"labels":{%q:%q}}}`, v2beta1.LabelNodeNumber, number)
	apitest.Must[*corev1.Node](t)(l.s.kube.CoreV1().Nodes().Patch(t.Context(), l.node.Name, types.MergePatchType, patch, metav1.PatchOptions{}))
	eventually(t, func() bool { return l.ownNode.Cached().Labels[v2beta1.LabelNodeNumber] == number }, "the watch shows the number")
}

// awaitEvents waits until the agent has recorded an event that contains each text.
func (l *life) awaitEvents(t *testing.T, texts ...string) {
	t.Helper()
	var events []string
	apitest.Eventually(t, func() string {
		events = append(events, recordedEvents(l.Agent)...)
		for _, text := range texts {
			if !slices.ContainsFunc(events, func(e string) bool { return strings.Contains(e, text) }) {
				return fmt.Sprintf("no event says %q: %q", text, events)
			}
		}
		return ""
	})
}

func TestNodeAndPodsHaveEventsWhenTheNumberChangesUnderThem(t *testing.T) {
	s := startServer(t)
	l := s.numbered(t, "under-pods", 1)
	s.rail(t, "under-pods", "10.186.0.0/16", 24, l)
	if err := featureOf[*pernode.Feature](l.features).Watch(); err != nil {
		t.Fatal(err)
	}
	addr := l.addNIC(t, l.bear(t, "renumbered", false), apitest.PCIDevice(1), "under-pods")
	l.renumber(t, "2")
	l.awaitEvents(t,
		"Warning NodeRenumbered the node has number 2, and its pods have addresses of part 1 of pool under-pods: default/renumbered",
		fmt.Sprintf("Warning NodeRenumbered the pod has %s of part 1 of pool under-pods", addr))
}

func TestPodHasAnEventWhenItsKeptAddressIsInAFormerPart(t *testing.T) {
	s := startServer(t)
	l := s.numbered(t, "former-part", 1)
	s.rail(t, "former-part", "10.187.0.0/16", 24, l)
	nic := apitest.PCIDevice(1)
	pod := l.bear(t, "replaced-0", true)
	first := l.addNIC(t, pod, nic, "former-part")
	l.renumber(t, "2")
	l.leaves(t, pod, nic)
	pod = l.bear(t, "replaced-0", true)
	second := l.addNIC(t, pod, nic, "former-part")
	l.awaitEvents(t, fmt.Sprintf("has %s instead of %s: that address is not in this node's part of pool former-part", second, first))

	l.renumber(t, "3")
	l.leaves(t, pod, nic)
	featureOf[*pernode.Feature](l.features).Resync() // The address is gone before the next pod asks.
	l.awaitEvents(t, fmt.Sprintf("gets another address instead of %s: pool former-part gives node former-part the part 10.187.3.0/24", second))
}
