package main

import (
	"path/filepath"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"

	"github.com/holdfast-ipam/holdfast/internal/controller/admission"
	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
)

func TestWebhookCertificateIsMadeOnce(t *testing.T) {
	config := servers.Config(t)
	kube, err := kubernetes.NewForConfig(config)
	if err != nil {
		t.Fatal(err)
	}
	secret := &corev1.Secret{Name: admission.SecretName}
	if _, err := kube.CoreV1().Secrets("default").Create(t.Context(), secret, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(t.TempDir(), "kubeconfig")
	if err := apitest.WriteKubeconfig(config, path, "", rest.ImpersonationConfig{}); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"made a certificate: there is no certificate yet\n", "the certificate is valid\n"} {
		if code, out := run(t, "webhook-certificate", "--kubeconfig", path, "--namespace", "default"); code != 0 || !strings.HasSuffix(out, want) {
			t.Errorf("exit code %d, %q, want %q", code, out, want)
		}
	}
}
