package daemon_test

import (
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	authenticationv1 "k8s.io/api/authentication/v1"
	corev1 "k8s.io/api/core/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"

	"github.com/holdfast-ipam/holdfast/internal/kube"
	"github.com/holdfast-ipam/holdfast/internal/kube/daemon"
	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
)

// guarded is a handler behind a guard that asks a real API server.
type guarded struct {
	handler http.Handler
	kube    kubernetes.Interface
	// superuser is the configuration of kube.
	superuser *rest.Config
	// reviews counts the requests to the API server.
	reviews atomic.Int64
	// past is how long ago the guard was made, by its clock.
	past atomic.Int64
}

func guard(t *testing.T, config *rest.Config) *guarded {
	t.Helper()
	g := &guarded{}
	config = rest.CopyConfig(config)
	config.Wrap(func(next http.RoundTripper) http.RoundTripper {
		return apitest.Transport(func(r *http.Request) (*http.Response, error) {
			g.reviews.Add(1)
			return next.RoundTrip(r)
		})
	})
	clients := apitest.Must[*kube.Clients](t)(kube.New(config, apitest.Must[*http.Client](t)(rest.HTTPClientFor(config))))
	begin := time.Now()
	now := func() time.Time { return begin.Add(time.Duration(g.past.Load())) }
	g.handler = daemon.NewTokenAuthorizer(clients, now, slog.New(slog.NewTextHandler(t.Output(), nil))).
		Handler(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "served") }))
	return g
}

// get asks for /metrics from a client address.
func (g *guarded) get(client, authorization string) *httptest.ResponseRecorder {
	r := httptest.NewRequest(http.MethodGet, "/metrics", nil)
	r.RemoteAddr = net.JoinHostPort(client, "40000")
	if authorization != "" {
		r.Header.Set("Authorization", authorization)
	}
	w := httptest.NewRecorder()
	g.handler.ServeHTTP(w, r)
	return w
}

// wants fails the test unless the answer has the status and the words.
func wants(t *testing.T, w *httptest.ResponseRecorder, status int, words string) {
	t.Helper()
	if w.Code != status || !strings.Contains(w.Body.String(), words) {
		t.Errorf("the answer is %d %s, want %d %s", w.Code, w.Body, status, words)
	}
}

// account creates a service account and returns its token.
func (g *guarded) account(t *testing.T, name string) string {
	t.Helper()
	accounts := g.kube.CoreV1().ServiceAccounts("default")
	apitest.Must[*corev1.ServiceAccount](t)(accounts.Create(t.Context(), &corev1.ServiceAccount{Name: name}, metav1.CreateOptions{}))
	return apitest.Must[*authenticationv1.TokenRequest](t)(accounts.CreateToken(t.Context(), name, &authenticationv1.TokenRequest{}, metav1.CreateOptions{})).Status.Token
}

// allow lets a service account get /metrics.
func (g *guarded) allow(t *testing.T, name string) {
	t.Helper()
	apitest.Must[*rbacv1.ClusterRole](t)(g.kube.RbacV1().ClusterRoles().Create(t.Context(), &rbacv1.ClusterRole{
		Name:  name,
		Rules: []rbacv1.PolicyRule{{NonResourceURLs: []string{"/metrics"}, Verbs: []string{"get"}}},
	}, metav1.CreateOptions{}))
	apitest.Must[*rbacv1.ClusterRoleBinding](t)(g.kube.RbacV1().ClusterRoleBindings().Create(t.Context(), &rbacv1.ClusterRoleBinding{
		Name:     name,
		RoleRef:  rbacv1.RoleRef{APIGroup: rbacv1.GroupName, Kind: "ClusterRole", Name: name},
		Subjects: []rbacv1.Subject{{Kind: "ServiceAccount", Namespace: "default", Name: name}},
	}, metav1.CreateOptions{}))
	apitest.Check(t, apitest.AwaitRights(t.Context(), g.superuser))
}

