package bounded_test

import (
	"go/ast"
	"go/format"
	"go/parser"
	"go/token"
	"go/types"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"

	"github.com/holdfast-ipam/holdfast/internal/base/bounded"
	"github.com/holdfast-ipam/holdfast/internal/feature/placement/affinity"
	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
)

const root, module = "../../../", "github.com/holdfast-ipam/holdfast/"

// programFiles returns the files of the agent and of the controller, except those of the CNI plugins and of this package.
func programFiles(t *testing.T) map[string]*ast.File {
	files, dirs := map[string]*ast.File{}, []string{"cmd/holdfast-agent", "cmd/holdfast-controller"}
	for i := 0; i < len(dirs); i++ {
		paths, _ := filepath.Glob(root + dirs[i] + "/*.go")
		for _, path := range paths {
			if strings.HasSuffix(path, "_test.go") {
				continue
			}
			file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
			if err != nil {
				t.Fatal(err)
			}
			files[strings.TrimPrefix(path, root)] = file
			for _, imported := range file.Imports {
				dir, isOurs := strings.CutPrefix(strings.Trim(imported.Path.Value, `"`), module)
				if isOurs && !slices.Contains(dirs, dir) && !strings.HasPrefix(dir, "cni") && dir != "internal/base/bounded" {
					dirs = append(dirs, dir)
				}
			}
		}
	}
	return files
}

// compareCalls fails unless the files with a selected call are exactly those that are listed. A call is selected if
// its function matches a pattern, unless its whole text matches the exemption. A file is listed once for each call.
func compareCalls(t *testing.T, advice string, listed []string, function, exemption string) {
	t.Helper()
	selected, exempt := regexp.MustCompile(function), regexp.MustCompile(exemption)
	for path, file := range programFiles(t) {
		for node := range ast.Preorder(file) {
			if call, ok := node.(*ast.CallExpr); !ok || !selected.MatchString(types.ExprString(call.Fun)) {
				continue
			}
			var text strings.Builder
			if err := format.Node(&text, token.NewFileSet(), node); err != nil {
				t.Fatal(err)
			}
			if exempt.MatchString(text.String()) {
				continue
			}
			if i := slices.Index(listed, path); i >= 0 {
				listed = slices.Delete(listed, i, i+1)
			} else {
				t.Errorf("%s: %.100q: %s", path, &text, advice)
			}
		}
	}
	if len(listed) > 0 {
		t.Errorf("these exceptions are not needed: %v", listed)
	}
}

func TestNoTextOfATenantIsDecodedWithoutLimits(t *testing.T) {
	compareCalls(t, "decode it by package bounded, or list the file with the reason", []string{
		// Only Holdfast's programs write these.
		"agent/inspect/history.go", "agent/inspect/inspect.go", "agent/internal/history/file.go", "agent/internal/history/file.go",
		"agent/journal/record.go", "internal/network/nodenet/socket.go", "internal/network/nodenet/socket.go", "crds/spiderpool/v2beta1/allocations.go",
		"internal/kube/cluster/detail.go", "internal/kube/restore/connection.go", "internal/kube/restore/record.go",
		"internal/feature/netpolicy/onnode/attachments.go",
		// The plugin runs once for each pod, and all other callers have decoded the text within the limits.
		"internal/ipam/ipamkeys/keys.go",
		// Only administrators write these.
		"internal/kube/daemon/config.go", "internal/feature/renumber/request.go", "internal/kube/cluster/ipamclaim.go",
		"internal/controller/clustercidr/sources.go", "internal/controller/clustercidr/sources.go", "internal/controller/clustercidr/sources.go",
		"internal/controller/poolstatus/deletion.go", "internal/feature/subnets/membership.go",
		"internal/kube/ownership/crd.go",
		// Only the commands of administrators describe CNI configurations, each of a file or an object of a limited size.
		"internal/diagnose/nodeinfo/cnifile.go",
		// These are requests whose bodies are limited.
		"agent/server.go", "internal/feature/rails/onnode/onnode.go", "internal/controller/admission/handler.go",
		// These decode an answer of the API server into strings, in the place of client-go.
		"internal/feature/machines/machines.go", "internal/kube/ipamclaim/types.go", "internal/kube/workloads/workloads.go",
		"internal/kube/workloads/workloads.go", "internal/kube/workloads/workloads.go", "internal/kube/workloads/workloads.go",
		// These patterns have passed checkPoolNames.
		"internal/ipam/selection/pattern.go", "internal/ipam/selection/pattern.go", "internal/ipam/selection/named.go",
	}, `^(\w+\.(Unmarshal|UnmarshalStrict|New\w*Decoder|\w*ToJSON\w*)|\w*path\.Match|regexp\.(Compile|Match)\w*|dynamic\.New\w*)$`, `^$`)
}

