package dns

import (
	"fmt"
	"net/http"
	"net/netip"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
	"github.com/holdfast-ipam/holdfast/lease"
)

func TestSlicesFollowPodsAndTheirReadiness(t *testing.T) {
	s := newSite(t)
	s.startController(nil)
	s.createService("db-lan", net1OfDB, headless)
	s.createService("db-vip", net1OfDB, "ports: [{name: main, port: 80, targetPort: 8080}]")
	s.createDatabase()
	s.awaitEndpoints("db-lan", db0) // The server's cluster has only IPv4.
	s.awaitEndpoints("db-vip", "db-0=10.6.0.10")
	vip, lan := s.listSlices("db-vip")[0], s.listSlices("db-lan")[0]
	if _, skipped := vip.Labels[corev1.IsHeadlessService]; skipped || *vip.Ports[0].Name != "main" || *vip.Ports[0].Port != 8080 {
		t.Errorf("kube-proxy cannot serve %v", vip)
	}
	if _, skipped := lan.Labels[corev1.IsHeadlessService]; !skipped {
		t.Errorf("the labels of a headless Service's slice are %v", lan.Labels)
	}
	if ref := lan.Endpoints[0].TargetRef; ref.APIVersion != "" || ref.Kind != "Pod" || ref.Name != "db-0" {
		t.Errorf("external-dns skips %v", ref)
	}
	s.putSourceSlice("db", sourceEndpoint("db-0", "a", false))
	s.awaitEndpoints("db-lan", "db-0=10.6.0.10! db-0=fd00::10!")
	s.patchService("db-lan", `{"spec": {"publishNotReadyAddresses": true}}`)
	s.awaitEndpoints("db-lan", db0)
	s.patchService("db-lan", `{"metadata": {"annotations": {"holdfast.dev/interface": "eth0"}}}`)
	s.awaitEndpoints("db-lan", "db-0=10.244.0.10")
	s.createService("other", "", selectsPods)
	s.putRecord("web", "w", "Pod", 12)
	s.putSourceSlice("other", sourceEndpoint("web", "w", true))
	s.patchService("db-lan", `{"metadata": {"annotations": {"holdfast.dev/endpoints-of": "other"}}}`)
	s.awaitEndpoints("db-lan", "web=10.244.0.12")
	s.must(s.Kube().Services(s.namespace).Delete(t.Context(), "other", metav1.DeleteOptions{}))
	s.awaitEndpoints("db-lan", "")
}

func TestOnlyTheRecordOfThePodItselfGivesAnAddress(t *testing.T) {
	s := newSite(t)
	s.startController(nil)
	s.createDatabase()
	s.inNewNamespace(t).putRecord("foreign", "f", "StatefulSet", 66)
	s.putRecord("db-1", "earlier", "StatefulSet", 11)
	// The pod claims an address by annotation, and poses as the launcher of a record that belongs to no machine.
	forged := s.createLauncher("db-1", map[string]string{"k8s.v1.cni.cncf.io/network-status": `[{"name": "lan", "interface": "net1", "ips": ["10.6.0.66"]}]`})
	s.putSourceSlice("db", sourceEndpoint("db-0", "a", true), sourceEndpoint("db-1", "later", true), sourceEndpoint("foreign", "f", true),
		sourceEndpoint(forged.Name, string(forged.UID), true))
	s.createService("db-lan", net1OfDB, headless)
	s.awaitEndpoints("db-lan", db0)
	s.putRecord("db-1", "later", "StatefulSet", 12)
	s.awaitEndpoints("db-lan", db0+" db-1=10.6.0.12 db-1=fd00::12")
	s.must(s.Kinds().Endpoints(s.namespace).Delete(t.Context(), "db-1", metav1.DeleteOptions{}))
	s.awaitEndpoints("db-lan", db0)
}

