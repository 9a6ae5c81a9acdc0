package manager

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"log/slog"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/internal/base/metrics"
	"github.com/holdfast-ipam/holdfast/internal/controller/admission"
	"github.com/holdfast-ipam/holdfast/internal/kube/daemon"
	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
)

// TestWebhookIsServedByAControllerThatGoesOnWithoutIt starts a controller's webhook on
// a port that is taken, and on one that is free.
func TestWebhookIsServedByAControllerThatGoesOnWithoutIt(t *testing.T) {
	t.Parallel()
	s := newServerAt(t, inMemory(t))
	const namespace = "served"
	c, err := admission.NewCertificate(time.Now(), admission.Certificate{}, admission.WebhookDNSName(namespace))
	if err != nil {
		t.Fatal(err)
	}
	secret := &corev1.Secret{Name: admission.SecretName, Data: c.Data()}
	if _, err := s.kube.CoreV1().Secrets(namespace).Create(t.Context(), secret, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	address := taken.Addr().String()

	// begin starts the webhook and returns how to end it.
	begin := func() (log *apitest.Log, end func()) {
		log = &apitest.Log{}
		d := &daemon.Daemon{
			Options: daemon.Options{NodeName: "worker-1", Namespace: namespace, History: filepath.Join(t.TempDir(), "history")},
			Log:     slog.New(slog.NewTextHandler(log, nil)), Now: time.Now, Metrics: metrics.New("", metrics.NewWorkQueues()),
		}
		if err := d.Connect(t.Context(), s.apiConfig); err != nil {
			t.Fatal(err)
		}
		c := New(d, Options{WebhookAddress: address}, daemon.DefaultConfig())
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan error, 1)
		go func() { done <- c.Webhook(ctx) }()
		return log, func() {
			t.Helper()
			cancel()
			if err := <-done; err != nil {
				t.Errorf("the webhook ended the controller: %v", err)
			}
		}
	}
	log, end := begin()
	apitest.Eventually(t, func() string {
		if !log.Has("the webhook is not served on this node") {
			return "nothing is said of a port that somebody else has"
		}
		return ""
	})
	end()
	if err := taken.Close(); err != nil {
		t.Fatal(err)
	}

	_, end = begin()
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(c.Authorities)
	client := &http.Client{Transport: &http.Transport{
		TLSClientConfig: &tls.Config{RootCAs: roots, ServerName: admission.WebhookDNSName(namespace)}, DisableKeepAlives: true,
	}}
	apitest.Eventually(t, func() string {
		r, err := client.Post("https://"+address+admission.PathValidate, "application/json", strings.NewReader("{}"))
		if err != nil {
			return err.Error()
		}
		if err := r.Body.Close(); err != nil || r.StatusCode != http.StatusBadRequest {
			return "a question that is none is answered with " + r.Status
		}
		return ""
	})
	end()
}
