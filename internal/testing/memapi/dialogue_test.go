package memapi_test

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/watch"
	"k8s.io/client-go/rest"
	"sigs.k8s.io/yaml"

	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
	"github.com/holdfast-ipam/holdfast/internal/testing/memapi"
)

// These are the paths of the resources that the tests use.
const (
	blocks     = "/apis/holdfast.dev/v1alpha1/ipblocks"
	pools      = "/apis/spiderpool.spidernet.io/v2beta1/spiderippools"
	endpoints  = "/apis/spiderpool.spidernet.io/v2beta1/namespaces/default/spiderendpoints"
	leases     = "/apis/coordination.k8s.io/v1/namespaces/default/leases"
	sets       = "/apis/apps/v1/namespaces/default/statefulsets"
	configMaps = "/api/v1/namespaces/default/configmaps"
	events     = "/api/v1/namespaces/default/events"
	pods       = "/api/v1/namespaces/default/pods"
)

func newServer(t *testing.T) *memapi.Server {
	return memapi.New(apitest.Must[memapi.Schemas](t)(memapi.LoadSchemas()))
}

// dialogue sends requests to one server, and records the answers without what two servers choose freely: UIDs,
// versions, times and the wording of errors.
type dialogue struct {
	*testing.T
	config *rest.Config
	// kinds only tells the Go types of the resources.
	kinds *memapi.Server
	// onlyMetadata makes the requests ask for metadata. That hides the defaults of Kubernetes' own kinds.
	onlyMetadata bool
	aliases      map[string]string
	answers      []string
}

func newDialogue(t *testing.T, config *rest.Config, kinds *memapi.Server) *dialogue {
	return &dialogue{T: t, config: config, kinds: kinds, aliases: map[string]string{"": ""}}
}

func (d *dialogue) must(err error) {
	d.Helper()
	if err != nil {
		d.Fatal(err)
	}
}

// compare fails the test for each answer that differs from the one of a real server.
func (d *dialogue) compare(real *dialogue) {
	if len(d.answers) != len(real.answers) {
		d.Fatalf("the answers differ (-real +memory):\n%s", cmp.Diff(real.answers, d.answers))
	}
	for i, got := range d.answers {
		if got != real.answers[i] {
			d.Errorf("answer %d differs:\nreal:   %s\nmemory: %s", i+1, real.answers[i], got)
		}
	}
}

// send sends a request with a body in YAML, which may lack apiVersion and kind. The verb is a method, or a type of patch.
func (d *dialogue) send(verb, path, body string) (*http.Response, memapi.Request) {
	d.Helper()
	ctx, cancel := context.WithTimeout(d.Context(), time.Minute)
	d.Cleanup(cancel)
	r := apitest.Must[*http.Request](d)(http.NewRequestWithContext(ctx, verb, d.config.Host+path, nil))
	q := apitest.Must[memapi.Request](d)(memapi.ReadRequest(r))
	r.Header.Set("Content-Type", "application/json")
	switch {
	case strings.HasSuffix(verb, "-patch"):
		r.Method = http.MethodPatch
		r.Header.Set("Content-Type", "application/"+verb+"+json")
	case verb == http.MethodPost, verb == http.MethodPut:
		kind := d.kinds.KindOf(q.Resource)
		body = fmt.Sprintf("{apiVersion: %s, kind: %s, %s", kind.APIVersion, kind.Kind, body[1:])
	}
	if body != "" {
		r.Body = io.NopCloser(bytes.NewReader(apitest.Must[[]byte](d)(yaml.YAMLToJSON([]byte(body)))))
	}
	if accept := "application/json;g=meta.k8s.io;v=v1;as=PartialObjectMetadata"; d.onlyMetadata {
		if verb == http.MethodGet && q.Name == "" && !q.IsWatch() {
			accept += "List"
		}
		r.Header.Set("Accept", accept)
	}
	response := apitest.Must[*http.Response](d)(apitest.Must[*http.Client](d)(rest.HTTPClientFor(d.config)).Do(r))
	d.Cleanup(func() { _ = response.Body.Close() })
	return response, q
}

// reply has the parts of an answer that the tests go on with.
type reply struct {
	Kind              string
	metav1.ObjectMeta `json:"metadata"`
	Items             []json.RawMessage
}

