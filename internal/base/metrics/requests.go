package metrics

import (
	"cmp"
	"context"
	"net/http"
	"strconv"
	"strings"

	"github.com/prometheus/client_golang/prometheus"
)

// requestCauseKey is the context key for the metric label "cause", which says why a request to the API server is
// made.
type requestCauseKey struct{}

// WithRequestCause returns a context whose API requests are counted under cause. The cause is the verb of the CNI
// request that waits for them, or "prepare" for work ahead of an ADD. Without one, it is "background".
func WithRequestCause(ctx context.Context, cause string) context.Context {
	return context.WithValue(ctx, requestCauseKey{}, cause)
}

// requestCounter is a transport that counts API requests by their cause ([WithRequestCause]), and responses by
// status code. Tests use the counts to bound the cost of a pod start.
type requestCounter struct {
	next      http.RoundTripper
	requests  *prometheus.CounterVec
	responses *prometheus.CounterVec
}

// RoundTrip counts the request and sends it.
func (c *requestCounter) RoundTrip(r *http.Request) (*http.Response, error) {
	verb, resource := RequestVerbAndResource(r)
	cause, _ := r.Context().Value(requestCauseKey{}).(string)
	c.requests.WithLabelValues(verb, resource, cmp.Or(cause, "background")).Inc()
	answer, err := c.next.RoundTrip(r)
	code := "none"
	if err == nil {
		code = strconv.Itoa(answer.StatusCode)
	}
	c.responses.WithLabelValues(verb, resource, code).Inc()
	return answer, err
}

// RequestVerbAndResource returns verb and resource of a request, as in the API server's audit log.
func RequestVerbAndResource(r *http.Request) (verb, resource string) {
	resource, named := parseAPIPath(r.URL.Path)
	switch r.Method {
	case http.MethodGet:
		switch {
		case r.URL.Query().Get("watch") != "":
			return "watch", resource
		case !named:
			return "list", resource
		}
		return "get", resource
	case http.MethodPost:
		return "create", resource
	case http.MethodPut:
		return "update", resource
	}
	return strings.ToLower(r.Method), resource
}

// parseAPIPath returns the resource of an API path, and whether the path names one object. A path consists of
// /api/v1 or /apis/GROUP/VERSION, an optional namespaces/NAME, the resource, the name, and the subresource.
func parseAPIPath(path string) (resource string, named bool) {
	parts := strings.Split(strings.Trim(path, "/"), "/")
	skip := 2
	if parts[0] == "apis" {
		skip = 3
	}
	if len(parts) <= skip {
		return "other", false
	}
	parts = parts[skip:]
	if parts[0] == "namespaces" && len(parts) > 2 {
		parts = parts[2:]
	}
	resource = parts[0]
	if len(parts) > 2 {
		resource += "/" + parts[2]
	}
	return resource, len(parts) > 1
}