// The client of a kind without a namespace takes no argument.
func TestNoObjectsOfATenantAreListedWithoutLimits(t *testing.T) {
	compareCalls(t, "list them by bounded.List, or list the file with the reason", []string{
		// These serve an informer, which calls them through bounded.List.
		"internal/feature/netpolicy/pods.go", "internal/feature/machines/ipamclaims/crd.go",
		// These select one object by its name.
		"internal/controller/admission/facts.go", "internal/controller/admission/facts.go",
		// No tenant writes SpiderEndpoints, or pods in these namespaces.
		"internal/kube/cluster/endpoint.go", "internal/kube/cluster/endpoint.go", "internal/manager/newnodes.go", "internal/controller/clustercidr/sources.go",
	}, `\.List$`, `^(bounded|sets)\.|\(\)\.List\(|\.List\(\)$|Limit: 1\b`)
}

func TestNoObjectOfATenantIsCachedWhole(t *testing.T) {
	compareCalls(t, "cache a decoded or slim form, or list the file with the reason", []string{
		// These are in Holdfast's own namespace.
		"internal/controller/admission/serve.go", "internal/kube/restore/watch.go",
		// These make all other caches.
		"internal/kube/watch/watch.go", "internal/kube/watch/feed.go",
	}, `^(watch\.New|cache\.New\w*(SharedIndexInformer|SharedInformer|InformerWithOptions|Reflector\w*))$`, `^[^,]*\(\),|Slim:`)
}

func TestEachParserHasAFuzzTarget(t *testing.T) {
	targets := map[string]string{
		"internal/kube/identity/retention.go": "FuzzRetention", "internal/kube/helmedits/edits.go": "FuzzPendingEdits", "internal/feature/placement/job.go": "FuzzDecoding",
		"internal/ipam/selection/annotation.go": "FuzzPod", "internal/ipam/selection/network.go": "FuzzPod", "internal/ipam/selection/static.go": "FuzzPod",
		"internal/feature/placement/affinity/pod.go": "FuzzPod", "internal/kube/application/request.go": "FuzzPod", "internal/kube/cluster/reported.go": "FuzzNetworkStatus",
		"internal/ipam/selection/syntax.go": "FuzzPod", "internal/ipam/selection/mac.go": "FuzzPod", "internal/ipam/selection/listed.go": "FuzzPod",
		"internal/ipam/forecast/network.go":    "FuzzNetworkConfiguration",
		"internal/controller/multus/render.go": "FuzzNetworkConfiguration",
		"internal/kube/identity/members.go":    "FuzzObject", "internal/feature/machines/kubevirt/kubevirt.go": "FuzzObject",
		"internal/kube/ipamclaim/types.go": "FuzzObject", "internal/kube/workloads/workloads.go": "FuzzObject",
		"internal/feature/netpolicy/admission.go":  "FuzzPolicyAndNetwork",
		"internal/controller/admission/handler.go": "FuzzHandler", "internal/controller/admission/edits.go": "FuzzHandler",
		"internal/controller/admission/spelling.go": "FuzzSpelling",
		"internal/controller/admission/shape.go":    "FuzzHandler", "internal/controller/admission/leaving.go": "FuzzDecoding",
	}
	existing, err := exec.CommandContext(t.Context(), root+"tools/fuzz", "--list").Output()
	if err != nil {
		t.Fatal(err)
	}
	decodes := regexp.MustCompile(`bounded\.(JSON|YAML|Evidence|Object|Untyped|NewFields)\(`)
	for path := range programFiles(t) {
		text, err := os.ReadFile(root + path)
		if hasTarget := strings.Contains(string(existing), "\t"+targets[path]+"\n"); err != nil || decodes.Match(text) != hasTarget {
			t.Errorf("%s decodes: %t, and its fuzz target is %q (%v): write one, and list it here", path, !hasTarget, targets[path], err)
		}
	}
}

// A key that the slim form lacks would be missing only from the pods in a cache.
func TestSlimPodHasEachKeyThatTheCodeOfPodsNames(t *testing.T) {
	ofOtherKinds := []string{
		identity.RetentionAnnotation, identity.RetainedAfterAnnotation, identity.RetainedSinceAnnotation, affinity.AddedAnnotation,
		selection.NamespaceIPv4Annotation, selection.NamespaceIPv6Annotation, "holdfast.dev/retained-orphan",
	}
	readsPods := regexp.MustCompile(`^(agent/internal/(node|endpoints)|internal/(agent|kube/identity|ipam/(selection|holder)|feature/(\w+/onnode|placement/affinity)|controller/fence))/`)
	isKey, keys := regexp.MustCompile(`^"[a-z0-9.-]+\.(io|dev)/[\w.-]+"$`), map[string]string{}
	for path, file := range programFiles(t) {
		ast.Inspect(file, func(node ast.Node) bool {
			if literal, ok := node.(*ast.BasicLit); ok && readsPods.MatchString(path) && isKey.MatchString(literal.Value) {
				keys[strings.Trim(literal.Value, `"`)] = path
			}
			_, isImport := node.(*ast.ImportSpec)
			return !isImport
		})
	}
	pod := &corev1.Pod{Annotations: keys}
	if bounded.SlimPod(pod); len(pod.Annotations) == 0 {
		t.Fatal("the code names no key")
	}
	for key, path := range keys {
		if pod.Annotations[key] == "" && !slices.Contains(ofOtherKinds, key) {
			t.Errorf("%s names %s: add it to podKeys, or list it here if no cached pod needs it", path, key)
		}
	}
}
