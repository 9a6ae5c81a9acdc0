package memapi_test

import (
	"fmt"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"

	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
)

// TestBothServersGiveTheSameAnswers holds each dialogue with a real API server and with the one in memory. Where they
// differ, the one in memory is wrong.
func TestBothServersGiveTheSameAnswers(t *testing.T) {
	var servers apitest.Servers
	defer servers.Close()
	for claim, hold := range map[string]func(*dialogue){
		"ServerSetsTheMetadataOfANewObject":        creations,
		"OutdatedWriteConflicts":                   conflicts,
		"RecreatedObjectIsAnotherOne":              recreation,
		"UpdateOfALeaseMayCreateIt":                leaseUpdates,
		"WriteWithoutAChangeKeepsTheVersion":       idleWrites,
		"GenerationCountsChangesOfTheContent":      generations,
		"FinalizersDelayADeletion":                 finalizers,
		"DeletionHeedsItsOptions":                  deletionOptions,
		"StatusIsWrittenApart":                     statuses,
		"DryRunStoresNothing":                      dryRuns,
		"EachTypeOfPatchHasItsRules":               patches,
		"SchemaFillsInDefaults":                    defaults,
		"InvalidObjectIsRefused":                   refusals,
		"ListSelectsByNamespaceAndLabels":          labelSelectors,
		"ListSelectsBySupportedFieldsOnly":         fieldSelectors,
		"MetadataComesAlone":                       metadataOnly,
		"UnknownResourceDiffersFromAMissingObject": unknownResources,
		"WatchBeginsAfterItsVersion":               watchFromVersion,
		"ObjectsEnterAndLeaveAWatch":               watchWithSelector,
		"StreamingListEndsWithABookmark":           streamingList,
		"BodiesMayBeProtobuf":                      protobufBodies,
	} {
		t.Run(claim, func(t *testing.T) {
			s := newServer(t)
			memory := newDialogue(t, s.Config(), s)
			hold(memory)
			real := newDialogue(t, servers.Config(t), s)
			hold(real)
			memory.compare(real)
		})
	}
	t.Run("ChartsRightsForbidTheSameRequests", func(t *testing.T) { compareRights(t, servers.Config(t)) })
}

// These formats of valid objects take the fields of the metadata.
const (
	aPool = `{metadata: {%s}, spec: {subnet: 10.0.0.0/24}}`
	aSet  = `{metadata: {%s}, spec: {selector: {matchLabels: {a: b}}, template: {metadata: {labels: {a: b}}, spec: {containers: [{name: c, image: i}]}}}}`
	// aPod takes further fields of the spec too, and anEndpoint takes the node.
	aPod       = `{metadata: {%s}, spec: {containers: [{name: c, image: i}], %s}}`
	anEndpoint = `{metadata: {%s}, status: {ownerControllerType: Pod, ownerControllerName: p, current: {uid: u, node: %s, ips: [{interface: eth0}]}}}`
)

// at returns the metadata for an update of the object in an answer.
func at(r reply) string {
	return fmt.Sprintf("name: %s, resourceVersion: %q", r.Name, r.ResourceVersion)
}

func creations(d *dialogue) {
	a := d.ask(201, "POST", pools, aPool, `name: a, uid: mine, generation: 7, namespace: default, deletionTimestamp: "2020-01-01T00:00:00Z"`)
	if a.UID == "mine" {
		d.Error("a client has chosen the UID")
	}
	d.ask(409, "POST", pools, aPool, "name: a")
	d.ask(500, "POST", pools, aPool, `name: b, resourceVersion: "1"`)
	for _, prefix := range []string{"a-", "a-", strings.Repeat("a", 70)} {
		d.ask(201, "POST", configMaps, `{metadata: {generateName: %s}}`, prefix)
	}
	d.ask(400, "POST", configMaps, `{metadata: {name: a, namespace: kube-system}}`)
}

