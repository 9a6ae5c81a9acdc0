package memapi

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"net/url"
	"strings"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/cache"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
)

// Request is a decoded HTTP request.
type Request struct {
	Method, Group, Resource      string
	Namespace, Name, Subresource string
	Query                        url.Values
	Header                       http.Header
	Body                         []byte

	// version is that of the API group. It is empty unless the request comes from [ReadRequest].
	version string
}

// ReadRequest decodes a request, and closes its body.
func ReadRequest(r *http.Request) (q Request, err error) {
	q = Request{Method: r.Method, Query: r.URL.Query(), Header: r.Header}
	path := append(strings.Split(strings.Trim(r.URL.Path, "/"), "/"), make([]string, 6)...)
	if path[0] == "apis" {
		q.Group, path = path[1], path[1:]
	}
	q.version, path = path[1], path[2:]
	if path[0] == "namespaces" && path[2] != "" && path[2] != "status" {
		q.Namespace, path = path[1], path[2:]
	}
	q.Resource, q.Name, q.Subresource = path[0], path[1], path[2]
	if r.Body != nil {
		q.Body, err = io.ReadAll(r.Body)
		err = errors.Join(err, r.Body.Close())
	}
	return q, err
}

// Key returns the key of the requested object.
func (q Request) Key() string { return cache.NewObjectName(q.Namespace, q.Name).String() }

// IsWatch reports whether the request begins a watch.
func (q Request) IsWatch() bool { return q.Query.Get("watch") == "true" }

// GroupResource returns the name of the resource as errors have it.
func (q Request) GroupResource() schema.GroupResource {
	return schema.GroupResource{Group: q.Group, Resource: q.Resource}
}

func (q Request) wantsMetadata() bool {
	return strings.Contains(q.Header.Get("Accept"), "as=PartialObjectMetadata")
}

// bodyAsJSON returns the request's body. Clients send Kubernetes' own kinds as protobuf, which is decoded into empty.
func (q Request) bodyAsJSON(empty runtime.Object) ([]byte, error) {
	text, isProtobuf := bytes.CutPrefix(q.Body, []byte("k8s\x00"))
	message, ok := empty.(interface{ Unmarshal([]byte) error })
	if !isProtobuf || !ok {
		return q.Body, nil
	}
	var envelope runtime.Unknown
	if err := envelope.Unmarshal(text); err != nil {
		return nil, err
	}
	if err := message.Unmarshal(envelope.Raw); err != nil {
		return nil, err
	}
	return json.Marshal(message)
}

// Config returns the configuration of a client of this server.
func (s *Server) Config() *rest.Config {
	return &rest.Config{Host: "http://memory.invalid", QPS: -1, WrapTransport: func(http.RoundTripper) http.RoundTripper { return s }}
}

// RoundTrip implements [http.RoundTripper].
func (s *Server) RoundTrip(r *http.Request) (*http.Response, error) {
	q, err := ReadRequest(r)
	if err = cmp.Or(err, r.Context().Err()); err != nil {
		return nil, err
	}
	response := s.Do(r.Context(), q)
	response.Request = r
	return response, nil
}

// Do answers a request. The body of the answer to a watch is a [*Watch], which ends with ctx.
func (s *Server) Do(ctx context.Context, q Request) *http.Response {
	s.mu.Lock()
	r := s.resources[q.Resource]
	s.mu.Unlock()
	if r == nil || r.GroupVersionKind().Group != q.Group || differ(q.version, r.GroupVersionKind().Version) {
		response := answer(http.StatusNotFound, []byte("404 page not found\n"))
		response.Header.Set("Content-Type", "text/plain; charset=utf-8")
		return response
	}
	if isStatus := q.Subresource == "status" && r.HasStatus; q.Subresource != "" && !isStatus {
		return Refusal(apierrors.NewNotFound(q.GroupResource(), q.Name))
	}
	serve := s.update
	switch {
	case q.Method == http.MethodPost:
		serve = s.create
	case q.Method == http.MethodDelete:
		serve = s.delete
	case q.IsWatch():
		serve = s.watch
	case q.Method == http.MethodGet && q.Name == "":
		serve = s.list
	case q.Method == http.MethodGet:
		serve = s.get
	}
	response, err := serve(ctx, r, q)
	if err != nil {
		return Refusal(err)
	}
	return response
}

// Refusal returns the answer that carries an error. An error without a status counts as a bad request.
func Refusal(err error) *http.Response {
	status := statusOf(err)
	return answer(int(status.Code), encode(status))
}

func failure(code int32, reason metav1.StatusReason, message string) error {
	return &apierrors.StatusError{ErrStatus: metav1.Status{Status: metav1.StatusFailure, Code: code, Reason: reason, Message: message}}
}

func statusOf(err error) metav1.Status {
	known, ok := errors.AsType[*apierrors.StatusError](err)
	if !ok {
		known = apierrors.NewBadRequest(err.Error())
	}
	status := known.Status()
	status.APIVersion, status.Kind = "v1", "Status"
	return status
}

func answer(code int, body []byte) *http.Response {
	return &http.Response{
		StatusCode: code, Status: http.StatusText(code), Proto: "HTTP/1.1", ProtoMajor: 1, ProtoMinor: 1,
		Header: http.Header{"Content-Type": {"application/json"}}, Body: io.NopCloser(bytes.NewReader(body)), ContentLength: -1,
	}
}

func encode(v any) json.RawMessage {
	if e, ok := v.(*v2beta1.SpiderEndpoint); ok { // An endpoint from an export has no status, which its Go type cannot say.
		v = struct {
			*v2beta1.SpiderEndpoint
			Status v2beta1.EndpointStatus `json:"status,omitzero"`
		}{e, e.Status}
	}
	text, err := json.Marshal(v)
	if err != nil {
		panic(err) // All API types can be encoded.
	}
	return text
}
