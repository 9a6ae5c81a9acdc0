package node

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	nadv1 "github.com/k8snetworkplumbingwg/network-attachment-definition-client/pkg/apis/k8s.cni.cncf.io/v1"
	appsv1 "k8s.io/api/apps/v1"
	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"
	utiljson "k8s.io/apimachinery/pkg/util/json"

	"github.com/holdfast-ipam/holdfast/crds/holdfast/v1alpha1"
	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/identity"
	"github.com/holdfast-ipam/holdfast/internal/kube/ipamclaim"
)

// simObject is an object of the API. What is stored is never changed.
type simObject interface {
	metav1.Object
	runtime.Object
}

// simAPI is an API server in memory: optimistic concurrency, quorum reads,
// selectors, merge patches, and for watches the log of all changes. It does
// what a request says at the moment the request is handed to it; everything
// that goes wrong on the way goes wrong in [simLink].
type simAPI struct {
	mu      sync.Mutex
	version uint64
	// lead, restored and restores are for [simAPI.restore].
	lead     int
	restored uint64
	restores int
	uids     int
	kinds    map[string]simKind              // by resource
	objects  map[string]map[string]simObject // by resource and key
	changes  map[string][]simChange          // by resource
	// lag is how many changes the cache has not heard of.
	lag      uint64
	policies *simPolicies
	schemas  simSchemas
	// misled is set if the name of an owner has led a request out of the owner's namespace.
	misled atomic.Bool
	// texts has what answers say of objects that were asked for.
	texts map[simObject]json.RawMessage
}

// simChange is one change of one object.
type simChange struct {
	version uint64
	key     string
	// is is nil for an object that is gone.
	is simObject
}

func newSimAPI(policies *simPolicies, schemas simSchemas) *simAPI {
	api := &simAPI{
		policies: policies, schemas: schemas, kinds: simKinds(), objects: map[string]map[string]simObject{}, changes: map[string][]simChange{},
		texts: map[simObject]json.RawMessage{},
	}
	for resource := range api.kinds {
		api.objects[resource] = map[string]simObject{}
	}
	return api
}

// simKind is what the simulation knows of a kind of object.
type simKind struct {
	apiVersion, kind string
	make             func() simObject
}

func simKinds() map[string]simKind {
	spiderpool, holdfast := v2beta1.GroupVersion().String(), v1alpha1.GroupVersion().String()
	return map[string]simKind{
		"pods":              {"v1", "Pod", func() simObject { return &corev1.Pod{} }},
		"nodes":             {"v1", "Node", func() simObject { return &corev1.Node{} }},
		"events":            {"v1", "Event", func() simObject { return &corev1.Event{} }},
		"namespaces":        {"v1", "Namespace", func() simObject { return &metav1.PartialObjectMetadata{} }},
		"leases":            {"coordination.k8s.io/v1", "Lease", func() simObject { return &coordinationv1.Lease{} }},
		"statefulsets":      {"apps/v1", "StatefulSet", func() simObject { return &appsv1.StatefulSet{} }},
		"deployments":       {"apps/v1", "Deployment", func() simObject { return &appsv1.Deployment{} }},
		"spidersubnets":     {spiderpool, "SpiderSubnet", func() simObject { return &v2beta1.SpiderSubnet{} }},
		"petsets":           {simOwner().APIVersion, simOwner().Kind, func() simObject { return &appsv1.StatefulSet{} }},
		"spiderippools":     {spiderpool, "SpiderIPPool", func() simObject { return &v2beta1.SpiderIPPool{} }},
		"spiderreservedips": {spiderpool, "SpiderReservedIP", func() simObject { return &v2beta1.SpiderReservedIP{} }},
		"spiderendpoints":   {spiderpool, "SpiderEndpoint", func() simObject { return &v2beta1.SpiderEndpoint{} }},
		"ipamclaims":        {ipamclaim.GroupVersion().String(), "IPAMClaim", func() simObject { return &ipamclaim.IPAMClaim{} }},
		"network-attachment-definitions": {
			nadv1.SchemeGroupVersion.String(), "NetworkAttachmentDefinition", func() simObject { return &nadv1.NetworkAttachmentDefinition{} },
		},
		simMachines:  {"kubevirt.io/v1", "VirtualMachine", func() simObject { return &metav1.PartialObjectMetadata{} }},
		simInstances: {"kubevirt.io/v1", identity.KindMachine, func() simObject { return &metav1.PartialObjectMetadata{} }},
		"ipblocks":   {holdfast, "IPBlock", func() simObject { return &v1alpha1.IPBlock{} }},
	}
}

// keyOf is a cache's key of an object: namespace/name, or the name.
func keyOf(o metav1.Object) string {
	if o.GetNamespace() == "" {
		return o.GetName()
	}
	return o.GetNamespace() + "/" + o.GetName()
}