func conflicts(d *dialogue) {
	first := d.ask(201, "POST", pools, aPool, "name: a")
	second := d.ask(200, "PUT", pools+"/a", aPool, at(first)+", labels: {a: b}")
	for _, path := range []string{pools + "/a", pools + "/a/status"} {
		d.ask(409, "PUT", path, aPool, at(first))
		d.ask(409, "merge-patch", path, `{metadata: {%s}}`, at(first))
		d.ask(422, "PUT", path, aPool, "name: a")
		d.ask(422, "merge-patch", path, `{metadata: {resourceVersion: ""}}`)
	}
	d.ask(400, "merge-patch", pools+"/a", `{metadata: {name: b}}`)
	d.ask(200, "merge-patch", pools+"/a", `{metadata: {%s, labels: null, managedFields: [{}]}}`, at(second))

	first = d.ask(201, "POST", configMaps, `{metadata: {name: a}}`)
	d.ask(200, "PUT", configMaps+"/a", `{metadata: {name: a}, data: {a: b}}`)
	d.ask(409, "PUT", configMaps+"/a", `{metadata: {%s}}`, at(first))
}

func recreation(d *dialogue) {
	old := d.ask(201, "POST", pools, aPool, "name: a")
	oldUID := ", uid: " + string(old.UID)
	d.ask(200, "DELETE", pools+"/a", "")
	d.ask(404, "DELETE", pools+"/a", "")
	d.ask(404, "PUT", pools+"/a", aPool, at(old)+oldUID)
	d.ask(404, "merge-patch", pools+"/a", `{metadata: {%s}}`, at(old))
	next := d.ask(201, "POST", pools, aPool, "name: a")
	d.ask(409, "merge-patch", pools+"/a", `{metadata: {%s}}`, at(old))
	d.ask(409, "PUT", pools+"/a", aPool, at(next)+oldUID)
	d.ask(409, "PUT", pools+"/a/status", aPool, at(next)+oldUID)
	d.ask(422, "merge-patch", pools+"/a", `{metadata: {uid: %s}}`, old.UID)
}

func leaseUpdates(d *dialogue) {
	old := d.ask(201, "PUT", leases+"/a", `{metadata: {name: a}}`)
	d.ask(422, "PUT", leases+"/a", `{metadata: {name: a}, spec: {holderIdentity: x}}`)
	old = d.ask(200, "PUT", leases+"/a", `{metadata: {%s}, spec: {holderIdentity: x}}`, at(old))
	d.ask(200, "DELETE", leases+"/a", "")
	d.ask(404, "merge-patch", leases+"/a", `{spec: {holderIdentity: x}}`)
	d.ask(409, "PUT", leases+"/a", `{metadata: {%s, uid: %s}}`, at(old), old.UID)
	d.ask(201, "PUT", leases+"/a", `{metadata: {%s}}`, at(old))
}

func idleWrites(d *dialogue) {
	a := d.ask(201, "POST", pools, aPool, "name: a")
	hears := d.watch(pools, "resourceVersion="+a.ResourceVersion)
	d.ask(200, "PUT", pools+"/a", aPool, at(a))
	d.ask(200, "PUT", pools+"/a/status", aPool, at(a))
	d.ask(200, "merge-patch", pools+"/a", `{metadata: {generation: 9, labels: {}}, spec: {disable: false, unknown: 1}}`)
	d.ask(201, "POST", pools, aPool, "name: b")
	hears("ADDED b")
}

