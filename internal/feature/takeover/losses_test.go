package takeover_test

import (
	"encoding/json"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/dynamic"
	"sigs.k8s.io/yaml"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/feature/takeover"
	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
)

// patchDefinition applies one JSON patch operation, written in YAML, to the CRD of one of Spiderpool's resources.
func (s *spiderpool) patchDefinition(t *testing.T, resource, operation string) {
	t.Helper()
	patch := apitest.Must[[]byte](t)(yaml.YAMLToJSON([]byte("[" + operation + "]")))
	apitest.Must[*unstructured.Unstructured](t)(s.dynamic.Resource(definitionResource).Patch(t.Context(),
		resource+".spiderpool.spidernet.io", types.JSONPatchType, patch, metav1.PatchOptions{}))
}

// addField sets the schema of a field such as spec.routes[].metric.
func (s *spiderpool) addField(t *testing.T, resource, path, schema string) {
	t.Helper()
	pointer := strings.NewReplacer("[]", "/items", ".", "/properties/").Replace("." + path)
	s.patchDefinition(t, resource, fmt.Sprintf(`{op: add, path: /spec/versions/0/schema/openAPIV3Schema%s, value: %s}`, pointer, schema))
}

// create stores an object with its status, as soon as the API server knows all its fields.
func (s *spiderpool) create(t *testing.T, kind, manifest string) {
	t.Helper()
	var o unstructured.Unstructured
	if err := yaml.Unmarshal([]byte("{apiVersion: spiderpool.spidernet.io/v2beta1, kind: "+kind+", "+manifest+"}"), &o.Object); err != nil {
		t.Fatal(err)
	}
	client := s.resource(strings.ToLower(kind) + "s").Namespace(o.GetNamespace())
	var stored *unstructured.Unstructured
	apitest.Eventually(t, func() string {
		var err error
		if stored, err = client.Create(t.Context(), &o, metav1.CreateOptions{FieldValidation: "Strict"}); err != nil {
			return err.Error()
		}
		return ""
	})
	if status, ok := o.Object["status"]; ok && kind != "SpiderEndpoint" {
		stored.Object["status"] = status
		apitest.Must[*unstructured.Unstructured](t)(client.UpdateStatus(t.Context(), stored, metav1.UpdateOptions{FieldValidation: "Strict"}))
	}
}

func (s *spiderpool) resource(name string) dynamic.NamespaceableResourceInterface {
	return s.dynamic.Resource(v2beta1.GroupVersion().WithResource(name))
}

// storedFields returns "Kind name path" for each field of Spiderpool's objects, apart from their metadata.
func (s *spiderpool) storedFields(t *testing.T) map[string]bool {
	t.Helper()
	fields := map[string]bool{}
	var walk func(path string, value any)
	walk = func(path string, value any) {
		fields[path] = true
		switch value := value.(type) {
		case map[string]any:
			for name, of := range value {
				walk(path+"."+name, of)
			}
		case []any:
			for i, of := range value {
				walk(fmt.Sprintf("%s[%d]", path, i), of)
			}
		}
	}
	for _, r := range resources {
		if r.group != v2beta1.GroupVersion().Group {
			continue
		}
		for _, o := range apitest.Must[*unstructured.UnstructuredList](t)(s.resource(r.resource).List(t.Context(), metav1.ListOptions{})).Items {
			for name, value := range o.Object {
				if name != "metadata" {
					walk(r.kind+" "+strings.TrimPrefix(o.GetNamespace()+"/"+o.GetName(), "/")+" "+name, value)
				}
			}
		}
	}
	return fields
}

func (s *spiderpool) takeOver(t *testing.T, o takeover.Options) (code int, findings []takeover.Finding) {
	t.Helper()
	o.API, o.JSON = s.config, true
	var out strings.Builder
	code = apitest.Must[int](t)(takeover.Run(t.Context(), o, &out))
	var report takeover.Report
	if err := json.Unmarshal([]byte(out.String()), &report); err != nil || len(report.Unread) > 0 {
		t.Fatalf("%v: %s", err, &out)
	}
	return code, report.Findings
}

// aboutObjects is short without the findings about CRDs that have to be replaced.
func aboutObjects(findings []takeover.Finding) []string {
	return slices.DeleteFunc(short(findings), regexp.MustCompile(`CustomResourceDefinition \S+ spec$`).MatchString)
}