// ask records the answer to a request, which must have the status code. The body is a format.
func (d *dialogue) ask(code int, verb, path, body string, arguments ...any) (got reply) {
	d.Helper()
	body = fmt.Sprintf(body, arguments...)
	response, q := d.send(verb, path, body)
	text := apitest.Must[[]byte](d)(io.ReadAll(response.Body))
	if response.StatusCode != code {
		d.Errorf("%s: %s %s %s: code %d, want %d: %s", d.config.Host, verb, path, body, response.StatusCode, code, text)
	}
	described := string(text)
	if json.Unmarshal(text, &got) == nil {
		described = d.describe(q.Resource, text)
	}
	d.answers = append(d.answers, fmt.Sprint(verb, " ", q.Resource, " ", described))
	return got
}

// lists records a list, which must have the objects of these names.
func (d *dialogue) lists(path string, want ...string) (version string) {
	d.Helper()
	list := d.ask(200, "GET", path, "")
	var names []string
	for _, text := range list.Items {
		var item reply
		d.must(json.Unmarshal(text, &item))
		names = append(names, item.Name)
	}
	if !slices.Equal(names, want) {
		d.Errorf("%s: %s has %q, want %q", d.config.Host, path, names, want)
	}
	return list.ResourceVersion
}

// watch begins a watch. The result records its next events, which must be as in "ADDED name" or "ERROR 410", or "EOF"
// for its end.
func (d *dialogue) watch(path, query string) (hears func(...string)) {
	d.Helper()
	return d.follow(d.send("GET", path+"?watch=true&"+query, ""))
}

func (d *dialogue) follow(response *http.Response, q memapi.Request) (hears func(...string)) {
	stream := json.NewDecoder(response.Body)
	return func(all ...string) {
		d.Helper()
		for _, want := range all {
			if got := d.nextEvent(stream, q.Resource); got != want {
				d.Fatalf("%s: the watch with %v has %q, want %q", d.config.Host, q.Query, got, want)
			}
		}
	}
}

func (d *dialogue) nextEvent(stream *json.Decoder, resource string) string {
	var event metav1.WatchEvent
	if err := stream.Decode(&event); err != nil {
		return err.Error()
	}
	var object struct {
		Metadata metav1.ObjectMeta
		Code     int
	}
	d.must(json.Unmarshal(event.Object.Raw, &object))
	switch watch.EventType(event.Type) {
	case watch.Error:
		return fmt.Sprint("ERROR ", object.Code)
	case watch.Bookmark:
		if object.Metadata.Annotations[metav1.InitialEventsAnnotationKey] != "true" {
			return d.nextEvent(stream, resource) // A server may send other bookmarks at any time.
		}
		return "BOOKMARK"
	}
	d.answers = append(d.answers, event.Type+" "+d.describe(resource, event.Object.Raw))
	return event.Type + " " + object.Metadata.Name
}

// describe returns a status, a list or an object as a typed client sees it.
func (d *dialogue) describe(resource string, text []byte) string {
	var head reply
	d.must(json.Unmarshal(text, &head))
	switch {
	case head.Kind == "Status":
		status := metav1.Status{Details: &metav1.StatusDetails{}}
		d.must(json.Unmarshal(text, &status))
		if status.Reason == metav1.StatusReasonInvalid {
			return string(status.Reason)
		}
		return fmt.Sprintf("%s %s of %s.%s %q", status.Status, status.Reason, status.Details.Kind, status.Details.Group, status.Details.Name)
	case strings.HasSuffix(head.Kind, "List"):
		described := head.Kind
		for _, item := range head.Items {
			described += " " + d.describeObject(resource, item)
		}
		return described
	}
	return head.Kind + " " + d.describeObject(resource, text)
}

func (d *dialogue) describeObject(resource string, text []byte) string {
	o := d.kinds.KindOf(resource).Empty.DeepCopyObject().(memapi.Object)
	d.must(json.Unmarshal(text, o))
	o.GetObjectKind().SetGroupVersionKind(schema.GroupVersionKind{})
	o.SetUID(types.UID(d.alias(string(o.GetUID()))))
	o.SetResourceVersion(d.alias(o.GetResourceVersion()))
	o.SetManagedFields(nil)
	if o.GetGenerateName() != "" {
		o.SetName(fmt.Sprint(d.alias(o.GetName()), " of length ", len(o.GetName())))
	}
	return regexp.MustCompile(`\d{4}-\d\d-\d\dT[\d:]{8}Z`).ReplaceAllString(string(apitest.Must[[]byte](d)(json.Marshal(o))), "TIME")
}

// alias numbers the values that a server has chosen, so that it still shows which of them are equal.
func (d *dialogue) alias(value string) string {
	if _, known := d.aliases[value]; !known {
		d.aliases[value] = fmt.Sprint("#", len(d.aliases))
	}
	return d.aliases[value]
}
