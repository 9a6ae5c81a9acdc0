package integration

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"log/slog"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"
	"sigs.k8s.io/yaml"

	"github.com/holdfast-ipam/holdfast/agent"
	"github.com/holdfast-ipam/holdfast/cni"
	"github.com/holdfast-ipam/holdfast/crds"
	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/base/metrics"
	"github.com/holdfast-ipam/holdfast/internal/controller/admission"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/daemon"
	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
	"github.com/holdfast-ipam/holdfast/internal/kube/restore"
	"github.com/holdfast-ipam/holdfast/internal/manager"
	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
)

// lines is a log that can be read while it is written.
type lines struct {
	mu   sync.Mutex
	text bytes.Buffer
}

func (l *lines) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(p)
}

func (l *lines) has(text string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return strings.Contains(l.text.String(), text)
}

// roles is a cluster whose agents have the accounts and rights of the chart.
type roles struct {
	config *rest.Config
	kube   kubernetes.Interface
	kinds  *crds.Clients
	store  *cluster.Client
	nodes  []*roleAgent
	// used has the rights that nodes' agents have used, as "verb resource".
	used sync.Map
}

// roleAgent is a running agent of one role.
// roleOptions are those of a node's agent, or of a controller if they have an address for the webhook.
type roleOptions struct {
	agent.Options
	WebhookAddress string
}

type roleAgent struct {
	cni.Client
	options roleOptions
	log     *lines
	end     func()
}

// TestEachRoleHasItsRights runs agents of both roles through the lives of pods and pools, and fails if
// the API server forbids a request, or if a node's agent does not use one of its rights.
func TestEachRoleHasItsRights(t *testing.T) {
	if testing.Short() {
		t.Skip("short mode leaves whole agents out")
	}
	t.Parallel()
	r := &roles{config: apitest.Start(t)}
	apitest.Grant(t, r.config, "ipam: {stableOwners: ["+kruiseSets+"]}")
	config := cluster.NewRESTConfig(r.config, "holdfast-test")
	var err error
	if r.kube, err = kubernetes.NewForConfig(config); err != nil {
		t.Fatal(err)
	}
	store, err := cluster.New(config, nil)
	if err != nil {
		t.Fatal(err)
	}
	r.kinds, r.store = store.Kinds(), store
	apitest.InstallKind(t, r.config, []byte(apitest.IPAMClaims))
	one, two := r.node(t, "one"), r.node(t, "two")
	options := roleOptions{WebhookAddress: apitest.FreeAddress(t)}
	options.PodName, options.HTTPAddress = "holdfast-controller-x", apitest.FreeAddress(t)
	controller := r.start(t, options)
	r.answersReviews(t, controller)
	r.remembers(t, one)
	r.pool(t, "surveyed", "10.6.0.0/16")
	r.stateless(t, one, "surveyed")
	r.warnsOfRoutes(t, one, "surveyed")
	r.moves(t, one, two, "surveyed")
	r.keepsNames(t, one, two)
	r.claims(t, one, two)
	r.restarts(t, one)
	controller.end()
	r.pool(t, "unsurveyed", "10.7.0.0/16")
	r.stateless(t, two, "unsurveyed")
	r.usesAll(t)
	for _, agent := range []*roleAgent{one, two} {
		if agent.log.has("duty") {
			t.Errorf("the agent of node %s takes part in the election", agent.options.NodeName)
		}
	}
}

// rightsUsed notes the rights that requests need.
type rightsUsed struct {
	next http.RoundTripper
	used *sync.Map
}

// RoundTrip notes and sends a request.
func (u *rightsUsed) RoundTrip(r *http.Request) (*http.Response, error) {
	verb, resource := metrics.RequestVerbAndResource(r)
	u.used.Store(verb+" "+resource, true)
	return u.next.RoundTrip(r)
}

// usesAll fails for each right in the cluster that no node's agent has used.
func (r *roles) usesAll(t *testing.T) {
	t.Helper()
	role, err := r.kube.RbacV1().ClusterRoles().Get(t.Context(), apitest.NodeAccount, metav1.GetOptions{})
	if err != nil {
		t.Fatal(err)
	}
	for _, rule := range role.Rules {
		for _, resource := range rule.Resources {
			for _, verb := range rule.Verbs {
				_, used := r.used.Load(verb + " " + resource)
				if !used && verb == "list" { // some API servers send the present objects in a watch
					_, used = r.used.Load("watch " + resource)
				}
				if !used {
					t.Errorf("no node needs to %s %s", verb, resource)
				}
			}
		}
	}
}

