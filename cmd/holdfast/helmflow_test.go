package main

import (
	"context"
	"fmt"
	"net/http"
	"testing"
	"time"

	flowcontrolv1 "k8s.io/api/flowcontrol/v1"
	"k8s.io/client-go/rest"

	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
)

// awaitLevel waits until the API server says that it has served an account's requests at a priority level.
func (c *helmCluster) awaitLevel(t *testing.T, account, level string) {
	t.Helper()
	want := c.run(t, c.kubectl, "get", "prioritylevelconfiguration", level, "--output=jsonpath={.metadata.uid}")
	config := rest.CopyConfig(c.config)
	config.Impersonate.UserName = "system:serviceaccount:kube-system:" + account
	client := apitest.Must[*http.Client](t)(rest.HTTPClientFor(config))
	for _, r := range []struct{ method, path string }{
		{http.MethodGet, "/api/v1/namespaces/default/pods/db-0"},
		{http.MethodPut, "/api/v1/namespaces/default/pods/db-0/status"},
		{http.MethodPatch, "/apis/holdfast.dev/v1alpha1/ipblocks/block"},
		{http.MethodGet, "/apis"},
	} {
		err := apitest.Await(t.Context(), time.Minute, account+" has the level "+level, func(ctx context.Context) error {
			answer, err := client.Do(apitest.Must[*http.Request](t)(http.NewRequestWithContext(ctx, r.method, config.Host+r.path, nil)))
			if err != nil {
				return err
			}
			defer answer.Body.Close()
			if got := answer.Header.Get(flowcontrolv1.ResponseHeaderMatchedPriorityLevelConfigurationUID); got != want {
				return fmt.Errorf("%s %s has the level with the UID %q", r.method, r.path, got)
			}
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
	}
}

func TestPodStartsHaveTheirOwnPriorityLevel(t *testing.T) {
	c := newHelmCluster(t)
	helm := func(command, chart string, args ...string) {
		t.Helper()
		c.run(t, c.helm, append([]string{command, "holdfast", chart, "--no-hooks", "--disable-openapi-validation"}, args...)...)
	}
	helm("install", "./holdfast", "--set=coordinator.enabled=false")
	for _, account := range []string{"holdfast", "holdfast-multus", "holdfast-multus-installer"} {
		c.awaitLevel(t, account, "holdfast")
	}
	for _, account := range []string{"holdfast-controller", "other"} {
		c.awaitLevel(t, account, "workload-high")
	}
	helm("upgrade", "./holdfast", "--reset-then-reuse-values", "--set=flowControl.enabled=false")
	c.awaitLevel(t, "holdfast", "workload-high")
}