func (s *site) createLauncher(machine string, annotations map[string]string) *corev1.Pod {
	s.Helper()
	pod := decode[corev1.Pod](s, fmt.Sprintf(`{metadata: {generateName: virt-launcher-%s-, labels: {kubevirt.io: virt-launcher},
  ownerReferences: [{apiVersion: kubevirt.io/v1, kind: VirtualMachineInstance, name: %[1]s, uid: u, controller: true}]},
  spec: {containers: [{name: compute, image: none}]}}`, machine))
	pod.Annotations = annotations
	return apitest.Must[*corev1.Pod](s)(s.Kube().Pods(s.namespace).Create(s.Context(), pod, metav1.CreateOptions{}))
}

func TestMachineHasOneReadyEndpointThroughoutAMigration(t *testing.T) {
	s := newSite(t)
	s.startController(nil)
	from, to := s.createLauncher("vm", nil), s.createLauncher("vm", nil)
	endpointOf := func(pod *corev1.Pod, serving bool) string { return sourceEndpoint(pod.Name, string(pod.UID), serving) }
	s.createService("db", "", selectsPods)
	s.createService("vms", ofDB+`holdfast.dev/pool: "rack-2, lan"`, headless)
	// Each step has another address, which shows that the controller has seen the step.
	for host, step := range []struct {
		recorded, published *corev1.Pod
		endpoints           []string
	}{
		{from, from, []string{endpointOf(from, true)}},
		{to, from, []string{endpointOf(from, true)}},
		{to, from, []string{endpointOf(from, true), endpointOf(to, false)}},
		{to, to, []string{endpointOf(from, true), endpointOf(to, true)}},
	} {
		s.putSourceSlice("db", step.endpoints...)
		s.putRecord("vm", string(step.recorded.UID), identity.KindMachine, host+1)
		s.awaitEndpoints("vms", fmt.Sprintf("vm=10.6.0.%d vm=fd00::%[1]d", host+1))
		apitest.Eventually(t, func() string {
			if got := s.listSlices("vms")[0].Endpoints[0].TargetRef.Name; got != step.published.Name {
				return fmt.Sprintf("step %d publishes %s", host, got)
			}
			return ""
		})
	}
}

func TestMachineThatAwaitsItsFirstPodIsNotPublished(t *testing.T) {
	s := newSite(t)
	s.createDatabase()
	s.must(s.Kube().REST().Post().AbsPath("/apis/spiderpool.spidernet.io/v2beta1/namespaces", s.namespace, "spiderendpoints").SetHeader("Content-Type", "application/json").
		Body([]byte(`{"apiVersion": "spiderpool.spidernet.io/v2beta1", "kind": "SpiderEndpoint", "metadata": {"name": "vm"},
  "spec": {"requested": {"ownerKind": "VirtualMachineInstance", "ips": [{"interface": "net1", "ipv4": "10.6.0.20/16", "ipv4Pool": "lan"}]}}}`)).Do(t.Context()).Error())
	s.pin(netip.MustParseAddr("10.6.0.20"), lease.Identity{Namespace: s.namespace, Pod: "vm", Interface: "net1", Kind: lease.KindMachine})
	launcher := s.createLauncher("vm", nil)
	s.putSourceSlice("db", sourceEndpoint("db-0", "a", true), sourceEndpoint(launcher.Name, string(launcher.UID), true))
	s.createService("vms", ofDB+"holdfast.dev/pool: lan", headless)
	s.startController(nil)
	s.awaitEndpoints("vms", db0)
	s.putRecord("vm", string(launcher.UID), identity.KindMachine, 20)
	s.awaitEndpoints("vms", db0+" vm=10.6.0.20 vm=fd00::20")
}