// start runs an agent with the account of its role until the test ends, or end is called.
func (r *roles) start(t *testing.T, o roleOptions) *roleAgent {
	t.Helper()
	if o.Journal == "" {
		dir, err := os.MkdirTemp("", "roles") // short: the path of a socket has 108 bytes
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { os.RemoveAll(dir) })
		o.Journal, o.Socket = filepath.Join(dir, "journal.db"), filepath.Join(dir, "s")
	}
	o.Namespace, o.History = "kube-system", o.Journal+".history"
	isController := o.WebhookAddress != ""
	account := apitest.NodeAccount
	if isController {
		account = apitest.ControllerAccount
	}
	a := &roleAgent{options: o, log: &lines{}, Socket: o.Socket, Patience: 20 * time.Second}
	config := apitest.As(t, r.config, account)
	if !isController {
		node, err := r.kube.CoreV1().Nodes().Get(t.Context(), o.NodeName, metav1.GetOptions{})
		if err != nil {
			t.Fatal(err)
		}
		apitest.OnNode(config, node)
		config.Wrap(func(next http.RoundTripper) http.RoundTripper { return &rightsUsed{next: next, used: &r.used} })
	}
	settings := daemon.DefaultConfig()
	if err := yaml.Unmarshal([]byte("stableOwners: ["+kruiseSets+"]"), &settings); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() {
		var err error
		if log := slog.New(slog.NewTextHandler(a.log, nil)); isController {
			err = manager.Run(ctx, config, manager.Options{Options: o.Options.Options, WebhookAddress: o.WebhookAddress}, settings, log)
		} else {
			err = agent.Run(ctx, config, o.Options, settings, log)
		}
		if err != nil {
			t.Errorf("%s has ended: %v", o.PodName, err)
		}
	})
	a.end = sync.OnceFunc(func() { cancel(); running.Wait() })
	t.Cleanup(a.end)
	return a
}