// put stores an object as it is, whatever its version, and returns it.
func (api *simAPI) put(resource string, o simObject) simObject {
	api.mu.Lock()
	defer api.mu.Unlock()
	return api.store(resource, o)
}

// store is put for one who holds the lock.
func (api *simAPI) store(resource string, o simObject) simObject {
	o = o.DeepCopyObject().(simObject)
	k := api.kinds[resource]
	gv, kind := strings.Split(k.apiVersion, "/"), k.kind
	gvk := o.GetObjectKind().GroupVersionKind()
	gvk.Version, gvk.Kind = gv[len(gv)-1], kind
	if len(gv) > 1 {
		gvk.Group = gv[0]
	}
	o.GetObjectKind().SetGroupVersionKind(gvk)
	api.version++
	o.SetResourceVersion(api.shown(api.version))
	if o.GetUID() == "" {
		api.uids++
		o.SetUID(types.UID(fmt.Sprintf("uid-%d", api.uids)))
	}
	api.objects[resource][keyOf(o)] = o
	api.changes[resource] = append(api.changes[resource], simChange{api.version, keyOf(o), o})
	return o
}

// text is the object as answers have it.
func (api *simAPI) text(o simObject) json.RawMessage {
	text, ok := api.texts[o]
	if !ok {
		var err error
		if text, err = json.Marshal(o); err != nil {
			panic(err)
		}
		api.texts[o] = text
	}
	return text
}

// remove deletes an object. Deleting what is not there is no error.
func (api *simAPI) remove(resource, key string) {
	api.mu.Lock()
	defer api.mu.Unlock()
	api.drop(resource, key)
}

func (api *simAPI) drop(resource, key string) {
	if _, ok := api.objects[resource][key]; !ok {
		return
	}
	delete(api.objects[resource], key)
	api.version++
	api.changes[resource] = append(api.changes[resource], simChange{api.version, key, nil})
}

// touch changes nothing of an object but its version, as a user's label
// would.
func (api *simAPI) touch(resource, key string) {
	api.mu.Lock()
	defer api.mu.Unlock()
	if o, ok := api.objects[resource][key]; ok {
		api.store(resource, o)
	}
}

// since returns what changed of a resource after a version.
func (api *simAPI) since(resource string, version uint64) []simChange {
	api.mu.Lock()
	defer api.mu.Unlock()
	all := api.changes[resource]
	from, _ := slices.BinarySearchFunc(all, version+1, func(c simChange, v uint64) int { return int(c.version) - int(v) })
	return all[from:len(all):len(all)]
}

// now returns the version of the last change.
func (api *simAPI) now() uint64 {
	api.mu.Lock()
	defer api.mu.Unlock()
	return api.version
}

// simAll returns the objects of a resource in the order of their keys.
func simAll[T any](api *simAPI, resource string) []T {
	api.mu.Lock()
	defer api.mu.Unlock()
	var all []T
	for _, key := range slices.Sorted(maps.Keys(api.objects[resource])) {
		all = append(all, api.objects[resource][key].(T))
	}
	return all
}

// simGet returns an object, or the zero T.
func simGet[T any](api *simAPI, resource, key string) T {
	api.mu.Lock()
	defer api.mu.Unlock()
	o, _ := api.objects[resource][key].(T)
	return o
}

// simRequest is a request as it came in.
type simRequest struct {
	// by is the author, nil for one that no policy judges.
	by                           *simIdentity
	method, group, resource, key string
	namespace, subresource       string
	query                        url.Values
	body                         []byte
}

// parseSimRequest takes a request apart.
func parseSimRequest(r *http.Request, body []byte) simRequest {
	parts := strings.Split(strings.Trim(r.URL.Path, "/"), "/")
	group := ""
	if parts[0] == "apis" {
		group, parts = parts[1], parts[1:] // apis/GROUP/VERSION
	}
	parts = parts[2:] // api/v1
	namespace := ""
	if parts[0] == "namespaces" && len(parts) > 2 {
		namespace, parts = parts[1]+"/", parts[2:]
	}
	q := simRequest{method: r.Method, group: group, resource: parts[0], namespace: strings.TrimSuffix(namespace, "/"), query: r.URL.Query(), body: body}
	if len(parts) > 1 {
		q.key = namespace + parts[1]
	}
	if len(parts) > 2 {
		q.subresource = parts[2]
	}
	return q
}

func (q *simRequest) String() string {
	text := q.method + " " + q.resource + " " + q.key + q.query.Encode()
	if len(q.body) > 0 && !bytes.HasPrefix(q.body, simProtobuf) {
		text += " " + string(q.body)
	}
	return text
}