func TestAddressIsPublishedOnlyWhileItsBlockConfirmsIt(t *testing.T) {
	s := newSite(t)
	s.createDatabase()
	s.createService("db-lan", net1OfDB, headless)
	s.startController(nil)
	addr := netip.MustParseAddr("10.6.0.10")
	for _, other := range []lease.Identity{
		{Namespace: s.namespace, Pod: "db-0", Interface: "net1", Kind: lease.KindMachine},
		{Namespace: "victim", Pod: "db-0", Interface: "net1"},
	} {
		s.pin(addr, lease.Identity{Namespace: s.namespace, Pod: "db-0", Interface: "net1"})
		s.awaitEndpoints("db-lan", db0)
		s.pin(addr, other)
		s.awaitEndpoints("db-lan", "db-0=fd00::10")
	}
}

func TestSliceThatCannotBeUpdatedKeepsNoLostAddress(t *testing.T) {
	s := newSite(t)
	s.createDatabase()
	s.createService("db-lan", ofDB+"holdfast.dev/pool: lan", headless)
	s.startController(nil)
	s.awaitEndpoints("db-lan", db0)
	// The pod exchanges its addresses for more than the 1000 that a slice may have.
	record := apitest.Must[*v2beta1.SpiderEndpoint](t)(s.Kinds().Endpoints(s.namespace).Get(t.Context(), "db-0", metav1.GetOptions{}))
	record.Status.Current.IPs = nil
	for i := range 1001 {
		record.Status.Current.IPs = append(record.Status.Current.IPs, v2beta1.EndpointInterface{Interface: fmt.Sprint("net", i), IPv4: "10.244.0.10/16", IPv4Pool: "lan"})
	}
	apitest.Must[*v2beta1.SpiderEndpoint](t)(s.Kinds().Endpoints(s.namespace).Update(t.Context(), record, metav1.UpdateOptions{}))
	s.awaitEndpoints("db-lan", "")
}

func TestEditedOrDeletedSliceComesBack(t *testing.T) {
	s := newSite(t)
	s.startController(nil)
	s.createDatabase()
	s.createService("db-lan", net1OfDB, headless)
	client := s.Kube().EndpointSlices(s.namespace)
	name := sliceName("db-lan", "db-x7k2p", corev1.IPv4Protocol)
	for _, patch := range []string{
		`{"endpoints": [{"addresses": ["10.6.0.66"]}]}`,
		`{"metadata": {"labels": {"kubernetes.io/service-name": "db"}}}`,
		`{"metadata": {"labels": null}}`,
	} {
		s.awaitEndpoints("db-lan", db0)
		_, err := client.Patch(t.Context(), name, "application/merge-patch+json", []byte(patch), metav1.PatchOptions{})
		s.must(err)
	}
	s.awaitEndpoints("db-lan", db0)
	s.must(client.Delete(t.Context(), name, metav1.DeleteOptions{}))
	s.awaitEndpoints("db-lan", db0)
}

func TestSlicesGoWithTheAnnotationOrTheServiceAlsoWhileTheControllerIsDown(t *testing.T) {
	s := newSite(t)
	s.createDatabase()
	for _, down := range []bool{false, true} {
		_, stop := s.startController(nil)
		edited, deleted := fmt.Sprint("edited-", down), fmt.Sprint("deleted-", down)
		for _, name := range []string{edited, deleted} {
			s.createService(name, net1OfDB, headless)
			s.awaitEndpoints(name, db0)
		}
		if down {
			stop()
		}
		s.patchService(edited, `{"metadata": {"annotations": null}}`)
		s.must(s.Kube().Services(s.namespace).Delete(t.Context(), deleted, metav1.DeleteOptions{}))
		if down {
			s.startController(nil)
		}
		s.awaitEndpoints(edited, "")
		s.awaitEndpoints(deleted, "")
		stop()
	}
}