func generations(d *dialogue) {
	d.ask(201, "POST", pools, aPool, "name: a")
	for _, patch := range []string{`{metadata: {labels: {a: b}}}`, `{spec: {disable: true}}`, `{spec: {routes: []}}`} {
		d.ask(200, "merge-patch", pools+"/a", "%s", patch)
	}
	d.ask(201, "POST", endpoints, anEndpoint, "name: a", "one")
	d.ask(200, "merge-patch", endpoints+"/a", `{status: {current: {node: two}}}`)
	d.onlyMetadata = true
	d.ask(201, "POST", sets, aSet, "name: a")
	d.ask(200, "merge-patch", sets+"/a", `{metadata: {annotations: {a: b}}}`)
	d.ask(200, "merge-patch", sets+"/a", `{spec: {replicas: 3}}`)
	d.ask(200, "merge-patch", sets+"/a/status", `{status: {replicas: 3}}`)
	d.ask(201, "POST", "/api/v1/nodes", `{metadata: {name: a}}`)
	d.ask(200, "merge-patch", "/api/v1/nodes/a", `{spec: {unschedulable: true}}`)
	d.ask(201, "POST", "/api/v1/namespaces/default/secrets", `{metadata: {name: a}}`)
	d.ask(201, "POST", "/api/v1/namespaces/default/services", `{metadata: {name: a}, spec: {clusterIP: None}}`)
}

func finalizers(d *dialogue) {
	a := d.ask(201, "POST", pools, aPool, "name: a, finalizers: [a.org/one, a.org/two]")
	hears := d.watch(pools, "resourceVersion="+a.ResourceVersion)
	d.ask(422, "merge-patch", pools+"/a", `{metadata: {deletionTimestamp: "2020-01-01T00:00:00Z"}}`)
	d.ask(200, "DELETE", pools+"/a", "")
	d.ask(200, "DELETE", pools+"/a", "")
	d.ask(409, "POST", pools, aPool, "name: a")
	d.ask(422, "merge-patch", pools+"/a", `{metadata: {finalizers: [a.org/three]}}`)
	d.ask(200, "merge-patch", pools+"/a", `{metadata: {finalizers: [a.org/two], deletionTimestamp: null}}`)
	d.ask(200, "merge-patch", pools+"/a", `{metadata: {finalizers: null}}`)
	d.ask(404, "GET", pools+"/a", "")
	hears("MODIFIED a", "MODIFIED a", "DELETED a")
}

func deletionOptions(d *dialogue) {
	old := d.ask(201, "POST", pools, aPool, "name: a")
	a := d.ask(200, "merge-patch", pools+"/a", `{spec: {disable: true}}`)
	d.ask(409, "DELETE", pools+"/a", `{preconditions: {uid: other}}`)
	d.ask(409, "DELETE", pools+"/a", `{preconditions: {resourceVersion: %q}}`, old.ResourceVersion)
	d.ask(200, "DELETE", pools+"/a", `{preconditions: {uid: %s, resourceVersion: %q}}`, a.UID, a.ResourceVersion)
	d.ask(201, "POST", pools, aPool, "name: a")
	for _, policy := range []string{"Orphan", "Foreground", "null", "Background"} {
		d.ask(200, "DELETE", pools+"/a", `{propagationPolicy: %s}`, policy)
	}
	d.lists(pools)
}

func statuses(d *dialogue) {
	const both = `{metadata: {%s}, spec: {subnet: 10.0.0.0/24, disable: %t}, status: {totalIPCount: %d}}`
	a := d.ask(201, "POST", pools, both, "name: a", false, -1)
	a = d.ask(200, "PUT", pools+"/a/status", both, at(a)+", labels: {a: b}", true, 2)
	d.ask(200, "PUT", pools+"/a", both, at(a), true, 3)
	d.ask(200, "merge-patch", pools+"/a/status", `{spec: {ipVersion: 5}, status: {freeIPCount: 1}}`)
	d.ask(422, "merge-patch", pools+"/a/status", `{status: {freeIPCount: -1}}`)
	d.ask(200, "GET", pools+"/a/status", "")
	d.ask(201, "POST", endpoints, anEndpoint, "name: a", "one")
	d.ask(404, "merge-patch", endpoints+"/a/status", `{}`)
	d.ask(404, "GET", endpoints+"/a/status", "")
	d.ask(201, "POST", "/api/v1/nodes", `{metadata: {name: a}, spec: {taints: [{key: node.kubernetes.io/not-ready, effect: NoSchedule}]}, status: {phase: Running}}`)
}

