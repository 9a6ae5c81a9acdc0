package main

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/watch"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
)

// The chart makes these objects with editableValues.
const (
	chartPool        = "spiderippool/default-v4-ippool"
	chartCoordinator = "spidercoordinator/default"
	chartNetwork     = "spidermultusconfig/lan"

	editableValues = "--set=clusterDefaultPool.installIPv4IPPool=true,clusterDefaultPool.ipv4Subnet=10.6.0.0/16," +
		"clusterDefaultPool.ipv4Gateway=10.6.0.1,clusterDefaultPool.ipv4IPRanges={10.6.1.1-10.6.1.9},multus.multusCNI.defaultCniCRName=lan," +
		"multus.multusCNI.defaultCniSpec.cniType=macvlan,multus.multusCNI.defaultCniSpec.macvlan.master={ens192}"
)

// newClusterForOtherHelm skips the test unless another Helm is named. With Helm 3, the tests show that Helm 4
// is held to the same results.
func newClusterForOtherHelm(t *testing.T) *helmCluster {
	t.Helper()
	if os.Getenv("HOLDFAST_HELM") == "" {
		t.Skip("HOLDFAST_HELM names no Helm: `make neighbours` runs this test with the oldest and the newest")
	}
	c := newHelmCluster(t)
	c.buildJobs(t)
	return c
}

func (c *helmCluster) patch(t *testing.T, object, patch string) {
	t.Helper()
	c.run(t, c.kubectl, "patch", object, "--type=merge", "--patch="+patch)
}

func (c *helmCluster) upgrade(t *testing.T, args ...string) (notes string) {
	t.Helper()
	return c.run(t, c.helm, append([]string{"upgrade", "holdfast", "./holdfast", "--reset-then-reuse-values"}, args...)...)
}

// hasFields compares the fields of the chart's objects that the tests edit.
func (c *helmCluster) hasFields(t *testing.T, after, want string) {
	t.Helper()
	fields := "{.spec.ips[*]} {.spec.gateway} {.spec.vethMTU} {.spec.hijackCIDR[*]} {.spec.macvlan.master[*]} {.spec.ipvlan.master[*]} " +
		`{.metadata.annotations.holdfast\.dev/pending-edits}`
	got := c.run(t, c.kubectl, "get", chartPool, chartCoordinator, chartNetwork, "--output=jsonpath={range .items[*]}"+fields+" {end}")
	if got = strings.Join(strings.Fields(got), " "); got != want {
		t.Fatalf("after %s, the objects have\n%s, want\n%s", after, got, want)
	}
}

// edit changes a list and a number, removes a field, and changes a nested field.
func (c *helmCluster) edit(t *testing.T) (fields string) {
	t.Helper()
	c.patch(t, chartPool, `{"spec":{"ips":["10.6.1.1-10.6.1.99"]}}`)
	c.patch(t, chartCoordinator, `{"spec":{"vethMTU":9000,"hijackCIDR":null}}`)
	c.patch(t, chartNetwork, `{"spec":{"macvlan":{"master":["bond0"]}}}`)
	return "10.6.1.1-10.6.1.99 10.6.0.1 9000 bond0"
}

func TestHelmKeepsEditsAndAppliesChangedValues(t *testing.T) {
	c := newClusterForOtherHelm(t)
	c.run(t, c.helm, "install", "holdfast", "./holdfast", editableValues, "--set=spiderpoolController.podResourceInject.enabled=true")
	edited := c.edit(t)
	// The upgrade also removes two webhooks, to which the certificate's job has added a field.
	c.upgrade(t, "--no-hooks", "--set=spiderpoolController.podResourceInject.enabled=false")
	c.hasFields(t, "an upgrade", edited)
	c.run(t, c.helm, "rollback", "holdfast", "1")
	c.hasFields(t, "a rollback", edited)

	c.upgrade(t, "--set=clusterDefaultPool.ipv4Gateway=10.6.0.254,coordinator.vethMTU=1400")
	c.hasFields(t, "an upgrade with other values", "10.6.1.1-10.6.1.99 10.6.0.254 1400 bond0")
	c.patch(t, chartPool, `{"spec":{"ips":["10.6.1.1-10.6.1.200"],"gateway":"10.6.0.253"}}`)
	c.run(t, c.helm, "rollback", "holdfast")
	c.hasFields(t, "a rollback of the values", "10.6.1.1-10.6.1.200 10.6.0.1 1500 bond0")

	c.patch(t, chartPool, `{"spec":{"gateway":"10.6.0.252"}}`)
	c.upgrade(t, "--set=clusterDefaultPool.ipv4Gateway=", `--set-json=multus.multusCNI.defaultCniSpec={"cniType":"ipvlan","ipvlan":{"master":["ens224"]},"macvlan":null}`)
	c.hasFields(t, "an upgrade that removes edited fields", "10.6.1.1-10.6.1.200 1500 ens224")
}