func (s *spiderpool) generations(t *testing.T) map[string]int64 {
	t.Helper()
	generations := map[string]int64{}
	for _, d := range apitest.Must[*unstructured.UnstructuredList](t)(s.dynamic.Resource(definitionResource).List(t.Context(), metav1.ListOptions{})).Items {
		generations[d.GetName()] = d.GetGeneration()
	}
	return generations
}

// The API server is the judge: the report has to name exactly what it prunes afterwards.
func TestTakeoverNamesEachFieldThatWouldBePrunedAndStops(t *testing.T) {
	for name, start := range map[string]func(*testing.T) *spiderpool{
		"CRDs that lack some of Holdfast's fields": func(t *testing.T) *spiderpool {
			s := emptySpiderpool(t)
			s.definitions(t)
			return s
		},
		"CRDs that have all of Holdfast's fields": emptySpiderpool,
	} {
		t.Run(name, func(t *testing.T) {
			s := start(t)
			s.addField(t, "spiderippools", "spec.routes[].metric", `{type: integer}`)
			s.addField(t, "spiderippools", "status.ledger", `{type: object, x-kubernetes-preserve-unknown-fields: true}`)
			s.create(t, "SpiderIPPool", `metadata: {name: lan}, status: {ledger: {a: {b: c}}}, spec: {subnet: 10.6.0.0/16, ips: [10.6.0.9],
				podAffinity: {matchLabels: {any: key}}, routes: [{dst: 10.7.0.0/16, gw: 10.6.0.2}, {dst: 10.8.0.0/16, gw: 10.6.0.2, metric: 0}]}`)
			s.create(t, "SpiderIPPool", `metadata: {name: plain}, spec: {subnet: 10.6.0.0/16, ips: [10.6.0.10]}`)
			s.addField(t, "spidermultusconfigs", "spec.macvlan.promiscuous", `{type: boolean, default: true}`)
			s.create(t, "SpiderMultusConfig", `metadata: {namespace: default, name: lan}, spec: {cniType: macvlan, macvlan: {master: [a], promiscuous: false}}`)
			s.addField(t, "spidersubnets", "spec.zones", `{type: array, items: {type: string}}`)
			s.create(t, "SpiderSubnet", `metadata: {name: lan}, spec: {subnet: 10.9.0.0/16, ips: [10.9.0.9], zones: [a]}`)
			s.addField(t, "spiderreservedips", "notes", `{type: string}`)
			s.create(t, "SpiderReservedIP", `metadata: {name: printer}, spec: {ips: [10.6.0.8]}, notes: hall`)
			s.addField(t, "spidercoordinators", "spec.hostRPFilter", `{type: integer}`)
			s.create(t, "SpiderCoordinator", `metadata: {name: default}, spec: {podCIDRType: none, hostRPFilter: 2}`)
			s.addField(t, "spiderendpoints", "status.current.ips[].port", `{type: string}`)
			s.create(t, "SpiderEndpoint", `metadata: {namespace: default, name: db-0}, status: {ownerControllerType: StatefulSet, ownerControllerName: db,
				current: {node: a, uid: u, ips: [{interface: eth0, port: p}]}}`)
			lost := []string{
				"SpiderCoordinator default spec.hostRPFilter", "SpiderEndpoint default/db-0 status.current.ips[0].port",
				"SpiderIPPool lan spec.routes[1].metric", "SpiderIPPool lan status.ledger", "SpiderMultusConfig default/lan spec.macvlan.promiscuous",
				"SpiderReservedIP printer notes", "SpiderSubnet lan spec.zones",
			}
			as := func(result string) (lines []string) {
				for _, field := range lost {
					lines = append(lines, result+": "+field)
				}
				return lines
			}

			fields, generations := s.storedFields(t), s.generations(t)
			for _, o := range []takeover.Options{{DryRun: true}, {DryRun: true, DropUnknownFields: true}, {}} {
				code, findings := s.takeOver(t, o)
				equal(t, takeover.ExitActionNeeded, code)
				equal(t, as("needed"), aboutObjects(findings))
				if text := fmt.Sprint(findings); !strings.Contains(text, `value {"a":{"b":"c"}} would be lost`) || !strings.Contains(text, "1 of 2, with their addresses") {
					t.Errorf("the findings lack a value, or say that all pools stay: %s", text)
				}
				equal(t, generations, s.generations(t))
			}

			code, findings := s.takeOver(t, takeover.Options{DropUnknownFields: true})
			equal(t, takeover.ExitReady, code)
			equal(t, as("done"), aboutObjects(findings))
			pruned := slices.Concat(lost, []string{"SpiderIPPool lan status.ledger.a", "SpiderIPPool lan status.ledger.a.b", "SpiderSubnet lan spec.zones[0]"})
			slices.Sort(pruned)
			apitest.Eventually(t, func() string {
				left := s.storedFields(t)
				if gone := slices.DeleteFunc(slices.Sorted(maps.Keys(fields)), func(f string) bool { return left[f] }); !slices.Equal(gone, pruned) {
					return fmt.Sprintf("the API server has pruned %q, want %q", gone, pruned)
				}
				return ""
			})
		})
	}
}