// TestAPIServer has the guard review with the right that the chart gives to agents.
func TestAPIServer(t *testing.T) {
	config := apitest.Start(t)
	client := apitest.Must[kubernetes.Interface](t)(kubernetes.NewForConfig(config))
	const agent = "system:serviceaccount:kube-system:holdfast"
	superuser := rest.CopyConfig(config)
	config.Impersonate.UserName = agent
	g := guard(t, config)
	wants(t, g.get("10.0.0.1", "Bearer any"), http.StatusServiceUnavailable, "see the agent's log")
	apitest.Must[*rbacv1.ClusterRoleBinding](t)(client.RbacV1().ClusterRoleBindings().Create(t.Context(), &rbacv1.ClusterRoleBinding{
		Name:     "holdfast-metrics",
		RoleRef:  rbacv1.RoleRef{APIGroup: rbacv1.GroupName, Kind: "ClusterRole", Name: "system:auth-delegator"},
		Subjects: []rbacv1.Subject{{Kind: "User", APIGroup: rbacv1.GroupName, Name: agent}},
	}, metav1.CreateOptions{}))
	deadline := time.Now().Add(time.Minute)
	for g.get("10.0.0.1", "Bearer any").Code != http.StatusUnauthorized { // RBAC has a cache of its own
		if time.Now().After(deadline) {
			t.Fatal("with system:auth-delegator, an agent cannot review tokens")
		}
		g.past.Add(int64(11 * time.Second))
	}
	for _, test := range []struct {
		name string
		run  func(*testing.T, *guarded)
	}{
		{"OnlyAnAccountThatMayGetThePathIsServed", onlyAllowed},
		{"ATokenIsReviewedOnceAMinute", reviewedOnce},
		{"WrongTokensAreNoFloodOfReviews", flood},
	} {
		t.Run(test.name, func(t *testing.T) {
			g := guard(t, config)
			g.kube, g.superuser = client, superuser
			test.run(t, g)
		})
	}
}

func onlyAllowed(t *testing.T, g *guarded) {
	wants(t, g.get("10.0.0.1", ""), http.StatusUnauthorized, "send the token")
	wants(t, g.get("10.0.0.1", "Basic YTpi"), http.StatusUnauthorized, "send the token")
	if g.reviews.Load() > 0 {
		t.Error("a request without a token costs a review")
	}
	wants(t, g.get("10.0.0.1", "Bearer nonsense"), http.StatusUnauthorized, "does not know this token")
	token := g.account(t, "scraper")
	wants(t, g.get("10.0.0.1", "Bearer "+token), http.StatusForbidden, "system:serviceaccount:default:scraper may not get /metrics")
	g.allow(t, "scraper")
	deadline := time.Now().Add(time.Minute)
	for g.get("10.0.0.1", "Bearer "+token).Code != http.StatusOK { // RBAC has a cache of its own
		if time.Now().After(deadline) {
			t.Fatal("the account may get /metrics, and is not served")
		}
		g.past.Add(int64(11 * time.Second))
	}
	wants(t, g.get("10.0.0.1", "bearer "+token), http.StatusOK, "served")
}

func reviewedOnce(t *testing.T, g *guarded) {
	g.allow(t, "frequent")
	token := "Bearer " + g.account(t, "frequent")
	wants(t, g.get("10.0.0.1", token), http.StatusOK, "served")
	once := g.reviews.Load()
	for range 100 {
		wants(t, g.get("10.0.0.1", token), http.StatusOK, "served")
	}
	if now := g.reviews.Load(); now != once {
		t.Errorf("100 more requests cost %d reviews", now-once)
	}
	if err := g.kube.RbacV1().ClusterRoleBindings().Delete(t.Context(), "frequent", metav1.DeleteOptions{}); err != nil {
		t.Fatal(err)
	}
	deadline := time.Now().Add(time.Minute)
	for g.get("10.0.0.1", token).Code != http.StatusForbidden {
		if time.Now().After(deadline) {
			t.Fatal("the account may not get /metrics any more, and is served")
		}
		g.past.Add(int64(61 * time.Second))
	}
}

func flood(t *testing.T, g *guarded) {
	g.allow(t, "patient")
	token := "Bearer " + g.account(t, "patient")
	const wrong = 2000
	for i := range wrong {
		if code := g.get("10.0.0.66", fmt.Sprintf("Bearer wrong-%d", i)).Code; code != http.StatusUnauthorized && code != http.StatusTooManyRequests {
			t.Fatalf("a wrong token is answered %d", code)
		}
	}
	if cost := g.reviews.Load(); cost > 10 {
		t.Errorf("%d wrong tokens cost %d reviews", wrong, cost)
	}
	wants(t, g.get("10.0.0.1", token), http.StatusOK, "served") // from another client
	for i := range wrong {
		g.get(fmt.Sprintf("10.1.%d.%d", i/250, i%250), fmt.Sprintf("Bearer wrong-%d", i))
	}
	if cost := g.reviews.Load(); cost > 40 {
		t.Errorf("wrong tokens of %d clients cost %d reviews", wrong, cost)
	}
	g.past.Add(int64(2 * time.Minute))
	for i := range wrong { // whatever these leave
		g.get(fmt.Sprintf("10.1.%d.%d", i/250, i%250), fmt.Sprintf("Bearer wrong-%d", i))
	}
	wants(t, g.get("10.0.0.1", token), http.StatusOK, "served")
}

func TestWithoutAnAnswerOfTheAPIServerAllAreRefused(t *testing.T) {
	end := make(chan struct{})
	silent := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { <-end }))
	defer silent.Close()
	defer close(end)
	g := guard(t, &rest.Config{Host: silent.URL})
	wants(t, g.get("10.0.0.1", "Bearer a"), http.StatusServiceUnavailable, "does not say whether this token may get /metrics")
}