// Validation refuses a pool that loses addresses in use, and agents would assign addresses that it has lost.
func TestHelmRollbackNeverStoresOlderAddressesWhileTheWebhookAnswers(t *testing.T) {
	c := newClusterForOtherHelm(t)
	c.serveWebhook(t)
	c.run(t, c.helm, "install", "holdfast", "./holdfast", editableValues)
	c.upgrade(t)
	edited := c.edit(t)
	pools := apitest.Must[watch.Interface](t)(c.kinds.IPPools().Watch(t.Context(), metav1.ListOptions{}))
	defer pools.Stop()
	c.run(t, c.helm, "rollback", "holdfast")
	c.hasFields(t, "a rollback", edited)
	c.run(t, c.kubectl, "delete", chartPool)
	for event := range pools.ResultChan() {
		if ips := event.Object.(*v2beta1.SpiderIPPool).Spec.IPs; !slices.Equal(ips, []string{"10.6.1.1-10.6.1.99"}) {
			t.Errorf("the pool was stored with %v", ips)
		}
		if event.Type == watch.Deleted {
			return
		}
	}
}

// The controller takes a deletion back by creating a copy, and then manages all of the pool's fields.
func TestHelmUpgradesAPoolThatWasCreatedAgain(t *testing.T) {
	c := newClusterForOtherHelm(t)
	c.run(t, c.helm, "install", "holdfast", "./holdfast", editableValues)
	edited := c.edit(t)
	pool := apitest.Must[*v2beta1.SpiderIPPool](t)(c.kinds.IPPools().Get(t.Context(), "default-v4-ippool", metav1.GetOptions{}))
	c.run(t, c.kubectl, "delete", chartPool)
	pool.ObjectMeta = metav1.ObjectMeta{Name: pool.Name, Labels: pool.Labels, Annotations: pool.Annotations}
	pool.Labels["helm.sh/chart"] = "holdfast-0.0.1"
	apitest.Must[*v2beta1.SpiderIPPool](t)(c.kinds.IPPools().Create(t.Context(), pool, metav1.CreateOptions{FieldManager: "holdfast-controller"}))
	c.upgrade(t, "--set=clusterDefaultPool.ipv4Gateway=10.6.0.254")
	c.hasFields(t, "an upgrade", strings.Replace(edited, "10.6.0.1", "10.6.0.254", 1))
}

func TestHelmUpgradesAReleaseOfHelm3WithItsEdits(t *testing.T) {
	c := newClusterForOtherHelm(t)
	c.run(t, c.helm3, "install", "holdfast", "./holdfast", editableValues)
	edited := c.edit(t)
	c.upgrade(t)
	c.hasFields(t, "an upgrade", edited)
	c.run(t, c.helm, "rollback", "holdfast")
	c.hasFields(t, "a rollback", edited)
	if strings.HasPrefix(c.run(t, c.helm, "version", "--short"), "v3.") {
		return
	}
	c.upgrade(t, "--server-side=true", "--set=coordinator.vethMTU=1400")
	c.hasFields(t, "the switch to server-side apply", strings.Replace(edited, "9000", "1400", 1))
}

func TestHelmUpgradesTheLastReleaseWithItsEdits(t *testing.T) {
	c := newClusterForOtherHelm(t)
	c.unpackLastRelease(t)
	c.run(t, c.helm, "install", "holdfast", "./charts/holdfast", editableValues, "--set=clusterDefaultPool.ipv4SubnetName=lan")
	c.patch(t, chartPool, `{"spec":{"ips":["10.6.1.1-10.6.1.99"]}}`)
	c.upgrade(t, "--set=clusterDefaultPool.ipv4Gateway=10.6.0.254")
	c.hasFields(t, "an upgrade", "10.6.1.1-10.6.1.99 10.6.0.254 1500 169.254.0.0/16 ens192")
}

func TestHelmInstallsOverTheCRDsOfAnotherRelease(t *testing.T) {
	c := newClusterForOtherHelm(t)
	c.unpackLastRelease(t)
	c.run(t, c.kubectl, "create", "--filename=charts/holdfast/crds")
	c.run(t, c.helm, "install", "holdfast", "./holdfast", editableValues, "--skip-crds")
	c.run(t, c.kubectl, "diff", "--server-side", "--filename=holdfast/crds")
	edited := c.edit(t)
	c.run(t, c.helm, "uninstall", "holdfast")

	// What this release has left needs no flag, although the next release has another schema.
	file := filepath.Join(c.dir, "holdfast", "crds", "spiderpool.spidernet.io_spiderippools.yaml")
	later := strings.Replace(string(apitest.Must[[]byte](t)(os.ReadFile(file))),
		"              subnet:\n", "              fromALaterRelease:\n                type: string\n              subnet:\n", 1)
	if err := os.WriteFile(file, []byte(later), 0o600); err != nil {
		t.Fatal(err)
	}
	c.run(t, c.helm, "install", "holdfast", "./holdfast", editableValues)
	c.hasFields(t, "another installation", strings.Replace(edited, "9000", "1500 169.254.0.0/16", 1))
}

func TestHelmDryRunsSucceedBeforeTheCRDsExist(t *testing.T) {
	c := newHelmCluster(t)
	for _, where := range []string{"client", "server"} {
		c.run(t, c.helm, "install", "holdfast", "./holdfast", editableValues, "--set=clusterDefaultPool.ipv4SubnetName=lan", "--dry-run="+where)
	}
}
