package trial

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/rest"

	"github.com/holdfast-ipam/holdfast/cmd/kubectl-holdfast/internal/reader"
	"github.com/holdfast-ipam/holdfast/internal/diagnose/refusal"
)

// A kubelet gives an image that it has pulled with a Secret only to pods that have one. A policy for allowed registries
// also judges the templates of Jobs.
func TestPodsAndJobHaveTheAgentsImageWithTheSecretsThatTheirNamespaceHas(t *testing.T) {
	const image = "registry.example/holdfast:0.4.0"
	var job batchv1.Job
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		job = batchv1.Job{}
		_ = json.NewDecoder(r.Body).Decode(&job)
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(job)
	}))
	defer server.Close()
	r, err := reader.New(&rest.Config{Host: server.URL})
	if err != nil {
		t.Fatal(err)
	}
	node := Node{Name: "a", image: image, agent: &corev1.Pod{
		Namespace: "kube-system",
		Spec:      corev1.PodSpec{ImagePullSecrets: []corev1.LocalObjectReference{{Name: "mirror"}}},
	}}
	for want, o := range map[string]Options{
		"[{mirror}]": {Namespace: "kube-system"}, "[{own}]": {Namespace: "shop", PullSecrets: []string{"own"}}, "[]": {Namespace: "shop"},
	} {
		trial := newTrial(r, &Plan{Options: o, Groups: [][]Node{{node}}}, nil)
		if err := trial.createOwner(t.Context()); err != nil {
			t.Fatal(err)
		}
		for _, spec := range []corev1.PodSpec{job.Spec.Template.Spec, trial.newServerPod(node, roleProbe).Spec} {
			if got := fmt.Sprint(spec.ImagePullSecrets); got != want || spec.Containers[0].Image != image {
				t.Errorf("in %s, image %s has the Secrets %s, want %s", o.Namespace, spec.Containers[0].Image, got, want)
			}
		}
	}
}

func TestMissingImageAndBusyMultusAreNoFailureOfTheNetwork(t *testing.T) {
	const multus = `failed to setup network for sandbox "0a": plugin type="multus" name="multus-cni-network" failed (add): Multus: [shop/try/u]: error waiting for pod: `
	for _, test := range []struct {
		waiting, event, says string
		isFinal, fails       bool
	}{
		{waiting: "ErrImagePull", says: "--image-pull-secret", isFinal: true},
		{waiting: "ContainerCreating", event: multus + "context deadline exceeded", says: "busy"},
		{waiting: "ContainerCreating", event: multus + "Unauthorized", says: "rejects its token", isFinal: true, fails: true},
	} {
		pod := &corev1.Pod{Status: corev1.PodStatus{Phase: corev1.PodPending, ContainerStatuses: []corev1.ContainerStatus{
			{State: corev1.ContainerState{Waiting: &corev1.ContainerStateWaiting{Reason: test.waiting}}},
		}}}
		why := newTrial(&reader.Reader{}, &Plan{Namespace: "shop"}, nil).explainWait(pod, time.Minute, func() map[types.UID][]*corev1.Event {
			return map[types.UID][]*corev1.Event{"": {{Reason: refusal.KubeletReason, Message: test.event}}}
		})
		seen := &observation{node: Node{Name: "a"}}
		seen.recordStart(why)
		report := judge(&Plan{}, []*observation{seen}, nil)
		if why.isFinal != test.isFinal || len(report.Failures) > 0 != test.fails || report.IsIncomplete == test.fails || !strings.Contains(encode(report), test.says) {
			t.Errorf("%+v: %+v gives %s", test, why, encode(report))
		}
	}
}
