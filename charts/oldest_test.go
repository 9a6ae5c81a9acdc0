package charts_test

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"cel.dev/cel-go/cel"
	"cel.dev/cel-go/common/ast"
	"cel.dev/cel-go/common/operators"
	"cel.dev/cel-go/common/types"
	"k8s.io/apimachinery/pkg/util/version"
	"k8s.io/apimachinery/pkg/util/yaml"
	"k8s.io/apiserver/pkg/cel/environment"
)

// oldestMinorVersion returns the minor version of the oldest Kubernetes that Chart.yaml allows.
func oldestMinorVersion(t *testing.T) uint {
	t.Helper()
	text, err := os.ReadFile("holdfast/Chart.yaml")
	if err != nil {
		t.Fatal(err)
	}
	match := regexp.MustCompile(`kubeVersion: ">=1\.(\d+)\.`).FindSubmatch(text)
	if match == nil {
		t.Fatal("Chart.yaml names no oldest Kubernetes")
	}
	minor, err := strconv.ParseUint(string(match[1]), 10, 32)
	if err != nil {
		t.Fatal(err)
	}
	return uint(minor)
}

// findExpressions returns the CEL of all policies, webhooks and CRDs in a manifest.
func findExpressions(t *testing.T, manifest []byte) (found []string) {
	t.Helper()
	var walk func(value any)
	walk = func(value any) {
		switch value := value.(type) {
		case map[string]any:
			for name, field := range value {
				isExpression := name == "expression" || name == "messageExpression" || name == "rule"
				if text, ok := field.(string); ok && isExpression {
					found = append(found, text)
				}
				walk(field)
			}
		case []any:
			for _, item := range value {
				walk(item)
			}
		}
	}
	for decoder := yaml.NewYAMLOrJSONDecoder(bytes.NewReader(manifest), 1<<20); ; {
		var document any
		if err := decoder.Decode(&document); errors.Is(err, io.EOF) {
			return found
		} else if err != nil {
			t.Fatal(err)
		}
		walk(document)
	}
}

// checkExpression returns why an API server with this environment refuses an expression, or nil.
func checkExpression(env *cel.Env, expression string) (refusal error) {
	checked, issues := env.Compile(expression)
	for _, issue := range issues.Errors() {
		// A policy's variables have no types here, so a list of them seems mixed. Package policytest checks the types.
		if !strings.HasPrefix(issue.Message, "expected type") {
			return issues.Err()
		}
	}
	if issues.Err() != nil {
		return nil
	}
	ast.PreOrderVisit(checked.NativeRep().Expr(), ast.NewExprVisitor(func(e ast.Expr) {
		call := e.AsCall()
		if call.FunctionName() == "containsCIDR" {
			refusal = errors.New("containsCIDR of 1.31 is true only for networks with the same first address: use containsIP")
		}
		if call.FunctionName() != operators.Equals && call.FunctionName() != operators.NotEquals {
			return
		}
		if compared := checked.NativeRep().GetType(call.Args()[0].ID()); compared.Kind() == types.OpaqueKind && compared.TypeName() != "optional_type" {
			refusal = fmt.Errorf("the API server of 1.31 estimates no limit for the cost of comparing two %s: compare their strings", compared)
		}
	}))
	return refusal
}

// An API server accepts in a new expression only what its predecessor understands too.
func TestOldestKubernetesAcceptsEachExpression(t *testing.T) {
	t.Parallel()
	minor := oldestMinorVersion(t)
	var variables []cel.EnvOption
	for _, name := range []string{"self", "oldSelf", "object", "oldObject", "params", "namespaceObject", "request", "variables"} {
		variables = append(variables, cel.Variable(name, cel.DynType))
	}
	env, err := environment.MustBaseEnvSet(version.MajorMinor(1, minor-1)).NewExpressionsEnv().Extend(variables...)
	if err != nil {
		t.Fatal(err)
	}
	for _, refused := range []string{"self.all(k, v, k == v)", "cidr(self) == cidr(self).masked()", "cidr(self).containsCIDR(oldSelf)"} {
		if checkExpression(env, refused) == nil {
			t.Errorf("the check accepts %s", refused)
		}
	}
	manifest, err := openChart(t).template(t, "--include-crds", fmt.Sprintf("--kube-version=1.%d.0", minor),
		thickMultus, "spiderpoolController.podResourceInject.enabled=true")
	if err != nil {
		t.Fatal(err)
	}
	expressions := findExpressions(t, manifest)
	if len(expressions) < 100 {
		t.Errorf("the chart has only %d expressions", len(expressions))
	}
	for _, expression := range expressions {
		if err := checkExpression(env, expression); err != nil {
			t.Errorf("%s: %v", expression, err)
		}
	}
}
