package memapi_test

import (
	"net/http"
	"strings"
	"testing"

	"k8s.io/client-go/rest"

	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
	"github.com/holdfast-ipam/holdfast/internal/testing/memtest"
)

// compareRights sends each verb for some resources with each of the chart's accounts. Package memtest has to forbid
// exactly what a real server forbids. No request changes anything: the objects are missing, and the bodies are empty.
func compareRights(t *testing.T, real *rest.Config) {
	apitest.Grant(t, real, "")
	memory := newServer(t).Config()
	memory.Wrap(memtest.ChartRights(t).Enforce)
	verdicts := map[bool]int{}
	for _, account := range []string{apitest.ControllerAccount, apitest.NodeAccount, "stranger"} {
		isForbidden := func(config *rest.Config, method, path string) bool {
			r := apitest.Must[*http.Request](t)(http.NewRequestWithContext(t.Context(), method, config.Host+path, nil))
			r.Header.Set("Impersonate-User", "system:serviceaccount:kube-system:"+account)
			response := apitest.Must[*http.Response](t)(apitest.Must[*http.Client](t)(rest.HTTPClientFor(config)).Do(r))
			defer response.Body.Close()
			return response.StatusCode == http.StatusForbidden
		}
		for _, resource := range []string{blocks, pools, pods, events, leases, strings.Replace(leases, "default", "kube-system", 1), "/api/v1/namespaces", "/apis/example.org/v1/ipblocks"} {
			for method, suffixes := range map[string][]string{
				"GET":  {"", "/holdfast", "/other", "?watch=true", "?fieldSelector=metadata.name=holdfast", "?watch=true&fieldSelector=metadata.name=holdfast"},
				"POST": {""}, "PUT": {"/holdfast", "/other/status"}, "PATCH": {"/other", "/other/status"}, "DELETE": {"", "/other"},
			} {
				for _, suffix := range suffixes {
					want := isForbidden(real, method, resource+suffix)
					if verdicts[want]++; isForbidden(memory, method, resource+suffix) != want {
						t.Errorf("%s: %s %s: forbidden is %t on the real server only", account, method, resource+suffix, want)
					}
				}
			}
		}
	}
	if len(verdicts) != 2 {
		t.Errorf("all requests have one verdict: %v", verdicts)
	}
}