func TestUnknownFieldsWithTheirDefaultsAreNamedAndStopNothing(t *testing.T) {
	s := emptySpiderpool(t)
	s.definitions(t)
	s.addField(t, "spiderippools", "spec.vlan", `{type: integer, default: 0}`)
	s.addField(t, "spiderippools", "spec.tuning", `{type: object, default: {}, properties: {fast: {type: boolean, default: true}}}`)
	s.create(t, "SpiderIPPool", `metadata: {name: a}, spec: {subnet: 10.6.0.0/16, ips: [10.6.0.9], vlan: 0, tuning: {}}`)
	s.create(t, "SpiderIPPool", `metadata: {name: b}, spec: {subnet: 10.6.0.0/16, ips: [10.6.0.10]}`)
	code, findings := s.takeOver(t, takeover.Options{})
	equal(t, takeover.ExitReady, code)
	equal(t, []string{"differs: SpiderIPPools spec.tuning", "differs: SpiderIPPools spec.vlan"}, aboutObjects(findings))
}

func TestNetworkWithItsIPAMTurnedOffSurvivesATakeover(t *testing.T) {
	s := emptySpiderpool(t)
	s.definitions(t)
	const logs = `logOptions: {logLevel: debug, logFilePath: /var/log/a, logFileMaxSize: 1, logFileMaxAge: 0, logFileMaxCount: 2}`
	s.create(t, "SpiderMultusConfig", `metadata: {namespace: default, name: l2}, spec: {cniType: macvlan, macvlan: {master: [a]}, ipam: {enabled: false, `+logs+`}, coordinator: {`+logs+`}}`)
	s.create(t, "SpiderCoordinator", `metadata: {name: default}, spec: {podCIDRType: none, `+logs+`}`)
	fields := s.storedFields(t)
	code, findings := s.takeOver(t, takeover.Options{})
	equal(t, takeover.ExitReady, code)
	equal(t, []string{
		"differs: SpiderCoordinator default spec.logOptions",
		"differs: SpiderMultusConfig default/l2 spec.coordinator.logOptions", "differs: SpiderMultusConfig default/l2 spec.ipam.logOptions",
	}, aboutObjects(findings))
	equal(t, fields, s.storedFields(t))
}

