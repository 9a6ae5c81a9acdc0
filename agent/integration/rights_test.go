package integration

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net/http"
	"net/netip"
	"os"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/yaml"

	"github.com/holdfast-ipam/holdfast/cni"
	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/controller/admission"
	"github.com/holdfast-ipam/holdfast/internal/kube/restore"
	"github.com/holdfast-ipam/holdfast/internal/manager"
	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
)

// TestEachRoleHasItsRights runs agents of both roles through the lives of pods and pools, and fails if
// the API server forbids a request, or if a node's agent does not use one of its rights.
func TestEachRoleHasItsRights(t *testing.T) {
	needsWholeAgents(t)
	r := emptyScene(t, apitest.Start(t))
	apitest.Grant(t, r.config, "ipam: {stableOwners: ["+kruiseSets+"]}")
	r.must(yaml.Unmarshal([]byte("stableOwners: ["+kruiseSets+"]"), &r.settings))
	apitest.InstallKind(t, r.config, []byte(apitest.IPAMClaims))
	one, two := r.node("one"), r.node("two")
	options := r.controllerOptions()
	options.WebhookAddress, options.HTTPAddress = apitest.FreeAddress(t), apitest.FreeAddress(t)
	controller := r.startController(options, r.settings)
	r.answersReviews(options)
	r.remembers(one)
	r.knownPool("surveyed", "10.6.0.0/16", one, two)
	r.stateless(one, "surveyed")
	r.warnsOfRoutes(one, "surveyed")
	r.moves(one, two, "surveyed")
	r.keepsNames(one, two)
	r.claims(one, two)
	r.restarts(one)
	r.isolates(r.pool("isolated", r.addr(9, 1), 4))
	controller.end()
	r.knownPool("unsurveyed", "10.7.0.0/16", one, two)
	r.stateless(two, "unsurveyed")
	r.usesAll()
	for _, n := range []*sceneNode{one, two} {
		if n.log.Has("duty") {
			t.Errorf("the agent of node %s takes part in the election", n.object.Name)
		}
	}
}

// usesAll fails for each right in the cluster that no node's agent has used.
func (r *scene) usesAll() {
	r.Helper()
	role, err := r.kube.RbacV1().ClusterRoles().Get(r.Context(), apitest.NodeAccount, metav1.GetOptions{})
	r.must(err)
	for _, rule := range role.Rules {
		for _, resource := range rule.Resources {
			for _, verb := range rule.Verbs {
				_, used := r.used.Load(verb + " " + resource)
				if !used && verb == "list" { // some API servers send the present objects in a watch
					_, used = r.used.Load("watch " + resource)
				}
				if !used {
					r.Errorf("no node needs to %s %s", verb, resource)
				}
			}
		}
	}
}

// knownPool creates a pool of four addresses, and waits until the agents know it. For that it repeats an ADD until each
// refuses it because of what the pool contains. No address is leased by that.
func (r *scene) knownPool(name, subnet string, nodes ...*sceneNode) {
	r.Helper()
	first := netip.MustParsePrefix(subnet).Addr().Next()
	r.did(r.store.Kinds().IPPools().Create(r.Context(), &v2beta1.SpiderIPPool{
		Name: name, Spec: v2beta1.IPPoolSpec{Subnet: subnet, IPs: v2beta1.Ranges{first.String() + "-" + first.Next().Next().Next().String()}},
	}, metav1.CreateOptions{}))
	for _, on := range nodes {
		pod := r.netPod(on, "awaits-"+name+"-on-"+on.object.Name, ofPool(name))
		apitest.Eventually(r.T, func() string {
			_, err := on.Add(r.Context(), cni.AddRequest{Attachment: sandboxOf(pod, "eth0"), Network: "net", Chosen: []netip.Addr{netip.MustParseAddr("192.0.2.1")}})
			if err == nil || !strings.Contains(err.Error(), "pool "+name+" does not have it") {
				return fmt.Sprintf("the ADD of pod %s ends with %v", pod.Name, err)
			}
			return ""
		})
		r.deletePod(pod)
	}
}

// neverRestarted lets a pod end with its containers.
func neverRestarted(pod *corev1.Pod) { pod.Spec.RestartPolicy = corev1.RestartPolicyNever }

// hasEndpoint waits until an endpoint names a node, empty for none.
func (r *scene) hasEndpoint(name, node string) {
	r.Helper()
	apitest.Eventually(r.T, func() string {
		e, err := r.store.Kinds().Endpoints("default").Get(r.Context(), name, metav1.GetOptions{})
		if node == "" && apierrors.IsNotFound(err) || err == nil && e.Status.Current.Node == node {
			return ""
		}
		return fmt.Sprintf("endpoint %s is %+v, %v, want one on %q", name, e, err, node)
	})
}

