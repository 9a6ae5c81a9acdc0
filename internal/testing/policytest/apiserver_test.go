package policytest

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"testing"
	"time"

	authenticationv1 "k8s.io/api/authentication/v1"
	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/util/wait"
	"k8s.io/apimachinery/pkg/util/yaml"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"

	"github.com/holdfast-ipam/holdfast/crds"
	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
)

// server is an API server with the chart's policies.
type server struct {
	config *rest.Config
	// kinds and kube are a superuser's clients, and agent is the client of node a's agent.
	kinds, agent *crds.Clients
	kube         kubernetes.Interface
}

func clients(t *testing.T, config *rest.Config) *crds.Clients {
	t.Helper()
	httpClient, err := rest.HTTPClientFor(config)
	if err != nil {
		t.Fatal(err)
	}
	c, err := crds.NewClients(config, httpClient)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// as returns how an account talks to the server with a token of node a. The account has every right
// that RBAC can give, so that only the policies limit it.
func (s *server) as(account string) *rest.Config {
	as := rest.CopyConfig(s.config)
	as.Impersonate = rest.ImpersonationConfig{
		UserName: "system:serviceaccount:" + Namespace + ":" + account, Groups: []string{"agents"},
		Extra: map[string][]string{
			"authentication.kubernetes.io/node-name": {self().Name}, "authentication.kubernetes.io/node-uid": {self().UID},
		},
	}
	return as
}

func newServer(t *testing.T) *server {
	t.Helper()
	s := &server{config: apitest.Start(t)}
	s.kinds, s.agent = clients(t, s.config), clients(t, s.as("holdfast"))
	var err error
	if s.kube, err = kubernetes.NewForConfig(s.config); err != nil {
		t.Fatal(err)
	}
	all := rbacv1.PolicyRule{APIGroups: []string{"*"}, Resources: []string{"*"}, Verbs: []string{"*"}}
	_, err = s.kube.RbacV1().ClusterRoles().Create(t.Context(), &rbacv1.ClusterRole{Name: "agents", Rules: []rbacv1.PolicyRule{all}}, metav1.CreateOptions{})
	if err != nil {
		t.Fatal(err)
	}
	_, err = s.kube.RbacV1().ClusterRoleBindings().Create(t.Context(), &rbacv1.ClusterRoleBinding{
		Name: "agents", RoleRef: rbacv1.RoleRef{Kind: "ClusterRole", Name: "agents"},
		Subjects: []rbacv1.Subject{{Kind: "Group", Name: "agents"}},
	}, metav1.CreateOptions{})
	if err != nil {
		t.Fatal(err)
	}
	apitest.Check(t, apitest.AwaitRights(t.Context(), s.config))
	s.install(t, s.kube.AdmissionregistrationV1().RESTClient())
	return s
}

// install creates the policies of the chart, and waits until the API server goes by them.
func (s *server) install(t *testing.T, client rest.Interface) {
	t.Helper()
	text, err := render("policy.yaml")
	if err != nil {
		t.Fatal(err)
	}
	for decoder := yaml.NewYAMLOrJSONDecoder(bytes.NewReader(text), 1<<20); ; {
		var o unstructured.Unstructured
		err := decoder.Decode(&o)
		if errors.Is(err, io.EOF) {
			break
		}
		body, encodeErr := o.MarshalJSON()
		if err = errors.Join(err, encodeErr); err != nil {
			t.Fatal(err)
		}
		resource := map[string]string{
			"ValidatingAdmissionPolicy": "validatingadmissionpolicies", "ValidatingAdmissionPolicyBinding": "validatingadmissionpolicybindings",
		}[o.GetKind()]
		if err := client.Post().Resource(resource).SetHeader("Content-Type", "application/json").Body(body).Do(t.Context()).Error(); err != nil {
			t.Fatalf("create %s %s: %v", o.GetKind(), o.GetName(), err)
		}
	}
	wrong := forbiddenBlocks()["annotate a block"]
	err = wait.PollUntilContextTimeout(t.Context(), 100*time.Millisecond, time.Minute, true, func(context.Context) (bool, error) {
		return s.write(t, wrong.write(t, "192.0.2.0/28")) != nil, nil
	})
	if err != nil {
		t.Fatalf("the API server does not go by the policies: %v", err)
	}
}

// write stores the old state of an object, and returns the error of the agent's write.
func (s *server) write(t *testing.T, w Write) error {
	t.Helper()
	o, _ := cmp.Or(w.New, w.Old).(metav1.Object)
	request := func(c *crds.Clients, verb string) *rest.Request {
		r := c.IPBlocks().GetClient()
		if w.Resource.Resource == "spiderendpoints" {
			r = c.Endpoints(o.GetNamespace()).GetClient()
		}
		q := r.Verb(verb).NamespaceIfScoped(o.GetNamespace(), o.GetNamespace() != "").Resource(w.Resource.Resource)
		if verb != http.MethodPost {
			q = q.Name(o.GetName())
		}
		return q
	}
	if err := request(s.kinds, http.MethodDelete).Do(t.Context()).Error(); err != nil && !apierrors.IsNotFound(err) {
		t.Fatal(err)
	}
	if w.Old == nil {
		return request(s.agent, http.MethodPost).Body(bodyOf(t, w.New)).Do(t.Context()).Error()
	}
	was, err := request(s.kinds, http.MethodPost).Body(bodyOf(t, w.Old)).Do(t.Context()).Get()
	if err != nil {
		t.Fatal(err)
	}
	if w.New == nil {
		return request(s.agent, http.MethodDelete).Do(t.Context()).Error()
	}
	o.SetResourceVersion(was.(metav1.Object).GetResourceVersion())
	return request(s.agent, http.MethodPut).Body(bodyOf(t, w.New)).Do(t.Context()).Error()
}

// bodyOf returns the body of a request for an object. An exported SpiderEndpoint has no status at all, which its
// Go type cannot express.
func bodyOf(t *testing.T, object any) any {
	t.Helper()
	e, ok := object.(*v2beta1.SpiderEndpoint)
	if !ok || e.Status.Current.IPs != nil {
		return object
	}
	body, err := json.Marshal(map[string]any{"apiVersion": "spiderpool.spidernet.io/v2beta1", "kind": "SpiderEndpoint", "metadata": e.ObjectMeta, "spec": e.Spec})
	if err != nil {
		t.Fatal(err)
	}
	return body
}

// The library that the other tests use judges as a real API server does.
func TestAPIServerGoesByThePolicies(t *testing.T) {
	if testing.Short() {
		t.Skip("short mode evaluates the policies without an API server")
	}
	s := newServer(t)
	both(t, func(t *testing.T, prefix string) {
		for name, c := range allowedBlocks() {
			if err := s.write(t, c.write(t, prefix)); err != nil {
				t.Errorf("%s: %v", name, err)
			}
		}
		for name, f := range forbiddenBlocks() {
			refusedBy(t, name, s.write(t, f.write(t, prefix)), f.rule)
		}
	})
	if err := s.write(t, fullest(t)); err != nil {
		t.Errorf("a take-over in the fullest block: %v", err)
	}
	for name, w := range allowedEndpoints() {
		if err := s.write(t, w); err != nil {
			t.Errorf("endpoint: %s: %v", name, err)
		}
	}
	for name, f := range forbiddenEndpoints() {
		refusedBy(t, "endpoint: "+name, s.write(t, f.Write), f.rule)
	}
	for account, write := range map[string]func(*testing.T, kubernetes.Interface){
		"holdfast": s.agentWrites, "holdfast-multus": s.multusWrites, "holdfast-multus-installer": s.installerWrites,
		"holdfast-controller": s.controllerWrites,
	} {
		kube, err := kubernetes.NewForConfig(s.as(account))
		if err != nil {
			t.Fatal(err)
		}
		write(t, kube)
	}
}

// agentWrites tries the writes of an agent that concern Kubernetes' own kinds.
func (s *server) agentWrites(t *testing.T, agent kubernetes.Interface) {
	event := func(host string) error {
		_, err := agent.CoreV1().Events("default").Create(t.Context(), &corev1.Event{
			GenerateName: "x.", InvolvedObject: corev1.ObjectReference{Kind: "Pod", Namespace: "default", Name: "x"},
			Source: corev1.EventSource{Component: "holdfast", Host: host},
		}, metav1.CreateOptions{})
		return err
	}
	if err := event(self().Name); err != nil {
		t.Error(err)
	}
	refusedBy(t, "an event of no node", event(""), "only its own events")
	refusedBy(t, "an event of another node", event(other().Name), "only its own events")
	l, err := s.kube.CoordinationV1().Leases(Namespace).Create(t.Context(), &coordinationv1.Lease{Name: "holdfast"}, metav1.CreateOptions{})
	if err != nil {
		t.Fatal(err)
	}
	elected := l.DeepCopy()
	elected.Spec.HolderIdentity = &elected.Name
	_, err = agent.CoordinationV1().Leases(Namespace).Update(t.Context(), elected, metav1.UpdateOptions{})
	refusedBy(t, "an election", err, "the election is the controller's")
	l.Annotations = map[string]string{"holdfast.dev/history": `{"era":"ABCDEFGH","number":1}`}
	if l, err = agent.CoordinationV1().Leases(Namespace).Update(t.Context(), l, metav1.UpdateOptions{}); err != nil {
		t.Fatal(err)
	}
	l.Annotations["holdfast.dev/history"] = `{"era":"HGFEDCBA","number":2}`
	_, err = agent.CoordinationV1().Leases(Namespace).Update(t.Context(), l, metav1.UpdateOptions{})
	refusedBy(t, "another era", err, "once a day")
}

func (s *server) multusWrites(t *testing.T, multus kubernetes.Interface) {
	for _, node := range []string{self().Name, other().Name} {
		pod, err := s.kube.CoreV1().Pods("default").Create(t.Context(), &corev1.Pod{
			Name: "on-" + node, Spec: corev1.PodSpec{NodeName: node, Containers: []corev1.Container{{Name: "c", Image: "i"}}},
		}, metav1.CreateOptions{})
		if err != nil {
			t.Fatal(err)
		}
		pod.Annotations = map[string]string{networkStatus: "[]"}
		if _, err = multus.CoreV1().Pods("default").UpdateStatus(t.Context(), pod, metav1.UpdateOptions{}); node == self().Name && err != nil {
			t.Error(err)
		} else if node != self().Name {
			refusedBy(t, "a pod elsewhere", err, "on its own node")
		}
	}
}

func (s *server) installerWrites(t *testing.T, installer kubernetes.Interface) {
	accounts := s.kube.CoreV1().ServiceAccounts(Namespace)
	if _, err := accounts.Create(t.Context(), &corev1.ServiceAccount{Name: "holdfast-multus"}, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	for _, node := range []string{self().Name, other().Name} {
		if _, err := s.kube.CoreV1().Nodes().Create(t.Context(), &corev1.Node{Name: node}, metav1.CreateOptions{}); err != nil {
			t.Fatal(err)
		}
		_, err := installer.CoreV1().ServiceAccounts(Namespace).CreateToken(t.Context(), "holdfast-multus", &authenticationv1.TokenRequest{
			Spec: authenticationv1.TokenRequestSpec{BoundObjectRef: &authenticationv1.BoundObjectReference{APIVersion: "v1", Kind: "Node", Name: node}},
		}, metav1.CreateOptions{})
		if node == self().Name && err != nil {
			t.Error(err)
		} else if node != self().Name {
			refusedBy(t, "a token of another node", err, "bound to the node")
		}
	}
}