func TestTakeoverStopsForWhatNoFlagCanDrop(t *testing.T) {
	for want, prepare := range map[string]func(*testing.T, *spiderpool){
		"SpiderIPPool vpc metadata.annotations[ipam.spidernet.io/iaas-provider]": func(t *testing.T, s *spiderpool) {
			s.create(t, "SpiderIPPool", `metadata: {name: vpc, annotations: {ipam.spidernet.io/iaas-provider: a}, labels: {ipam.spidernet.io/iaas-provider: a}}, spec: {subnet: 10.6.0.0/16, ips: [10.6.0.9]}`)
		},
		"SpiderMultusConfig default/vpc spec.cniType": func(t *testing.T, s *spiderpool) {
			s.addField(t, "spidermultusconfigs", "spec.cniType", `{type: string}`)
			s.create(t, "SpiderMultusConfig", `metadata: {namespace: default, name: vpc}, spec: {cniType: eni-vlan}`)
		},
		"CustomResourceDefinition spiderreservedips.spiderpool.spidernet.io status.storedVersions": func(t *testing.T, s *spiderpool) {
			s.patchDefinition(t, "spiderreservedips", `{op: replace, path: /spec/versions/0/storage, value: false},
				{op: add, path: /spec/versions/-, value: {name: v3, served: true, storage: true, schema: {openAPIV3Schema: {type: object}}}}`)
			t.Cleanup(func() { s.run(t, "kubectl delete crd spiderreservedips.spiderpool.spidernet.io") })
		},
		"CustomResourceDefinition spiderreservedips.spiderpool.spidernet.io spec.versions": func(t *testing.T, s *spiderpool) {
			s.patchDefinition(t, "spiderreservedips", `{op: replace, path: /spec/versions/0/served, value: false}`)
			t.Cleanup(func() { s.run(t, "kubectl delete crd spiderreservedips.spiderpool.spidernet.io") })
		},
	} {
		t.Run(strings.Fields(want)[2], func(t *testing.T) {
			s := emptySpiderpool(t)
			s.definitions(t)
			prepare(t, s)
			generations := s.generations(t)
			code, findings := s.takeOver(t, takeover.Options{DropUnknownFields: true})
			equal(t, takeover.ExitActionNeeded, code)
			equal(t, []string{"unsupported: " + want}, aboutObjects(findings))
			equal(t, generations, s.generations(t))
		})
	}
}

func TestUnknownKindsAndValuesAreNamed(t *testing.T) {
	s := emptySpiderpool(t)
	s.addField(t, "spidercoordinators", "spec.podCIDRType", `{type: string}`)
	s.create(t, "SpiderCoordinator", `metadata: {name: default}, spec: {podCIDRType: flannel}`)
	s.run(t, `echo '{apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, metadata: {name: spiderwebs.spiderpool.spidernet.io},
  spec: {group: spiderpool.spidernet.io, scope: Cluster, names: {kind: SpiderWeb, plural: spiderwebs},
    versions: [{name: v2beta1, served: true, storage: true, schema: {openAPIV3Schema: {type: object}}}]}}' | sed '1i ---' | kubectl create -f -`)
	s.create(t, "SpiderWeb", `metadata: {name: one}`)
	_, findings := s.takeOver(t, takeover.Options{DryRun: true})
	equal(t, []string{"unsupported: SpiderCoordinator default spec.podCIDRType", "unsupported: SpiderWeb one -"}, aboutObjects(findings))
}

func TestReturnToSpiderpoolNamesTheFieldsThatOnlyHoldfastHas(t *testing.T) {
	var c takeover.ClusterSnapshot
	err := yaml.UnmarshalStrict([]byte(`
Pools:
- {metadata: {name: rail}, spec: {subnet: 10.6.0.0/16, perNode: {}}}
- {metadata: {name: six}, spec: {subnet: "fd00:6::/64", gateway: "fe80::1", routes: [{dst: "fd00:7::/64", gw: "fe80::2"}]}}
Networks:
- {metadata: {namespace: a, name: vm}, spec: {bridge: {name: br0}, allowPersistentIPs: true, ipam: {enabled: true}}}
- {metadata: {namespace: a, name: ovs}, spec: {ovs: {bridge: a, local: true}, singlePlugin: true, ipam: {enabled: false}}}
Endpoints:
- metadata: {namespace: a, name: db-0, finalizers: [`+v2beta1.Finalizer+`]}
  spec: {requested: {ownerKind: StatefulSet, ips: [{interface: eth0, ipv4: 10.7.0.1/16}]}}
`), &c)
	if err != nil {
		t.Fatal(err)
	}
	equal(t, []string{
		"differs: SpiderEndpoint a/db-0 spec", "differs: SpiderMultusConfig a/ovs spec.ipam.enabled", "differs: SpiderMultusConfig a/ovs spec.ovs.local",
		"differs: SpiderMultusConfig a/vm spec.allowPersistentIPs", "unsupported: SpiderIPPool rail spec.perNode",
		"unsupported: SpiderIPPool six spec.gateway", "unsupported: SpiderIPPool six spec.routes",
		"unsupported: SpiderMultusConfig a/ovs spec.singlePlugin", "unsupported: SpiderMultusConfig a/vm spec.bridge",
	}, short(takeover.ReviewReturnToSpiderpool(&c)))
}
