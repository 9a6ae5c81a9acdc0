package integration

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/holdfast-ipam/holdfast/cni"
	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

// entries asks the agent for its journal.
func (n *sceneNode) entries(t *testing.T) []lessee.Entry {
	t.Helper()
	var entries []lessee.Entry
	response := n.raw(t, http.MethodGet, cni.PathJournal, "")
	defer response.Body.Close()
	if err := json.NewDecoder(response.Body).Decode(&entries); err != nil {
		t.Fatal(err)
	}
	return entries
}

// raw sends a request that no plugin sends.
func (n *sceneNode) raw(t *testing.T, method, path, body string) *http.Response {
	t.Helper()
	request, err := http.NewRequestWithContext(t.Context(), method, "http://agent"+path, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	client := http.Client{Transport: &http.Transport{
		DisableKeepAlives: true,
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "unix", n.Socket)
		},
	}}
	response, err := client.Do(request)
	if errors.Is(err, syscall.EPIPE) { // refused before the agent had read all of it
		return &http.Response{StatusCode: http.StatusBadRequest, Body: http.NoBody}
	}
	if err != nil {
		t.Fatal(err)
	}
	return response
}

func (n *sceneNode) addressesInUse(t *testing.T) int {
	t.Helper()
	used := 0
	for _, e := range n.entries(t) {
		if e.State == lessee.Assigned || e.State == lessee.Placing {
			used++
		}
	}
	return used
}

func TestPodsStartAndStopWhileTheAPIServerIsAway(t *testing.T) {
	needsWholeAgents(t)
	r := sceneWithNet(t, servers.Config(t))
	n := r.node("node-a")
	web := r.netPod(n, "web-0", ofSet)
	before := r.add(n, web, "c1")
	// A watch reports in order: an agent that has seen the later pod has seen the other.
	other := r.netPod(n, "other")
	r.add(n, r.netPod(n, "warm-up"), "c2")

	n.line.cut()
	if after := r.add(n, web, "c3"); after != before {
		t.Errorf("restarted in place, the pod has %s and had %s", after, before)
	}
	r.add(n, other, "c4")
	r.del(n, other, "c4")
	r.del(n, web, "c3")
	if again := r.add(n, web, "c5"); again != before {
		t.Errorf("after a DEL, the pod has %s and had %s", again, before)
	}
	n.line.mend()
}

func TestAgentThatStartsWithoutTheAPIServerAnswersPodsItKnows(t *testing.T) {
	needsWholeAgents(t)
	r := sceneWithNet(t, servers.Config(t))
	n := r.node("node-a")
	web := r.netPod(n, "web-0", ofSet)
	stranger := r.netPod(n, "stranger")
	before := r.add(n, web, "c1")
	n.end()
	n.line.cut()
	r.launch(n)
	if after := r.add(n, web, "c2"); after != before {
		t.Errorf("the pod has %s and had %s", after, before)
	}
	if got, err := n.Add(t.Context(), cni.AddRequest{Attachment: inSandbox(stranger, "c3"), Network: "net"}); err == nil {
		t.Errorf("a pod that the journal does not have got %v without the API server", got.Addresses)
	}
	n.line.mend()
	r.awaitReady(n)
	r.add(n, stranger, "c4")
}

func TestLostJournalGivesNoAddressTwice(t *testing.T) {
	needsWholeAgents(t)
	r := sceneWithNet(t, servers.Config(t))
	n := r.node("node-a")
	var pods []*corev1.Pod
	held := map[netip.Addr]string{}
	for i := range 12 {
		var owner []func(*corev1.Pod)
		if i < 3 {
			owner = append(owner, ofSet)
		}
		pod := r.netPod(n, fmt.Sprintf("web-%d", i), owner...)
		pods = append(pods, pod)
		held[r.add(n, pod, fmt.Sprint("c", i))] = pod.Name
	}
	r.endpointsWritten(pods...)
	n.end()
	if err := os.Remove(n.options.Journal); err != nil {
		t.Fatal(err)
	}
	r.start(n)
	for i := range 20 {
		pod := r.netPod(n, fmt.Sprintf("new-%d", i))
		addr := r.add(n, pod, fmt.Sprint("n", i))
		if other, taken := held[addr]; taken {
			t.Errorf("%s got %s, which %s has", pod.Name, addr, other)
		}
		held[addr] = pod.Name
	}
	for i, pod := range pods {
		if addr := r.add(n, pod, fmt.Sprint("again", i)); held[addr] != pod.Name {
			t.Errorf("%s came back with %s, which is %s's", pod.Name, addr, held[addr])
		}
	}
}

// endpointsWritten waits until every pod has its SpiderEndpoint, and there is no
// other.
func (r *scene) endpointsWritten(pods ...*corev1.Pod) {
	r.Helper()
	r.await("every pod has an endpoint", func() bool {
		list, err := r.store.Kinds().Endpoints(namespace).List(r.Context(), metav1.ListOptions{})
		r.must(err)
		of := map[string]bool{}
		for _, e := range list.Items {
			of[e.Status.Current.UID] = true
		}
		return len(list.Items) == len(pods) && !slices.ContainsFunc(pods, func(p *corev1.Pod) bool { return !of[string(p.UID)] })
	})
}

