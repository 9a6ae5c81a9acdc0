package command

import (
	"fmt"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	agentcluster "github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
	"github.com/holdfast-ipam/holdfast/lease"
)

const (
	manyPods, manyPools, manyNodes = 1000, 200, 20
	// answerWithin is how long an operator waits at most, and more by what the race detector adds.
	answerWithin = 2 * time.Second * raceSlowdown
)

// crowd fills a cluster with the objects of many pods, as agents leave them.
func crowd(c *cluster) {
	c.Helper()
	config := agentcluster.NewRESTConfig(c.config, "test")
	api, err := agentcluster.New(config, nil)
	c.must(err)
	port := startKubelet(c.T)
	nodes := make([]lease.Node, manyNodes)
	for i := range nodes {
		name := fmt.Sprintf("crowd-%d", i)
		made, err := c.kube.CoreV1().Nodes().Create(c.Context(), &corev1.Node{Name: name}, metav1.CreateOptions{})
		c.must(err)
		made.Status.Addresses = []corev1.NodeAddress{{Type: corev1.NodeInternalIP, Address: "127.0.0.1"}}
		made.Status.DaemonEndpoints.KubeletEndpoint.Port = port
		_, err = c.kube.CoreV1().Nodes().UpdateStatus(c.Context(), made, metav1.UpdateOptions{})
		c.must(err)
		nodes[i] = lease.Node{Name: name, UID: string(made.UID)}
		c.agentPod(name, "/nowhere/s")
	}
	crowd := apitest.Crowd{Namespace: c.namespace, Nodes: nodes, Pools: manyPools, Pods: manyPods}
	c.must(crowd.Create(c.Context(), api))
}

// The best of up to ten tries counts, because other tests may have the processor.
func TestAnswersComeWithinTwoSecondsInALargeCluster(t *testing.T) {
	if testing.Short() {
		t.Skip("it creates thousands of objects")
	}
	c := newClusterAt(t, apitest.Start(t), "crowd") // A reset would take longer than a start.
	crowd(c)
	c.runs("crowd-500", c.ok("show", "crowd-500", "-o", "jsonpath={.addresses[0].address}")[0])
	for _, line := range []string{
		"show 10.80.3.17", "show pod/crowd-500", "show pool/crowd-7", "show node/crowd-3", "show crowd-999", "free crowd-9", "why crowd-500",
	} {
		best := time.Hour
		for try := 0; try < 10 && best > answerWithin; try++ {
			began := time.Now()
			c.ok(strings.Fields(line)...)
			best = min(best, time.Since(began))
		}
		t.Logf("%-20s %s", line, best.Round(time.Millisecond))
		if best > answerWithin {
			t.Errorf("%s takes %s, want at most %s", line, best, answerWithin)
		}
	}
}