// stateless sends all requests for a pod.
func (r *scene) stateless(on *sceneNode, pool string) {
	r.Helper()
	pod := r.netPod(on, "plain-of-"+pool, ofPool(pool), neverRestarted)
	addr, at := r.add(on, pod, "plain"), inSandbox(pod, "plain")
	r.hasEndpoint(pod.Name, on.object.Name)
	r.must(on.Check(r.Context(), cni.CheckRequest{Attachment: at, Addresses: []netip.Prefix{netip.PrefixFrom(addr, 16)}}))
	r.reportsConflict(on, at, addr)
	r.must(on.GC(r.Context(), cni.GCRequest{Network: "net"}))
	r.del(on, pod, "plain")
	r.patchPod(pod, `{"status":{"phase":"Succeeded","containerStatuses":[{"name":"c","state":{"terminated":{"exitCode":0}}}]}}`, "status")
	r.hasEndpoint(pod.Name, "")
	r.deletePod(pod)
}

func (r *scene) reportsConflict(on *sceneNode, at cni.Attachment, addr netip.Addr) {
	r.Helper()
	r.did(on.Conflict(r.Context(), cni.ConflictRequest{Attachment: at, Conflicts: []cni.Conflict{{Address: addr, MAC: "02:00:00:00:00:01"}}}))
}

// hasEvent waits until a pod has an event.
func (r *scene) hasEvent(pod *corev1.Pod, reason string) {
	r.Helper()
	r.await(pod.Name+" has the event "+reason, func() bool {
		events, err := r.kube.CoreV1().Events(pod.Namespace).List(r.Context(), metav1.ListOptions{FieldSelector: "reason=" + reason + ",involvedObject.name=" + pod.Name})
		return err == nil && len(events.Items) > 0
	})
}

// warnsOfRoutes starts a pod with a second default route, and waits for the event about it.
func (r *scene) warnsOfRoutes(on *sceneNode, pool string) {
	r.Helper()
	pod := r.pod(on, namespace, "two-routes", annotations{"k8s.v1.cni.cncf.io/networks": "lan"})
	q := inLAN(pod, "net1", pool)
	q.Routes = []netip.Prefix{netip.MustParsePrefix("0.0.0.0/0")}
	r.answer(on, q)
	r.runs(pod, r.ofAnotherIPAM())
	r.hasEvent(pod, "SecondDefaultRoute")
	r.ends(on, pod, "net1")
}

// moves starts a StatefulSet's pod on one node and then on another. Another machine uses the pod's
// address, and an event of the pod says and counts that. The StatefulSet is deleted, and the
// controller collects what is left.
func (r *scene) moves(from, to *sceneNode, pool string) {
	r.Helper()
	r.set(namespace, "web", 1)
	var had netip.Addr
	for _, on := range []*sceneNode{from, to} {
		pod := r.netPod(on, "web-0", ofPool(pool), ofSet)
		addr := r.add(on, pod, "web")
		if had.IsValid() && had != addr {
			r.Errorf("web-0 has %s, had %s", addr, had)
		}
		had = addr
		r.hasEndpoint("web-0", on.object.Name)
		r.runs(pod, addr) // It has run, and so needs the address.
		for range 2 {
			r.reportsConflict(on, inSandbox(pod, "web"), addr)
		}
		r.del(on, pod, "web")
		r.deletePod(pod)
	}
	r.must(r.kube.AppsV1().StatefulSets(namespace).Delete(r.Context(), "web", metav1.DeleteOptions{}))
	r.hasEndpoint("web-0", "")
}

// restarts starts the agent of a node again, without its journal.
func (r *scene) restarts(n *sceneNode) {
	r.Helper()
	r.add(n, r.netPod(n, "stays", ofPool("surveyed")), "stays")
	r.hasEndpoint("stays", n.object.Name)
	n.end()
	r.must(os.Remove(n.options.Journal))
	r.start(n)
}

// remembers waits until an agent has heard of the latest renewal of the Lease. By that it notices
// a restore of etcd.
func (r *scene) remembers(a *sceneNode) {
	r.Helper()
	apitest.Eventually(r.T, func() string {
		l, err := r.kube.CoordinationV1().Leases("kube-system").Get(r.Context(), restore.ElectionLeaseName, metav1.GetOptions{})
		if err != nil {
			return err.Error()
		}
		marks := restore.RecordFromLease(l).Marks
		text, err := os.ReadFile(a.options.Journal + ".history")
		if err != nil || len(marks) == 0 || !bytes.Contains(text, []byte(marks[len(marks)-1])) {
			return fmt.Sprintf("the Lease has the marks %q, and the agent remembers %s, %v", marks, text, err)
		}
		return ""
	})
}