func TestRecreatedNodeInheritsNothing(t *testing.T) {
	needsWholeAgents(t)
	r := sceneWithNet(t, servers.Config(t))
	n := r.node("node-a")
	old := r.add(n, r.netPod(n, "old"), "c1")
	n.end()
	if err := r.kube.CoreV1().Nodes().Delete(t.Context(), "node-a", metav1.DeleteOptions{}); err != nil {
		t.Fatal(err)
	}
	n.object = r.createNode("node-a")
	r.start(n)
	for i := range 20 {
		if addr := r.add(n, r.netPod(n, fmt.Sprintf("new-%d", i)), fmt.Sprint("n", i)); addr == old {
			t.Errorf("%s is assigned again, though the lease of the node that is gone has not ended", addr)
		}
	}
}

func TestAgentEndsWhenItsNodeIsAnother(t *testing.T) {
	needsWholeAgents(t)
	r := sceneWithNet(t, servers.Config(t))
	n := r.node("node-a")
	n.end()
	n.line.cut()
	r.launch(n) // by the journal
	r.await("the agent serves", func() bool {
		_, err := os.Stat(n.Socket)
		return err == nil
	})
	if err := r.kube.CoreV1().Nodes().Delete(t.Context(), "node-a", metav1.DeleteOptions{}); err != nil {
		t.Fatal(err)
	}
	r.createNode("node-a")
	n.line.mend()
	r.await("the agent has ended", n.hasEnded)
	if err := n.result(); err == nil || !strings.Contains(err.Error(), "was replaced") {
		t.Errorf("it ended with %v", err)
	}
}

func TestGarbageOnTheSocketCostsNothing(t *testing.T) {
	needsWholeAgents(t)
	r := sceneWithNet(t, servers.Config(t))
	n := r.node("node-a")
	r.add(n, r.netPod(n, "pod"), "c1")
	used := n.addressesInUse(t)
	paths := []string{cni.PathAdd, cni.PathDel, cni.PathCheck, cni.PathGC, cni.PathStatus, "/", "/v1", "/v2/add"}
	bodies := []string{"", "{", "[]", "null", "1", `"x"`, `{"pod":1}`, `{"valid":7}`, "\x00\xff",
		`{"containerID":"c1","interface":"eth1","pod":{"namespace":"default","name":"none","uid":"x"}}`,
		`{"pod":{"namespace":"../..","name":"../x"}}`, strings.Repeat("[", 100_000)}
	for _, path := range paths {
		for _, body := range bodies {
			for _, method := range []string{http.MethodGet, http.MethodPost, http.MethodDelete} {
				response := n.raw(t, method, path, body)
				if response.StatusCode >= 500 && response.StatusCode != http.StatusInternalServerError {
					t.Errorf("%s %s %.20q: %s", method, path, body, response.Status)
				}
				response.Body.Close()
			}
		}
	}
	if now := n.addressesInUse(t); now != used {
		t.Errorf("%d addresses are in use, before it were %d", now, used)
	}
}

func TestRuntimesGCGivesBackWhatNoAttachmentHolds(t *testing.T) {
	needsWholeAgents(t)
	r := sceneWithNet(t, servers.Config(t))
	n := r.node("node-a")
	kept := r.add(n, r.netPod(n, "kept"), "c1")
	r.add(n, r.netPod(n, "leaked"), "c2")
	err := n.GC(t.Context(), cni.GCRequest{
		Network: "net", Valid: []cni.ValidAttachment{{ContainerID: "c1", Interface: "eth0"}},
	})
	if err != nil {
		t.Fatal(err)
	}
	assigned := slices.DeleteFunc(n.entries(t), func(e lessee.Entry) bool { return e.State != lessee.Assigned })
	if len(assigned) != 1 || assigned[0].Addr != kept {
		t.Errorf("assigned are %v, want %s only", assigned, kept)
	}
}

func TestStatefulSetPodKeepsItsAddressWhenItsPoolsCannotBeTold(t *testing.T) {
	needsWholeAgents(t)
	r := sceneWithNet(t, servers.Config(t))
	a, b := r.node("node-a"), r.node("node-b")
	web := r.netPod(a, "web-0", ofSet)
	before := r.add(a, web, "c0")
	on := a
	for i, step := range []struct {
		what, annotation string
		spoil            func()
		to               *sceneNode
	}{
		{"the annotation is no JSON", "{", nil, a},
		{"the annotation names a pool that does not exist", `{"ipv4":["none"]}`, nil, b},
		{"the annotation names the other family", `{"ipv6":["six"]}`, nil, b},
		{"the pool is disabled", "", func() { r.patchPool("wide", types.MergePatchType, `{"spec":{"disable":true}}`) }, a},
		{"the pool is deleted", "", func() { r.must(r.store.Kinds().IPPools().Delete(t.Context(), "wide", metav1.DeleteOptions{})) }, b},
	} {
		r.del(on, web, fmt.Sprint("c", i))
		r.deletePod(web)
		if step.spoil != nil {
			step.spoil()
		}
		web, on = r.netPod(step.to, "web-0", ofSet, withPools(step.annotation)), step.to
		if addr := r.add(on, web, fmt.Sprint("c", i+1)); addr != before {
			t.Errorf("when %s, the pod has %s and had %s", step.what, addr, before)
		}
	}
	fresh := r.netPod(a, "web-1", ofSet)
	if addr, err := r.tryAdd(a, fresh, "f"); err == nil {
		t.Errorf("a pod without an address got %s from a pool that is gone", addr)
	}
}