func dryRuns(d *dialogue) {
	d.ask(201, "POST", pools+"?dryRun=All", aPool, "name: a")
	d.ask(201, "POST", pools+"?dryRun=All", aPool, `name: a, resourceVersion: "1"`)
	d.ask(201, "POST", pools, aPool, "name: a")
	d.ask(201, "POST", pools, aPool, "name: b, finalizers: [a.org/one]")
	d.ask(409, "POST", pools+"?dryRun=All", aPool, "name: a")
	d.ask(422, "merge-patch", pools+"/a?dryRun=All", `{spec: {ipVersion: 5}}`)
	d.ask(200, "merge-patch", pools+"/a?dryRun=All", `{spec: {disable: true}}`)
	d.ask(200, "DELETE", pools+"/a?dryRun=All", "")
	d.ask(200, "DELETE", pools+"/a", `{dryRun: [All]}`)
	d.ask(200, "DELETE", pools+"/b", `{dryRun: [All]}`)
	d.lists(pools, "a", "b")
}

func patches(d *dialogue) {
	a := d.ask(201, "POST", pools, aPool, "name: a, labels: {a: b, c: d}, finalizers: [a.org/one]")
	d.ask(200, "merge-patch", pools+"/a", `{metadata: {labels: {a: null, e: f}, finalizers: [a.org/two]}}`)
	d.ask(200, "json-patch", pools+"/a", `[{op: test, path: /metadata/uid, value: %s}, {op: remove, path: /metadata/finalizers/0}]`, a.UID)
	d.ask(422, "json-patch", pools+"/a", `[{op: remove, path: /metadata/labels}, {op: test, path: /metadata/uid, value: other}]`)
	d.ask(422, "json-patch", pools+"/a", `[{op: add, path: /metadata/annotations/a, value: b}]`)
	d.ask(409, "json-patch", pools+"/a", `[{op: replace, path: /metadata/resourceVersion, value: %q}]`, a.ResourceVersion)
	d.ask(400, "json-patch", pools+"/a", `{}`)
	d.ask(415, "strategic-merge-patch", pools+"/a", `{}`)
	d.ask(415, "unknown-patch", pools+"/a", `{}`)
	d.ask(200, "GET", pools+"/a", "")
	d.ask(201, "POST", events, `{metadata: {name: a, finalizers: [a.org/one]}, involvedObject: {name: a}, count: 1}`)
	d.ask(200, "strategic-merge-patch", events+"/a", `{metadata: {finalizers: [a.org/two]}, count: 2}`)
}

func defaults(d *dialogue) {
	const coordinators = "/apis/spiderpool.spidernet.io/v2beta1/spidercoordinators"
	d.ask(201, "POST", coordinators, `{metadata: {name: a}, spec: {mode: underlay, podCIDRType: auto, hostRuleTable: null, tunePodRoutes: false}}`)
	d.ask(200, "merge-patch", coordinators+"/a", `{spec: {mode: null}}`)
	d.ask(201, "POST", "/apis/spiderpool.spidernet.io/v2beta1/namespaces/default/spidermultusconfigs", `{metadata: {name: a}, spec: {cniType: macvlan, macvlan: {master: [eth0]}}}`)
	d.ask(201, "POST", endpoints, anEndpoint, "name: a", "one")
	d.ask(201, "POST", pools, `{metadata: {name: a}, spec: {subnet: 10.0.0.0/24, gateway: null, unknown: 1}}`)
}