// answersReviews makes the certificate, and sends the webhook an invalid pool.
func (r *scene) answersReviews(controller manager.Options) {
	r.Helper()
	c, err := admission.NewCertificate(time.Now(), admission.Certificate{}, admission.WebhookDNSName("kube-system"))
	r.must(err)
	secret := &corev1.Secret{Name: admission.SecretName, Data: c.Data()}
	if _, err := r.kube.CoreV1().Secrets("kube-system").Create(r.Context(), secret, metav1.CreateOptions{}); err != nil {
		r.Fatal(err)
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(c.Authorities)
	client := &http.Client{Transport: &http.Transport{
		TLSClientConfig: &tls.Config{RootCAs: roots, ServerName: admission.WebhookDNSName("kube-system")}, DisableKeepAlives: true,
	}}
	r.abandon()
	for _, request := range []string{
		`"operation":"CREATE","resource":{"group":"spiderpool.spidernet.io","resource":"spiderreservedips"},"object":{"metadata":{"name":"r"},"spec":{"ips":["10.9.0.1"]}}`,
		`"operation":"CREATE","resource":{"group":"spiderpool.spidernet.io","resource":"spidermultusconfigs"},
			"object":{"metadata":{"name":"m","namespace":"default"},"spec":{"cniType":"macvlan","macvlan":{"master":["eth0"]}}}`,
		// The pool loses addresses, so the webhook looks for pods that have them.
		`"operation":"UPDATE","resource":{"group":"spiderpool.spidernet.io","resource":"spiderippools"},
			"object":{"metadata":{"name":"p"},"spec":{"subnet":"10.9.0.0/16","ips":["10.9.0.1"]}},
			"oldObject":{"metadata":{"name":"p"},"spec":{"subnet":"10.9.0.0/16","ips":["10.9.0.1-10.9.99.99"]}}`,
		// The webhook finds out that the applications of the pool's pods are gone.
		`"operation":"DELETE","name":"abandoned","resource":{"group":"spiderpool.spidernet.io","resource":"spiderippools"},
			"oldObject":{"metadata":{"name":"abandoned"},"spec":{"subnet":"10.10.0.0/16"}}`,
	} {
		apitest.Eventually(r.T, func() string {
			return review(client, "https://"+controller.WebhookAddress+admission.PathValidate, request)
		})
	}
	apitest.Eventually(r.T, func() string {
		answer, err := http.Get("http://" + controller.HTTPAddress + "/readyz")
		if err != nil {
			return err.Error()
		}
		defer answer.Body.Close()
		if answer.StatusCode != http.StatusOK {
			return "the controller is not ready: " + answer.Status
		}
		return ""
	})
}

// abandon creates a pod for each kind of application, without the application. The pods have
// addresses of a pool.
func (r *scene) abandon() {
	r.Helper()
	controls := true
	for i, owner := range []string{"apps/v1 ReplicaSet", "apps/v1 Deployment", "apps/v1 DaemonSet", "apps/v1 StatefulSet", "batch/v1 Job", "batch/v1 CronJob"} {
		version, kind, _ := strings.Cut(owner, " ")
		pod, err := r.kube.CoreV1().Pods("default").Create(r.Context(), &corev1.Pod{
			Name: "of-" + strings.ToLower(kind), OwnerReferences: []metav1.OwnerReference{{APIVersion: version, Kind: kind, Name: "gone", UID: types.UID(kind), Controller: &controls}},
			Spec: corev1.PodSpec{Containers: []corev1.Container{{Name: "c", Image: "nginx"}}},
		}, metav1.CreateOptions{})
		r.must(err)
		_, err = r.store.Kinds().Endpoints("default").Create(r.Context(), &v2beta1.SpiderEndpoint{
			Name: pod.Name, OwnerReferences: []metav1.OwnerReference{{APIVersion: "v1", Kind: "Pod", Name: pod.Name, UID: pod.UID}},
			Status: v2beta1.EndpointStatus{OwnerControllerType: kind, OwnerControllerName: "gone", Current: v2beta1.EndpointPod{
				UID: string(pod.UID), Node: "none", IPs: []v2beta1.EndpointInterface{{Interface: "eth0", IPv4: fmt.Sprintf("10.10.0.%d/16", i+1), IPv4Pool: "abandoned"}},
			}},
		}, metav1.CreateOptions{})
		r.must(err)
	}
}

// review returns a problem unless the webhook allows a request.
func review(client *http.Client, url, request string) string {
	body := `{"apiVersion":"admission.k8s.io/v1","kind":"AdmissionReview","request":{"uid":"u",` + request + `}}`
	answer, err := client.Post(url, "application/json", bytes.NewReader([]byte(body)))
	if err != nil {
		return err.Error()
	}
	defer answer.Body.Close()
	var text bytes.Buffer
	if _, err := text.ReadFrom(answer.Body); err != nil || !bytes.Contains(text.Bytes(), []byte(`"allowed":true`)) {
		return fmt.Sprintf("%s is answered with %s: %s %v", request, answer.Status, text.String(), err)
	}
	return ""
}