// simProtobuf is how the body of an object in protobuf begins: Kubernetes' own kinds use it.
var simProtobuf = []byte("k8s\x00")

// decode returns the object in a request's body.
func (api *simAPI) decode(q simRequest) simObject {
	o := api.kinds[q.resource].make()
	var err error
	if text, ok := bytes.CutPrefix(q.body, simProtobuf); ok {
		var wrapped runtime.Unknown
		if err = wrapped.Unmarshal(text); err == nil {
			err = o.(interface{ Unmarshal([]byte) error }).Unmarshal(wrapped.Raw)
		}
	} else {
		err = json.Unmarshal(q.body, o)
	}
	if err != nil {
		panic(fmt.Errorf("%s: %w: %s", q.method, err, q.body))
	}
	return o
}

// do does what a request asks for and returns status and body of the answer.
func (api *simAPI) do(q simRequest) (int, any) {
	api.mu.Lock()
	defer api.mu.Unlock()
	was, found := api.objects[q.resource][q.key]
	if strings.HasSuffix(q.key, "/"+simForged) {
		api.misled.Store(true)
	}
	switch {
	case q.method == http.MethodGet && q.key == "":
		return http.StatusOK, api.list(q)
	case q.method == http.MethodPost:
		return api.create(q)
	case !found:
		return simStatus(http.StatusNotFound, metav1.StatusReasonNotFound, q)
	case q.method == http.MethodGet:
		return http.StatusOK, api.text(was)
	case q.method == http.MethodPatch:
		return api.patch(q, was)
	case q.method == http.MethodPut:
		return api.update(q, was)
	case q.method == http.MethodDelete:
		return api.delete(q, was)
	}
	return simStatus(http.StatusMethodNotAllowed, metav1.StatusReasonMethodNotAllowed, q)
}

func simStatus(code int32, reason metav1.StatusReason, q simRequest) (int, any) {
	name := q.key[strings.LastIndexByte(q.key, '/')+1:]
	return int(code), &metav1.Status{
		TypeMeta: metav1.TypeMeta{APIVersion: "v1", Kind: "Status"},
		Status:   metav1.StatusFailure, Code: code, Reason: reason, Message: string(reason) + " " + q.resource + " " + q.key,
		Details: &metav1.StatusDetails{Name: name, Kind: q.resource},
	}
}

// list selects by label and, where there is a node, by the field that names it. A
// list of any version is one that a cache has, which may have heard of less.
func (api *simAPI) list(q simRequest) any {
	byLabel, err := labels.Parse(q.query.Get("labelSelector"))
	if err != nil {
		panic(err)
	}
	byField, err := fields.ParseSelector(q.query.Get("fieldSelector"))
	if err != nil {
		panic(err)
	}
	version, objects := api.version, api.objects[q.resource]
	if q.query.Get("resourceVersion") == "0" && api.lag > 0 {
		version = max(version-min(version, api.lag), 1, api.restored)
		objects = api.then(q.resource, version)
	}
	items := []json.RawMessage{}
	for _, key := range slices.Sorted(maps.Keys(objects)) {
		o := objects[key]
		of := fields.Set{metav1.ObjectNameField: o.GetName()}
		switch o := o.(type) {
		case *corev1.Pod:
			of["spec.nodeName"], of["status.phase"] = o.Spec.NodeName, string(o.Status.Phase)
		case *v2beta1.SpiderEndpoint:
			of[v2beta1.FieldEndpointNode] = o.Status.Current.Node
		}
		if (q.namespace == "" || q.namespace == o.GetNamespace()) && byLabel.Matches(labels.Set(o.GetLabels())) && byField.Matches(of) {
			items = append(items, api.text(o))
		}
	}
	k := api.kinds[q.resource]
	return map[string]any{
		"apiVersion": k.apiVersion, "kind": k.kind + "List",
		"metadata": map[string]string{"resourceVersion": api.shown(version)}, "items": items,
	}
}

// then returns the objects that there were at a version, for one who holds the lock.
func (api *simAPI) then(resource string, version uint64) map[string]simObject {
	objects := map[string]simObject{}
	for _, change := range api.changes[resource] {
		switch {
		case change.version > version:
			return objects
		case change.is == nil:
			delete(objects, change.key)
		default:
			objects[change.key] = change.is
		}
	}
	return objects
}

// fallBehind has the cache hear of all but the last n changes.
func (api *simAPI) fallBehind(n uint64) {
	api.mu.Lock()
	defer api.mu.Unlock()
	api.lag = n
}