func TestEachMistakeHasAnEventThatSaysTheWayOut(t *testing.T) {
	s := newSite(t)
	s.createDatabase()
	s.createService("copy", net1OfDB, headless)
	s.createService("manual", "", headless)
	s.putSourceSlice("leftover", sourceEndpoint("db-0", "a", true))
	const net1Of = "holdfast.dev/interface: net1, holdfast.dev/endpoints-of: "
	mistakes := []struct{ name, annotations, spec, event, endpoints string }{
		{"selector", net1OfDB, selectsPods, "create it again without spec.selector", ""},
		{"external", net1OfDB, "type: ExternalName, externalName: db.example", "remove spec.type", ""},
		{"itself", net1Of + "itself", headless, "names this Service itself", ""},
		{"missing", net1Of + "bd", headless, "there is no Service bd in this namespace: create it", ""},
		{"chain", net1Of + "copy", headless, `takes its own endpoints from Service "db"`, ""},
		{"of-manual", net1Of + "manual", headless, "Service manual has no selector: give it one", ""},
		{"of-external", net1Of + "external", headless, "Service external is of type ExternalName", ""},
		{"elsewhere", net1Of + "kube-system/kube-dns", headless, "has to be in this namespace", ""},
		{"misspelt", "holdfast.dev/endpoint-of: db", headless, "holdfast.dev/endpoint-of has no effect on a Service: the known ones are holdfast.dev/endpoints-of", ""},
		{"domain", "holdfast.io/endpoints-of: db", headless, "holdfast.io/endpoints-of has no effect", ""},
		{"no-source", "holdfast.dev/interface: net1", headless, "holdfast.dev/endpoints-of is missing", ""},
		{"no-interface", ofDB, headless, "add holdfast.dev/interface", ""},
		{"both", net1OfDB + ", holdfast.dev/pool: lan", headless, "remove one", ""},
		{"interface", ofDB + "holdfast.dev/interface: net2", headless, `interface "net2", only eth0 from pool default, net1 from pool lan`, ""},
		{"pool", ofDB + "holdfast.dev/pool: wan", headless, `no address of pool "wan", only eth0`, ""},
		{"family", ofDB + "holdfast.dev/interface: eth0", headless + ", ipFamilyPolicy: SingleStack, ipFamilies: [IPv6]", "only an IPv4 address there", ""},
		{"port", net1OfDB, headless + ", ports: [{port: 80, targetPort: http}]", "give a number", db0},
		{"leftover", net1OfDB, headless, "from a former selector", db0},
	}
	for _, m := range mistakes {
		s.createService(m.name, m.annotations, m.spec)
	}
	s.createService("of-operator", `holdfast.dev/addresses: 10.6.0.1, holdfast.dev/keep-address: "true"`, selectsPods)
	s.createService("labelled", "", headless)
	s.patchService("labelled", `{"metadata": {"labels": {"holdfast.dev/endpoints-of": "db"}}}`)
	s.startController(nil)
	for _, m := range mistakes {
		s.awaitEvent(m.name, m.event)
		s.awaitEndpoints(m.name, m.endpoints)
	}
	s.awaitEvent("labelled", "move it to metadata.annotations")
	for _, correct := range []string{"copy", "of-operator"} {
		events, err := s.Kube().Events(s.namespace).List(t.Context(), metav1.ListOptions{FieldSelector: "involvedObject.name=" + correct})
		if err != nil || len(events.Items) > 0 {
			t.Errorf("the correct Service %s has the events %v: %v", correct, events, err)
		}
	}
	mirrored := sourceSliceOf(t, "copy")
	mirrored.Labels[discoveryv1.LabelManagedBy] = mirroringManagerName
	apitest.Must[*discoveryv1.EndpointSlice](t)(s.Kube().EndpointSlices(s.namespace).Create(t.Context(), mirrored, metav1.CreateOptions{}))
	s.awaitEvent("copy", "or an Endpoints object")
}

