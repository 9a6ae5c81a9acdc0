package agent

import (
	"context"
	"errors"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-ipam/holdfast/cni"
	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/agentapi"
	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
)

func TestWaitingAddIsRepeatedForTheNextAgent(t *testing.T) {
	s := startServer(t)
	a := s.readyAgent(t, "stops")
	s.pool(t, a, "stops", v2beta1.IPPoolSpec{Subnet: "10.49.0.0/16", IPs: v2beta1.Ranges{"10.49.1.1"}})
	asks := map[string]string{selection.PoolAnnotation: `{"ipv4":["stops"]}`}
	if _, err := attempt(t.Context(), a, s.podWith(t, "stops", "first", asks), "c1", "eth0"); err != nil {
		t.Fatal(err)
	}
	pod, client := s.podWith(t, "stops", "second", asks), cni.Client{Socket: filepath.Join(t.TempDir(), "s")}
	listener, err := agentapi.Listen(client.Socket)
	if err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(t.Context())
	served := make(chan error)
	go func() {
		served <- agentapi.Serve(ctx, listener, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			stop()
			a.socketHandler().ServeHTTP(w, r)
		}))
	}()
	began := time.Now()
	at := cni.Attachment{ContainerID: "c2", Interface: "eth0", Pod: cni.Pod{Namespace: pod.Namespace, Name: pod.Name, UID: string(pod.UID)}}
	_, err = client.Add(t.Context(), cni.AddRequest{Attachment: at, Network: "lan"})
	if !errors.Is(err, cni.ErrNoAnswer) || !strings.Contains(err.Error(), agentapi.ErrStopping.Error()) {
		t.Errorf("the plugin hears: %v", err)
	}
	if err := <-served; err != nil {
		t.Errorf("the agent ends after %s with: %v", time.Since(began), err)
	}
}

func TestCoordinatorDoesNotAskAgainForAPodThatIsGone(t *testing.T) {
	s := startServer(t)
	s.node(t, "deleted")
	a, pod := s.agent(t, "deleted", newTestTime()), s.pod(t, "deleted", "deleted")
	want := cni.Pod{Namespace: pod.Namespace, Name: pod.Name, UID: string(pod.UID)}
	if found, err := a.findPodToCoordinate(t.Context(), want); err != nil || found.UID != pod.UID {
		t.Errorf("a pod that the watch does not show yet: %v", err)
	}
	s.deletePod(t, pod.Name)
	if _, err := a.findPodToCoordinate(t.Context(), want); err == nil || errors.Is(err, agentapi.ErrRetrySoon) {
		t.Errorf("a pod that is gone: %v", err)
	}
	if _, err := starting(t).findPodToCoordinate(t.Context(), want); !errors.Is(err, agentapi.ErrRetrySoon) {
		t.Errorf("without an API server: %v", err)
	}
}