func refusals(d *dialogue) {
	for _, metadata := range []string{"", "name: A", "name: a, labels: {a: b c}", "name: a, ownerReferences: [{name: a}]"} {
		d.ask(422, "POST", pools, aPool, metadata)
	}
	d.ask(422, "POST", pools, `{metadata: {name: a}}`)
	const pin = `{address: 10.0.0.1, pod: default/a, interface: eth0}`
	d.ask(201, "POST", blocks, `{metadata: {name: 10.0.0.0-28}, spec: {cidr: 10.0.0.0/28, pins: [%s]}}`, pin)
	for _, pins := range []string{pin + ", " + pin, `{address: 10.0.0.1, pod: default/a}`, strings.Replace(pin, "eth0", "sixteen-letters-", 1), "text"} {
		d.ask(422, "merge-patch", blocks+"/10.0.0.0-28", `{spec: {pins: [%s]}}`, pins)
	}
	d.ask(201, "POST", endpoints, anEndpoint, "name: a", "one")
	for _, current := range []string{"node: null", "ips: null", "ips: [{interface: eth0, ipv4: 10.0.0.1}]", `ips: [{interface: eth0, ipv4Gateway: ""}]`} {
		d.ask(422, "merge-patch", endpoints+"/a", `{status: {current: {%s}}}`, current)
	}
}

func labelSelectors(d *dialogue) {
	d.ask(201, "POST", configMaps, `{metadata: {name: c, labels: {app: web}}}`)
	d.ask(201, "POST", configMaps, `{metadata: {name: b, labels: {app: db}}}`)
	d.ask(201, "POST", configMaps, `{metadata: {name: a}}`)
	d.ask(201, "POST", "/api/v1/namespaces/kube-system/configmaps", `{metadata: {name: a, labels: {app: web}}}`)
	d.lists(configMaps, "a", "b", "c")
	d.lists(configMaps+"?labelSelector=app+in+(web,db)", "b", "c")
	d.lists(configMaps+"?labelSelector=app!=web", "a", "b")
	d.lists("/api/v1/configmaps?labelSelector=app=web", "c", "a")
	d.ask(400, "GET", configMaps+"?labelSelector=(", "")
}

func fieldSelectors(d *dialogue) {
	for _, name := range []string{"a", "b"} {
		d.ask(201, "POST", endpoints, anEndpoint, "name: "+name, "node-"+name)
		d.ask(201, "POST", events, `{metadata: {name: %s}, reason: r%[1]s, type: t%[1]s, involvedObject: {kind: k%[1]s, name: n%[1]s, uid: u%[1]s}}`, name)
	}
	d.lists(endpoints+"?fieldSelector=status.current.node=node-b", "b")
	d.lists(endpoints+"?fieldSelector=metadata.name!=b,metadata.namespace=default", "a")
	d.lists(events+"?fieldSelector=reason=ra,type=ta,involvedObject.kind=ka,involvedObject.name=na,involvedObject.uid=ua", "a")
	for _, path := range []string{pools, endpoints, pods} {
		d.ask(400, "GET", path+"?fieldSelector=spec.subnet=a", "")
		d.ask(400, "GET", path+"?fieldSelector=spec.subnet=a&watch=true&timeoutSeconds=1", "")
	}
	d.onlyMetadata = true
	d.ask(201, "POST", pods, aPod, "name: a", "hostNetwork: true")
	d.ask(201, "POST", pods, aPod, "name: b", "nodeName: one")
	d.ask(201, "POST", pods, aPod, "name: c", "nodeName: two")
	d.ask(200, "merge-patch", pods+"/c/status", `{status: {phase: Running, podIP: 10.0.0.1}}`)
	d.lists(pods+"?fieldSelector=spec.hostNetwork=true", "a")
	d.lists(pods+"?fieldSelector=status.phase=Pending,spec.nodeName!=", "b")
	d.lists(pods+"?fieldSelector=status.podIP=10.0.0.1", "c")
}

func metadataOnly(d *dialogue) {
	d.onlyMetadata = true
	d.ask(201, "POST", pools, aPool, "name: a, labels: {a: b}, annotations: {c: d}")
	d.ask(200, "GET", pools+"/a", "")
	d.ask(404, "GET", pools+"/b", "")
	d.lists(pools, "a")
	d.watch(pools, streaming)("ADDED a", "BOOKMARK")
}