func (api *simAPI) create(q simRequest) (int, any) {
	o := api.decode(q)
	o.SetNamespace(q.namespace)
	if q.resource == "events" { // their names are random
		o.SetName(fmt.Sprint("event-", api.version))
	}
	q.key = keyOf(o)
	if api.schemas.check(q.resource, o) != nil || api.overlaps(o) {
		return unprocessable(q)
	}
	if _, exists := api.objects[q.resource][q.key]; exists {
		return simStatus(http.StatusConflict, metav1.StatusReasonAlreadyExists, q)
	}
	if !api.policies.allows(q, nil, o) {
		return forbidden(q)
	}
	if q.query.Has("dryRun") {
		return http.StatusCreated, api.text(o)
	}
	o.SetGeneration(1)
	return http.StatusCreated, api.text(api.store(q.resource, o))
}

// overlaps reports whether the webhook refuses a new pool, because another one has its addresses.
func (api *simAPI) overlaps(o simObject) bool {
	pool, ok := o.(*v2beta1.SpiderIPPool)
	return ok && slices.ContainsFunc(slices.Collect(maps.Values(api.objects["spiderippools"])), func(other simObject) bool {
		return other.GetName() != pool.Name && slices.Equal(other.(*v2beta1.SpiderIPPool).Spec.IPs, pool.Spec.IPs)
	})
}

// replace stores the next state of an object, unless a schema or a policy refuses it. A deleted object goes with
// its last finalizer.
func (api *simAPI) replace(q simRequest, was, is simObject) (int, any) {
	switch {
	case api.schemas.check(q.resource, is) != nil:
		return unprocessable(q)
	case !api.policies.allows(q, was, is):
		return forbidden(q)
	case is.GetDeletionTimestamp() != nil && len(is.GetFinalizers()) == 0:
		api.drop(q.resource, q.key)
		return http.StatusOK, api.text(is)
	}
	return http.StatusOK, api.text(api.store(q.resource, is))
}

// update replaces an object if its version stands.
func (api *simAPI) update(q simRequest, was simObject) (int, any) {
	is := api.decode(q)
	if is.GetResourceVersion() != was.GetResourceVersion() {
		return simStatus(http.StatusConflict, metav1.StatusReasonConflict, q)
	}
	if pool, ok := is.(*v2beta1.SpiderIPPool); ok && !equality.Semantic.DeepEqual(pool.Spec, was.(*v2beta1.SpiderIPPool).Spec) {
		pool.Generation++
	}
	return api.replace(q, was, is)
}

// patch applies a merge patch (RFC 7396) if its version stands. A patch that
// changes nothing leaves the version as it is, as an API server does.
func (api *simAPI) patch(q simRequest, was simObject) (int, any) {
	var change map[string]any
	if err := utiljson.Unmarshal(q.body, &change); err != nil {
		panic(fmt.Errorf("patch: %w: %s", err, q.body))
	}
	fields, err := runtime.DefaultUnstructuredConverter.ToUnstructured(was)
	if err != nil {
		panic(fmt.Errorf("patch: %w", err))
	}
	simMerge(fields, change)
	is := api.kinds[q.resource].make()
	if err := runtime.DefaultUnstructuredConverter.FromUnstructured(fields, is); err != nil {
		panic(fmt.Errorf("patch: %w: %s", err, q.body))
	}
	if is.GetResourceVersion() != was.GetResourceVersion() {
		return simStatus(http.StatusConflict, metav1.StatusReasonConflict, q)
	}
	if equality.Semantic.DeepEqual(was, is) {
		return http.StatusOK, api.text(was)
	}
	return api.replace(q, was, is)
}

// simMerge changes the target as section 2 of RFC 7396 says.
func simMerge(target, patch map[string]any) {
	for name, value := range patch {
		switch value := value.(type) {
		case nil:
			delete(target, name)
		case map[string]any:
			of, ok := target[name].(map[string]any)
			if !ok {
				of = map[string]any{}
				target[name] = of
			}
			simMerge(of, value)
		default:
			target[name] = value
		}
	}
}

func (api *simAPI) delete(q simRequest, was simObject) (int, any) {
	var o metav1.DeleteOptions
	if err := json.Unmarshal(q.body, &o); err != nil {
		panic(fmt.Errorf("delete: %w: %s", err, q.body))
	}
	if p := o.Preconditions; p != nil && p.ResourceVersion != nil && *p.ResourceVersion != was.GetResourceVersion() {
		return simStatus(http.StatusConflict, metav1.StatusReasonConflict, q)
	}
	if p := o.Preconditions; p != nil && p.UID != nil && *p.UID != was.GetUID() {
		return simStatus(http.StatusConflict, metav1.StatusReasonConflict, q)
	}
	if !api.policies.allows(q, was, nil) {
		return forbidden(q)
	}
	api.drop(q.resource, q.key)
	return http.StatusOK, &metav1.Status{
		TypeMeta: metav1.TypeMeta{APIVersion: "v1", Kind: "Status"}, Status: metav1.StatusSuccess,
	}
}