func TestSliceThatIsUpToDateIsNotWritten(t *testing.T) {
	s := newSite(t)
	s.createDatabase()
	s.createService("db-lan", net1OfDB, headless)
	_, stop := s.startController(nil)
	s.awaitEndpoints("db-lan", db0)
	stop()
	s.patchService("db-lan", `{"metadata": {"annotations": {"holdfast.dev/misspelt": ""}}}`)
	s.startController(func(r *http.Request) {
		if r.Method != http.MethodGet {
			t.Errorf("%s %s", r.Method, r.URL.Path)
		}
	})
	s.awaitEvent("db-lan", "has no effect") // The events follow the writes.
}

func TestControllerCanWriteNoSliceButItsOwn(t *testing.T) {
	s := newSite(t)
	s.createDatabase()
	s.createService("db-lan", net1OfDB, headless)
	s.createService("manual", "", headless)
	s.createService("selecting", net1OfDB, selectsPods)
	client := apitest.Must[*cluster.Client](t)(cluster.New(s.controllerConfig(), nil)).Kube().EndpointSlices(s.namespace)
	sliceFor := func(name string) *discoveryv1.EndpointSlice {
		p := publication{service: &corev1.Service{Namespace: s.namespace, Name: name, UID: "u"}}
		return p.newSlice(sliceName(name, "x", corev1.IPv4Protocol), &discoveryv1.EndpointSlice{}, corev1.IPv4Protocol)
	}
	own := sliceFor("db-lan")
	own.Name = sliceName("db-lan", "stored", corev1.IPv4Protocol)
	apitest.Must[*discoveryv1.EndpointSlice](t)(s.Kube().EndpointSlices(s.namespace).Create(t.Context(), own, metav1.CreateOptions{}))
	dryRun := []string{metav1.DryRunAll}
	create := func(service string, change func(*discoveryv1.EndpointSlice)) func() error {
		return func() error {
			slice := sliceFor(service)
			change(slice)
			_, err := client.Create(t.Context(), slice, metav1.CreateOptions{DryRun: dryRun})
			return err
		}
	}
	unchanged := func(*discoveryv1.EndpointSlice) {}
	for _, test := range []struct {
		name, refusal string
		write         func() error
	}{
		{"a Service that did not ask", "only for a Service with the annotation", create("manual", unchanged)},
		{"an annotated Service with a selector", "only for a Service with the annotation", create("selecting", unchanged)},
		{"no label", "has the label", create("db-lan", func(e *discoveryv1.EndpointSlice) { delete(e.Labels, discoveryv1.LabelManagedBy) })},
		{"another name", "named after its Service", create("db-lan", func(e *discoveryv1.EndpointSlice) { e.Name = "db-lan-abcde" })},
		{"no owner", "the only owner", create("db-lan", func(e *discoveryv1.EndpointSlice) { e.OwnerReferences = nil })},
		{"a finalizer", "no finalizer", create("db-lan", func(e *discoveryv1.EndpointSlice) { e.Finalizers = []string{"example.com/stay"} })},
		{"update a slice of Kubernetes", "only its own", func() error {
			slice := sliceFor("db-lan")
			slice.Name = "db-x7k2p"
			_, err := client.Update(t.Context(), slice, metav1.UpdateOptions{DryRun: dryRun})
			return err
		}},
		{"turn its own slice to another Service", "named after its Service", func() error {
			slice := sliceFor("manual")
			slice.Name = own.Name
			_, err := client.Update(t.Context(), slice, metav1.UpdateOptions{DryRun: dryRun})
			return err
		}},
		{"delete a slice of Kubernetes", "only its own", func() error { return client.Delete(t.Context(), "db-x7k2p", metav1.DeleteOptions{DryRun: dryRun}) }},
		{"its own", "<nil>", create("db-lan", unchanged)},
	} {
		apitest.Eventually(t, func() string { // The API server loads policies and Services in the background.
			if got := fmt.Sprint(test.write()); !strings.Contains(got, test.refusal) {
				return fmt.Sprintf("%s: got %s, want %q", test.name, got, test.refusal)
			}
			return ""
		})
	}
}