// node creates a Node and starts its agent.
func (r *roles) node(t *testing.T, name string) *roleAgent {
	t.Helper()
	if _, err := r.kube.CoreV1().Nodes().Create(t.Context(), &corev1.Node{Name: name}, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	var options roleOptions
	options.NodeName, options.PodName = name, "holdfast-"+name
	a := r.start(t, options)
	a.ready(t)
	r.nodes = append(r.nodes, a)
	return a
}

func (a *roleAgent) ready(t *testing.T) {
	t.Helper()
	apitest.Eventually(t, func() string {
		if s, err := a.Status(t.Context()); err != nil || !s.Ready {
			return fmt.Sprintf("node %s is not ready: %+v, %v", a.options.NodeName, s, err)
		}
		return ""
	})
}

// pool creates a pool, and waits until the agents of all nodes know it.
func (r *roles) pool(t *testing.T, name, subnet string) {
	t.Helper()
	first := netip.MustParsePrefix(subnet).Addr().Next()
	_, err := r.kinds.IPPools().Create(t.Context(), &v2beta1.SpiderIPPool{
		Name: name, Spec: v2beta1.IPPoolSpec{Subnet: subnet, IPs: v2beta1.Ranges{first.String() + "-" + first.Next().Next().Next().String()}},
	}, metav1.CreateOptions{})
	if err != nil {
		t.Fatal(err)
	}
	for _, on := range r.nodes {
		r.awaitPool(t, on, name)
	}
}

// awaitPool repeats an ADD until the agent refuses it because of what the pool contains. No address is leased by that.
func (r *roles) awaitPool(t *testing.T, on *roleAgent, pool string) {
	t.Helper()
	at := r.pod(t, on, "awaits-"+pool+"-on-"+on.options.NodeName, pool, false)
	apitest.Eventually(t, func() string {
		_, err := on.Add(t.Context(), cni.AddRequest{Attachment: at, Network: "net", Chosen: []netip.Addr{netip.MustParseAddr("192.0.2.1")}})
		if err == nil || !strings.Contains(err.Error(), "pool "+pool+" does not have it") {
			return fmt.Sprintf("the ADD of pod %s ends with %v", at.Pod.Name, err)
		}
		return ""
	})
	r.deletePod(t, at.Pod.Name)
}

// pod creates a pod on the node of an agent, of the StatefulSet of its name if sticky.
func (r *roles) pod(t *testing.T, on *roleAgent, name, pool string, sticky bool) cni.Attachment {
	t.Helper()
	pod := on.podOf(name, sticky)
	pod.Annotations = map[string]string{"ipam.spidernet.io/ippool": fmt.Sprintf(`{"ipv4":[%q]}`, pool)}
	pod, err := r.kube.CoreV1().Pods("default").Create(t.Context(), pod, metav1.CreateOptions{})
	if err != nil {
		t.Fatal(err)
	}
	return cni.Attachment{ContainerID: "sandbox-of-" + string(pod.UID), Interface: "eth0", Pod: cni.Pod{Namespace: "default", Name: name, UID: string(pod.UID)}}
}

// podOf returns a pod on the node of an agent.
func (a *roleAgent) podOf(name string, sticky bool) *corev1.Pod {
	controller := true
	pod := &corev1.Pod{
		Name: name,
		Spec: corev1.PodSpec{NodeName: a.options.NodeName, Containers: []corev1.Container{{Name: "c", Image: "nginx"}}, RestartPolicy: corev1.RestartPolicyNever},
	}
	if set, _, ok := identity.SplitStatefulSetPodName(name); ok && sticky {
		pod.OwnerReferences = []metav1.OwnerReference{{
			APIVersion: appsv1.SchemeGroupVersion.String(), Kind: "StatefulSet", Name: set, UID: "set", Controller: &controller,
		}}
	}
	return pod
}

func (r *roles) deletePod(t *testing.T, name string) {
	t.Helper()
	if err := r.kube.CoreV1().Pods("default").Delete(t.Context(), name, *metav1.NewDeleteOptions(0)); err != nil {
		t.Fatal(err)
	}
}

// hasEndpoint waits until an endpoint names a node, empty for none.
func (r *roles) hasEndpoint(t *testing.T, name, node string) {
	t.Helper()
	apitest.Eventually(t, func() string {
		e, err := r.kinds.Endpoints("default").Get(t.Context(), name, metav1.GetOptions{})
		if node == "" && apierrors.IsNotFound(err) || err == nil && e.Status.Current.Node == node {
			return ""
		}
		return fmt.Sprintf("endpoint %s is %+v, %v, want one on %q", name, e, err, node)
	})
}

// stateless sends all requests for a pod.
func (r *roles) stateless(t *testing.T, on *roleAgent, pool string) {
	t.Helper()
	at := r.pod(t, on, "plain-of-"+pool, pool, false)
	got, err := on.Add(t.Context(), cni.AddRequest{Attachment: at, Network: "net"})
	if err != nil {
		t.Fatal(err)
	}
	r.hasEndpoint(t, at.Pod.Name, on.options.NodeName)
	if err := on.Check(t.Context(), cni.CheckRequest{Attachment: at, Addresses: []netip.Prefix{got.Addresses[0].Prefix}}); err != nil {
		t.Error(err)
	}
	if _, err := on.Conflict(t.Context(), cni.ConflictRequest{Attachment: at, Conflicts: []cni.Conflict{{Address: got.Addresses[0].Prefix.Addr(), MAC: "02:00:00:00:00:01"}}}); err != nil {
		t.Error(err)
	}
	if err := on.GC(t.Context(), cni.GCRequest{Network: "net"}); err != nil {
		t.Error(err)
	}
	if err := on.Del(t.Context(), cni.DelRequest{Attachment: at}); err != nil {
		t.Error(err)
	}
	r.finishes(t, at.Pod.Name)
	r.deletePod(t, at.Pod.Name)
}

// warnsOfRoutes starts a pod with a second default route, and waits for the event about it.
func (r *roles) warnsOfRoutes(t *testing.T, on *roleAgent, pool string) {
	t.Helper()
	pods, must := r.kube.CoreV1().Pods("default"), apitest.Must[*corev1.Pod](t)
	pod := on.podOf("two-routes", false)
	pod.Annotations = map[string]string{"k8s.v1.cni.cncf.io/networks": "lan"}
	pod = must(pods.Create(t.Context(), pod, metav1.CreateOptions{}))
	at := cni.Attachment{ContainerID: "two-routes", Interface: "net1", Pod: cni.Pod{Namespace: "default", Name: pod.Name, UID: string(pod.UID)}}
	apitest.Must[*cni.AddResult](t)(on.Add(t.Context(), cni.AddRequest{
		Attachment: at, Network: "lan", DefaultIPv4Pools: []string{pool}, Routes: []netip.Prefix{netip.MustParsePrefix("0.0.0.0/0")},
	}))
	pod.Status.PodIP, pod.Status.PodIPs = "10.244.0.2", []corev1.PodIP{{IP: "10.244.0.2"}}
	must(pods.UpdateStatus(t.Context(), pod, metav1.UpdateOptions{}))
	apitest.Eventually(t, func() string {
		events, err := r.kube.CoreV1().Events("default").List(t.Context(), metav1.ListOptions{FieldSelector: "reason=SecondDefaultRoute"})
		if err != nil || len(events.Items) == 0 {
			return fmt.Sprintf("the pod has no event about its routes (%v)", err)
		}
		return ""
	})
	if err := on.Del(t.Context(), cni.DelRequest{Attachment: at}); err != nil {
		t.Error(err)
	}
	r.deletePod(t, pod.Name)
}

// finishes lets the containers of a pod end, and waits until the pod's agent deletes the endpoint.
func (r *roles) finishes(t *testing.T, name string) {
	t.Helper()
	pod, err := r.kube.CoreV1().Pods("default").Get(t.Context(), name, metav1.GetOptions{})
	if err != nil {
		t.Fatal(err)
	}
	pod.Status.Phase = corev1.PodSucceeded
	pod.Status.ContainerStatuses = []corev1.ContainerStatus{{Name: "c", State: corev1.ContainerState{Terminated: &corev1.ContainerStateTerminated{}}}}
	if _, err := r.kube.CoreV1().Pods("default").UpdateStatus(t.Context(), pod, metav1.UpdateOptions{}); err != nil {
		t.Fatal(err)
	}
	r.hasEndpoint(t, name, "")
}

// moves starts a StatefulSet's pod on one node and then on another. Another machine uses the pod's
// address, and an event of the pod says and counts that. The StatefulSet is deleted, and the
// controller collects what is left.
func (r *roles) moves(t *testing.T, from, to *roleAgent, pool string) {
	t.Helper()
	replicas, labels := int32(1), map[string]string{"app": "web"}
	_, err := r.kube.AppsV1().StatefulSets("default").Create(t.Context(), &appsv1.StatefulSet{Name: "web", Spec: appsv1.StatefulSetSpec{
		Replicas: &replicas, Selector: &metav1.LabelSelector{MatchLabels: labels},
		Template: corev1.PodTemplateSpec{ObjectMeta: metav1.ObjectMeta{Labels: labels}, Spec: corev1.PodSpec{Containers: []corev1.Container{{Name: "c", Image: "nginx"}}}},
	}}, metav1.CreateOptions{})
	if err != nil {
		t.Fatal(err)
	}
	var had []cni.Address
	for _, on := range []*roleAgent{from, to} {
		at := r.pod(t, on, "web-0", pool, true)
		got, err := on.Add(t.Context(), cni.AddRequest{Attachment: at, Network: "net"})
		if err != nil {
			t.Fatal(err)
		}
		if had != nil && had[0].Prefix != got.Addresses[0].Prefix {
			t.Errorf("web-0 has %v, had %v", got.Addresses, had)
		}
		had = got.Addresses
		r.hasEndpoint(t, "web-0", on.options.NodeName)
		status := fmt.Appendf(nil, `{"status": {"podIPs": [{"ip": %q}]}}`, had[0].Prefix.Addr()) // It has run, and so needs the address.
		if _, err := r.kube.CoreV1().Pods("default").Patch(t.Context(), "web-0", types.MergePatchType, status, metav1.PatchOptions{}, "status"); err != nil {
			t.Fatal(err)
		}
		for range 2 {
			if _, err := on.Conflict(t.Context(), cni.ConflictRequest{Attachment: at, Conflicts: []cni.Conflict{{Address: had[0].Prefix.Addr(), MAC: "02:00:00:00:00:01"}}}); err != nil {
				t.Error(err)
			}
		}
		if err := on.Del(t.Context(), cni.DelRequest{Attachment: at}); err != nil {
			t.Fatal(err)
		}
		r.deletePod(t, "web-0")
	}
	if err := r.kube.AppsV1().StatefulSets("default").Delete(t.Context(), "web", metav1.DeleteOptions{}); err != nil {
		t.Fatal(err)
	}
	r.hasEndpoint(t, "web-0", "")
}

// restarts starts the agent of a node again, without its journal.
func (r *roles) restarts(t *testing.T, a *roleAgent) {
	t.Helper()
	at := r.pod(t, a, "stays", "surveyed", false)
	if _, err := a.Add(t.Context(), cni.AddRequest{Attachment: at, Network: "net"}); err != nil {
		t.Fatal(err)
	}
	r.hasEndpoint(t, "stays", a.options.NodeName)
	a.end()
	if err := os.Remove(a.options.Journal); err != nil {
		t.Fatal(err)
	}
	*a = *r.start(t, a.options)
	a.ready(t)
}

// remembers waits until an agent has heard of the latest renewal of the Lease. By that it notices
// a restore of etcd.
func (r *roles) remembers(t *testing.T, a *roleAgent) {
	t.Helper()
	apitest.Eventually(t, func() string {
		l, err := r.kube.CoordinationV1().Leases("kube-system").Get(t.Context(), restore.ElectionLeaseName, metav1.GetOptions{})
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
func (r *roles) answersReviews(t *testing.T, controller *roleAgent) {
	t.Helper()
	c, err := admission.NewCertificate(time.Now(), admission.Certificate{}, admission.WebhookDNSName("kube-system"))
	if err != nil {
		t.Fatal(err)
	}
	secret := &corev1.Secret{Name: admission.SecretName, Data: c.Data()}
	if _, err := r.kube.CoreV1().Secrets("kube-system").Create(t.Context(), secret, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(c.Authorities)
	client := &http.Client{Transport: &http.Transport{
		TLSClientConfig: &tls.Config{RootCAs: roots, ServerName: admission.WebhookDNSName("kube-system")}, DisableKeepAlives: true,
	}}
	r.abandon(t)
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
		apitest.Eventually(t, func() string {
			return review(client, "https://"+controller.options.WebhookAddress+admission.PathValidate, request)
		})
	}
	apitest.Eventually(t, func() string {
		answer, err := http.Get("http://" + controller.options.HTTPAddress + "/readyz")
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
func (r *roles) abandon(t *testing.T) {
	t.Helper()
	controls := true
	for i, owner := range []string{"apps/v1 ReplicaSet", "apps/v1 Deployment", "apps/v1 DaemonSet", "apps/v1 StatefulSet", "batch/v1 Job", "batch/v1 CronJob"} {
		version, kind, _ := strings.Cut(owner, " ")
		pod, err := r.kube.CoreV1().Pods("default").Create(t.Context(), &corev1.Pod{
			Name: "of-" + strings.ToLower(kind), OwnerReferences: []metav1.OwnerReference{{APIVersion: version, Kind: kind, Name: "gone", UID: types.UID(kind), Controller: &controls}},
			Spec: corev1.PodSpec{Containers: []corev1.Container{{Name: "c", Image: "nginx"}}},
		}, metav1.CreateOptions{})
		if err != nil {
			t.Fatal(err)
		}
		_, err = r.kinds.Endpoints("default").Create(t.Context(), &v2beta1.SpiderEndpoint{
			Name: pod.Name, OwnerReferences: []metav1.OwnerReference{{APIVersion: "v1", Kind: "Pod", Name: pod.Name, UID: pod.UID}},
			Status: v2beta1.EndpointStatus{OwnerControllerType: kind, OwnerControllerName: "gone", Current: v2beta1.EndpointPod{
				UID: string(pod.UID), Node: "none", IPs: []v2beta1.EndpointInterface{{Interface: "eth0", IPv4: fmt.Sprintf("10.10.0.%d/16", i+1), IPv4Pool: "abandoned"}},
			}},
		}, metav1.CreateOptions{})
		if err != nil {
			t.Fatal(err)
		}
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
