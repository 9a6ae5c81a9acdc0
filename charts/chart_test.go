package charts_test

import (
	"bytes"
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
)

// TestChart has all claims as subtests, so that they share the output of helm.
func TestChart(t *testing.T) {
	t.Parallel()
	c := openChart(t)
	claim(t, "a strict lint finds nothing", func(t *testing.T) {
		if said, err := exec.CommandContext(t.Context(), c.helm, "lint", "--strict", c.dir).CombinedOutput(); err != nil {
			t.Errorf("helm lint --strict: %v\n%s", err, said)
		}
	})
	claim(t, "agent", func(t *testing.T) { agentClaims(t, c) })
	claim(t, "controller", func(t *testing.T) { controllerClaims(t, c) })
	claim(t, "webhook", func(t *testing.T) { webhookClaims(t, c) })
	claim(t, "Multus", func(t *testing.T) { multusClaims(t, c) })
	claim(t, "CNI", func(t *testing.T) { cniClaims(t, c) })
	claim(t, "resources", func(t *testing.T) { resourceClaims(t, c) })
	claim(t, "upgrades", func(t *testing.T) { upgradeClaims(t, c) })
	claim(t, "Argo CD", func(t *testing.T) { argoClaims(t, c) })
	claim(t, "Flux", func(t *testing.T) { fluxClaims(t, c) })
	claim(t, "flow control", func(t *testing.T) { flowClaims(t, c) })
	claim(t, "privileges", func(t *testing.T) { privilegeClaims(t, c) })
	claim(t, "platforms", func(t *testing.T) { platformClaims(t, c) })
	claim(t, "values", func(t *testing.T) { valueClaims(t, c) })
	claim(t, "subnets", func(t *testing.T) { subnetClaims(t, c) })
	claim(t, "refusals", func(t *testing.T) { refusalClaims(t, c) })
}

// claim runs a subtest in parallel with the others.
func claim(t *testing.T, name string, test func(*testing.T)) {
	t.Helper()
	t.Run(name, func(t *testing.T) {
		t.Parallel()
		test(t)
	})
}

// Claims about several subjects use these values.
const (
	poolV4 = "clusterDefaultPool.installIPv4IPPool=true,clusterDefaultPool.ipv4Subnet=10.6.0.0/16," +
		"clusterDefaultPool.ipv4Gateway=10.6.0.1,clusterDefaultPool.ipv4IPRanges={10.6.168.1-10.6.168.100}"
	poolV6 = "clusterDefaultPool.installIPv6IPPool=true,clusterDefaultPool.ipv6Subnet=fd00:10:6::/64," +
		"clusterDefaultPool.ipv6Gateway=fd00:10:6::1,clusterDefaultPool.ipv6IPRanges={fd00:10:6::100-fd00:10:6::1ff}"
	trustedNodes = "spiderpoolController.nodeSelector.trusted=yes"
	ownCNI       = "cni.install=true"
	noMultus     = "multus.multusCNI.install=false"
	thickMultus  = "multus.multusCNI.type=thick"
	namedNetwork = "multus.multusCNI.defaultCniCRName=underlay"
)

// A chart runs helm on a copy of the folder holdfast.
type chart struct {
	helm, dir string
	// renderings maps the arguments of helm to a function that runs it once.
	renderings sync.Map
}

func openChart(t *testing.T) *chart {
	t.Helper()
	if testing.Short() {
		t.Skip("it runs helm, which short mode leaves out")
	}
	bin := os.Getenv("HOLDFAST_KUBE_BIN")
	if bin == "" {
		bin = filepath.Join("..", "build", "bin")
	}
	c := &chart{helm: filepath.Join(bin, "helm"), dir: filepath.Join(t.TempDir(), "holdfast")}
	c.helm = cmp.Or(os.Getenv("HOLDFAST_HELM"), c.helm)
	if _, err := os.Stat(c.helm); err != nil {
		t.Fatalf("no helm: run `make \"$PWD/build/bin/helm\"` at the top of the checkout, or set HOLDFAST_KUBE_BIN to a folder that has it: %v", err)
	}
	// Go's test cache knows only the files that this process opens, and not those that helm does.
	if err := os.CopyFS(c.dir, os.DirFS("holdfast")); err != nil {
		t.Fatal(err)
	}
	return c
}

// template returns the output of `helm template`, or an error with its message. Each of the
// values is an argument of --set, or a flag of helm if it begins with two dashes.
func (c *chart) template(t *testing.T, values ...string) ([]byte, error) {
	// The version of Kubernetes only has to be new enough, because helm asks no cluster.
	args := []string{"template", "holdfast", c.dir, "--namespace=kube-system", "--kube-version=1.37.0"}
	for _, value := range values {
		if !strings.HasPrefix(value, "--") {
			value = "--set=" + value
		}
		args = append(args, value)
	}
	var said bytes.Buffer
	helm := exec.CommandContext(t.Context(), c.helm, args...)
	helm.Stderr = &said
	manifest, err := helm.Output()
	if err != nil {
		return nil, fmt.Errorf("%w: %s", err, &said)
	}
	return manifest, nil
}

// render returns the objects for these values. Claims share them, and must not change them.
func (c *chart) render(t *testing.T, values ...string) release {
	t.Helper()
	once, _ := c.renderings.LoadOrStore(strings.Join(values, "\n"), sync.OnceValues(func() (release, error) {
		manifest, err := c.template(t, values...)
		if err != nil {
			return nil, err
		}
		return parseRelease(manifest)
	}))
	r, err := once.(func() (release, error))()
	if err != nil {
		t.Fatalf("helm template %q: %v", values, err)
	}
	return r
}