func unknownResources(d *dialogue) {
	const definitions = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"
	for _, path := range []string{
		pools + "/a", pods + "/a", "/api/v1/namespaces/a", "/api/v1/namespaces/a/status", definitions + "/things.example.org",
		"/apis/example.org/v1/things", "/apis/example.org/v1/namespaces/default/statefulsets/a",
		"/apis/holdfast.dev/v1alpha1/things/a", "/apis/holdfast.dev/v9/ipblocks",
	} {
		d.ask(404, "GET", path, "")
	}
	if response, _ := d.send("GET", definitions+"/ipblocks.holdfast.dev", ""); response.StatusCode != 200 {
		d.Errorf("the CRD of a resource has the code %d", response.StatusCode)
	}
}

func watchFromVersion(d *dialogue) {
	d.ask(201, "POST", pools, aPool, "name: a")
	listed := d.lists(pools, "a")
	b := d.ask(201, "POST", pools, aPool, "name: b")
	d.ask(200, "merge-patch", pools+"/a", `{spec: {disable: true}}`)
	d.ask(200, "DELETE", pools+"/b", "")
	d.watch(pools, "resourceVersion="+listed)("ADDED b", "MODIFIED a", "DELETED b")
	d.watch(pools, "resourceVersion="+b.ResourceVersion)("MODIFIED a", "DELETED b")
	d.watch(pools, "")("ADDED a")
	d.watch(pools, "resourceVersion=0")("ADDED a")
}

func watchWithSelector(d *dialogue) {
	hears := d.watch(endpoints, "labelSelector=app&fieldSelector=status.current.node=one&resourceVersion="+d.lists(endpoints))
	d.ask(201, "POST", endpoints, anEndpoint, "name: a", "one")
	d.ask(201, "POST", strings.Replace(endpoints, "default", "kube-system", 1), anEndpoint, "name: b, labels: {app: web}", "one")
	for _, patch := range []string{
		`{metadata: {labels: {app: web}}}`, `{metadata: {labels: {app: db}}}`, `{status: {current: {node: two}}}`,
		`{status: {current: {node: three}}}`, `{status: {current: {node: one}}}`, `{metadata: {labels: null}}`,
	} {
		d.ask(200, "merge-patch", endpoints+"/a", "%s", patch)
	}
	hears("ADDED a", "MODIFIED a", "DELETED a", "ADDED a", "DELETED a")
}

// streaming is the query of a watch that begins with a list.
const streaming = "sendInitialEvents=true&allowWatchBookmarks=true&resourceVersionMatch=NotOlderThan"

func streamingList(d *dialogue) {
	d.watch(pools, streaming)("BOOKMARK")
	a := d.ask(201, "POST", pools, aPool, "name: a")
	hears := d.watch(pools, streaming+"&resourceVersion="+a.ResourceVersion)
	hears("ADDED a", "BOOKMARK")
	d.ask(201, "POST", pools, aPool, "name: b")
	hears("ADDED b")
}

func protobufBodies(d *dialogue) {
	config := rest.CopyConfig(d.config)
	config.ContentType = runtime.ContentTypeProtobuf
	client := kubernetes.NewForConfigOrDie(config).CoreV1().ConfigMaps("default")
	a, err := client.Create(d.Context(), &corev1.ConfigMap{Name: "a"}, metav1.CreateOptions{})
	d.must(err)
	a.Data = map[string]string{"a": "b"}
	_, err = client.Update(d.Context(), a, metav1.UpdateOptions{})
	d.must(err)
	if err := client.Delete(d.Context(), "a", *metav1.NewRVDeletionPrecondition(a.ResourceVersion)); !apierrors.IsConflict(err) {
		d.Errorf("an outdated deletion has the error %v", err)
	}
	d.lists(configMaps, "a")
	d.must(client.Delete(d.Context(), "a", *metav1.NewPreconditionDeleteOptions(string(a.UID))))
	d.lists(configMaps)
}
