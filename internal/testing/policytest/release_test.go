package policytest

import (
	"os"
	"path/filepath"
	"testing"

	"sigs.k8s.io/yaml"

	"github.com/holdfast-ipam/holdfast/crds/holdfast/v1alpha1"
	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
	"github.com/holdfast-ipam/holdfast/internal/testing/compat"
)

// releasedObjects decodes a list that the agents of a release have written.
func releasedObjects(t *testing.T, release, name string, into any) {
	t.Helper()
	text, err := os.ReadFile(filepath.Join("..", "..", "kube", "cluster", "testdata", release, name))
	if err == nil {
		err = yaml.Unmarshal(text, into)
	}
	if err != nil {
		t.Fatal(err)
	}
}

// During an upgrade, agents of the last release go on writing.
func TestAgentOfTheLastReleaseMayWriteItsObjects(t *testing.T) {
	release := compat.Last()
	policies := chart(t)
	var blocks v1alpha1.IPBlockList
	releasedObjects(t, release, "ipblocks.yaml", &blocks)
	leases := 0
	for i := range blocks.Items {
		for _, l := range blocks.Items[i].Spec.Leases {
			w := state(nil).write(t, "10.6.168.96/28")
			w.Node, w.UID, w.Old, w.New = l.Node, l.NodeUID, &blocks.Items[i], &blocks.Items[i]
			if err := policies.Judge(t.Context(), w); err != nil {
				t.Errorf("%s by %s: %v", blocks.Items[i].Name, l.Node, err)
			}
			leases++
		}
	}
	var endpoints v2beta1.SpiderEndpointList
	releasedObjects(t, release, "endpoints.yaml", &endpoints)
	for i := range endpoints.Items {
		e := &endpoints.Items[i]
		if e.Status.Current.Node == "" {
			continue // An administrator has applied it from an export.
		}
		created := e.DeepCopy()
		for key := range identity.RetentionAnnotationsOf(e).Patch() { // The controller has added these since.
			delete(created.Annotations, key)
		}
		for _, w := range []Write{ofEndpoint(nil, created, nil), ofEndpoint(e, e, nil)} {
			w.Node = e.Status.Current.Node
			if err := policies.Judge(t.Context(), w); err != nil {
				t.Errorf("endpoint %s: %v", e.Name, err)
			}
		}
	}
	if leases == 0 || len(endpoints.Items) == 0 {
		t.Errorf("the release has %d leases and %d endpoints", leases, len(endpoints.Items))
	}
}
